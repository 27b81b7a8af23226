//! Builds of Reckon against one another: what a change gains or costs writes.
//!
//! A shared machine's speed moves by a third within seconds, which hides a change of some percent from runs that follow one another. So
//! all clusters are up at once and are written to in short turns, and each turn is set against the first program's of the same round: a
//! paired comparison. Those that wait for their turn take a little CPU, from all alike.

use crate::cluster::connection::Connection;
use crate::cluster::{Cluster, Place, System};
use crate::load::{self, Measured, Noise, Operation, Plan};
use crate::report;
use crate::writes::{CONNECTIONS, KEYS, VALUE_BYTES};
use anyhow::Result;
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use serde::Serialize;
use std::array::from_fn;
use std::path::PathBuf;
use std::time::Duration;

#[derive(clap::Args)]
pub struct Args {
    /// Other builds of Reckon, each of which is set against that of --reckon
    #[arg(required = true, value_name = "FILE")]
    others: Vec<PathBuf>,
    /// Clients, each of which calls again as soon as it was answered
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u16).range(1..))]
    clients: u16,
    /// Turns that each program has; four times as many halve the error
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u16).range(2..))]
    rounds: u16,
    /// Milliseconds of a turn. Short ones pair best; a change to flushes, which outlast them, needs some thousands
    #[arg(long, value_name = "MS", default_value_t = 150, value_parser = clap::value_parser!(u64).range(100..))]
    turn: u64,
}

/// One program, over all its turns.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Row {
    program: PathBuf,
    #[serde(flatten)]
    all: report::Row,
    per_second_ratio: Ratio,
    members_cpu_ratio: Ratio,
    /// In which no write ended.
    stalled_turns: usize,
}

/// Of two rates, with its standard error by the jackknife: how it moves as each round is left out.
#[derive(Serialize)]
struct Ratio {
    mean: f64,
    error: f64,
}

impl Ratio {
    /// Of two rounds at least; each has the numerator and denominator of one rate, then those of the other.
    fn of(rounds: &[[f64; 4]]) -> Self {
        let sums: [f64; 4] = from_fn(|at| rounds.iter().map(|round| round[at]).sum());
        let ratio = |[own, per, first, first_per]: [f64; 4]| own / per / (first / first_per);
        let without = |round: &[f64; 4]| ratio(from_fn(|at| sums[at] - round[at]));
        let (mean, count) = (ratio(sums), rounds.len() as f64);
        let squares = rounds.iter().map(|round| (without(round) - mean).powi(2));
        Self {
            mean,
            error: (squares.sum::<f64>() * (count - 1.0) / count).sqrt(),
        }
    }
}

/// A program's cluster, and its turns so far.
struct Side {
    program: PathBuf,
    cluster: Cluster,
    connections: Vec<Connection>,
    turns: Vec<Measured>,
}

impl Side {
    async fn start(place: Place, plan: &Plan) -> Result<Self> {
        let mut cluster = Cluster::lay_out(System::Reckon, &place)?;
        cluster.start().await?;
        let connections = cluster.connections(CONNECTIONS.min(plan.clients)).await?;
        load::fill(plan, &connections).await?;
        Ok(Self {
            program: place.reckon,
            cluster,
            connections,
            turns: Vec::new(),
        })
    }

    fn against(&self, first: &Self, plan: &Plan) -> Row {
        let mut all = Measured::default();
        self.turns.iter().for_each(|turn| all.add(turn));
        let ratio = |of: fn(&Measured) -> f64, per: fn(&Measured) -> f64| {
            let pairs = self.turns.iter().zip(&first.turns);
            let rounds = pairs.map(|(own, first)| [of(own), per(own), of(first), per(first)]);
            Ratio::of(&rounds.collect::<Vec<_>>())
        };
        Row {
            program: self.program.clone(),
            all: report::Row::new(plan.operation, System::Reckon, plan.clients, &all),
            per_second_ratio: ratio(Measured::calls, |turn| turn.seconds),
            members_cpu_ratio: ratio(|turn| turn.members_cpu_s, Measured::calls),
            stalled_turns: self.turns.iter().filter(|turn| turn.calls() == 0.0).count(),
        }
    }
}

pub async fn run(args: &Args, place: &Place) -> Result<Vec<Row>> {
    let plan = Plan {
        operation: Operation::Put,
        clients: args.clients.into(),
        warm_up: Duration::from_millis(args.turn / 5),
        duration: Duration::from_millis(args.turn),
        keys: KEYS,
        noise: Noise::new(VALUE_BYTES),
    };
    let mut sides = Vec::new();
    for program in std::iter::once(&place.reckon).chain(&args.others) {
        let place = Place {
            directory: place.directory.join(sides.len().to_string()),
            reckon: program.clone(),
            ..place.clone()
        };
        sides.push(Side::start(place, &plan).await?);
    }
    let mut random = StdRng::seed_from_u64(1);
    for round in 1..=args.rounds {
        report::progress(&format!("round {round} of {}", args.rounds));
        // What one leaves for the disk to do must not always hit the same other.
        let mut in_turn: Vec<_> = sides.iter_mut().collect();
        in_turn.shuffle(&mut random);
        for side in in_turn {
            let turn = load::window(&plan, &side.connections, || side.cluster.usage()).await?;
            side.turns.push(turn);
        }
    }
    for side in &mut sides {
        side.cluster.stop().await?;
    }
    let rows = sides.iter().map(|side| side.against(&sides[0], &plan));
    let rows: Vec<Row> = rows.collect();
    show(&rows);
    Ok(rows)
}

fn show(rows: &[Row]) {
    let mut table = report::table(&[
        "program",
        "writes/s",
        "ratio",
        "members' CPU s / 10,000",
        "ratio",
        "p50 ms",
        "p99 ms",
        "stalled turns",
    ]);
    let told = |ratio: &Ratio| format!("{:.3} ± {:.3}", ratio.mean, ratio.error);
    for row in rows {
        table.add_row([
            row.program.display().to_string(),
            format!("{:.0}", row.all.per_second),
            told(&row.per_second_ratio),
            format!("{:.2}", row.all.members_cpu_s_per_10_000),
            told(&row.members_cpu_ratio),
            format!("{:.2}", row.all.p50_ms),
            format!("{:.2}", row.all.p99_ms),
            row.stalled_turns.to_string(),
        ]);
    }
    println!("\nWrites; ratios are to the first program's, with their standard errors\n{table}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ratio_is_as_sure_as_its_pairs_agree() {
        // Writes of either program in two turns of a second; the ratio, and its error.
        for (writes, mean, error) in [
            ([(3.0, 2.0), (30.0, 20.0)], 1.5, 0.0),
            ([(4.0, 2.0), (0.0, 2.0)], 1.0, 1.0),
        ] {
            let ratio = Ratio::of(&writes.map(|(own, first)| [own, 1.0, first, 1.0]));
            assert_eq!((ratio.mean, ratio.error), (mean, error), "{writes:?}");
        }
    }
}
