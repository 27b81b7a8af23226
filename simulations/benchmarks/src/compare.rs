//! Compares the write performance of several builds of Reckon.
//!
//! A shared machine's speed varies by a third within seconds, which hides a change of a few percent between consecutive runs. So this is a
//! paired comparison: all clusters run at once and get the load in short turns, and each turn is compared with the baseline's turn in the
//! same round. Idle clusters use a little CPU, which affects all builds equally.

use crate::cluster::connection::Connection;
use crate::cluster::{Cluster, Paths, System};
use crate::load::{self, Measurement, Operation, Plan, ValuePool};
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
    /// Other builds of Reckon to compare with the one given by --reckon
    #[arg(required = true, value_name = "FILE")]
    others: Vec<PathBuf>,
    /// Concurrent clients, each with one request in flight
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u16).range(1..))]
    clients: u16,
    /// Turns per build; four times as many halve the error
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u16).range(2..))]
    rounds: u16,
    /// Length of a turn. Short turns pair best, but flushes outlast them, so a change to flushes needs several seconds
    #[arg(long, value_name = "MS", default_value_t = 150, value_parser = clap::value_parser!(u64).range(100..))]
    turn: u64,
}

/// The results of one build, over all its turns.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Row {
    program: PathBuf,
    #[serde(flatten)]
    all: report::Row,
    per_second_ratio: Ratio,
    members_cpu_ratio: Ratio,
    /// Turns in which no write completed.
    stalled_turns: usize,
}

/// The ratio of two rates, with its jackknife standard error, which leaves out one round at a time.
#[derive(Serialize)]
struct Ratio {
    mean: f64,
    error: f64,
}

impl Ratio {
    /// Needs at least two rounds. Each has the numerator and denominator of one rate, followed by those of the baseline.
    fn of(rounds: &[[f64; 4]]) -> Self {
        let sums: [f64; 4] = from_fn(|at| rounds.iter().map(|round| round[at]).sum());
        let ratio =
            |[own, per, baseline, baseline_per]: [f64; 4]| own / per / (baseline / baseline_per);
        let without = |round: &[f64; 4]| ratio(from_fn(|at| sums[at] - round[at]));
        let (mean, count) = (ratio(sums), rounds.len() as f64);
        let squares = rounds.iter().map(|round| (without(round) - mean).powi(2));
        Self {
            mean,
            error: (squares.sum::<f64>() * (count - 1.0) / count).sqrt(),
        }
    }
}

/// One build's cluster, and its measurements so far.
struct Candidate {
    program: PathBuf,
    cluster: Cluster,
    connections: Vec<Connection>,
    turns: Vec<Measurement>,
}

impl Candidate {
    async fn start(paths: Paths, plan: &Plan) -> Result<Self> {
        let mut cluster = Cluster::prepare(System::Reckon, &paths)?;
        cluster.start().await?;
        let connections = cluster.connections(CONNECTIONS.min(plan.clients)).await?;
        load::fill(plan, &connections).await?;
        Ok(Self {
            program: paths.reckon,
            cluster,
            connections,
            turns: Vec::new(),
        })
    }

    fn against(&self, baseline: &Self, plan: &Plan) -> Row {
        let mut all = Measurement::default();
        self.turns.iter().for_each(|turn| all.add(turn));
        let ratio = |of: fn(&Measurement) -> f64, per: fn(&Measurement) -> f64| {
            let pairs = self.turns.iter().zip(&baseline.turns);
            let rounds =
                pairs.map(|(own, baseline)| [of(own), per(own), of(baseline), per(baseline)]);
            Ratio::of(&rounds.collect::<Vec<_>>())
        };
        Row {
            program: self.program.clone(),
            all: report::Row::new(plan.operation, System::Reckon, plan.clients, &all),
            per_second_ratio: ratio(Measurement::calls, |turn| turn.seconds),
            members_cpu_ratio: ratio(|turn| turn.members_cpu_s, Measurement::calls),
            stalled_turns: self.turns.iter().filter(|turn| turn.calls() == 0.0).count(),
        }
    }
}

pub async fn run(args: &Args, paths: &Paths) -> Result<Vec<Row>> {
    let plan = Plan {
        operation: Operation::Put,
        clients: args.clients.into(),
        warm_up: Duration::from_millis(args.turn / 5),
        duration: Duration::from_millis(args.turn),
        keys: KEYS,
        values: ValuePool::new(VALUE_BYTES),
    };
    let mut candidates = Vec::new();
    for program in std::iter::once(&paths.reckon).chain(&args.others) {
        let paths = Paths {
            directory: paths.directory.join(candidates.len().to_string()),
            reckon: program.clone(),
            ..paths.clone()
        };
        candidates.push(Candidate::start(paths, &plan).await?);
    }
    let mut random = StdRng::seed_from_u64(1);
    for round in 1..=args.rounds {
        report::progress(&format!("round {round} of {}", args.rounds));
        // Shuffle, so that one build's deferred disk work does not always slow the same other build.
        let mut in_turn: Vec<_> = candidates.iter_mut().collect();
        in_turn.shuffle(&mut random);
        for candidate in in_turn {
            let turn =
                load::window(&plan, &candidate.connections, || candidate.cluster.usage()).await?;
            candidate.turns.push(turn);
        }
    }
    for candidate in &mut candidates {
        candidate.cluster.stop().await?;
    }
    let rows = candidates
        .iter()
        .map(|candidate| candidate.against(&candidates[0], &plan));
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
    let format_ratio = |ratio: &Ratio| format!("{:.3} ± {:.3}", ratio.mean, ratio.error);
    for row in rows {
        table.add_row([
            row.program.display().to_string(),
            format!("{:.0}", row.all.per_second),
            format_ratio(&row.per_second_ratio),
            format!("{:.2}", row.all.members_cpu_s_per_10_000),
            format_ratio(&row.members_cpu_ratio),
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
    fn standard_error_reflects_the_variation_between_rounds() {
        // Rows: (writes of both builds in two one-second turns, ratio, standard error)
        for (writes, mean, error) in [
            ([(3.0, 2.0), (30.0, 20.0)], 1.5, 0.0),
            ([(4.0, 2.0), (0.0, 2.0)], 1.0, 1.0),
        ] {
            let ratio = Ratio::of(&writes.map(|(own, baseline)| [own, 1.0, baseline, 1.0]));
            assert_eq!((ratio.mean, ratio.error), (mean, error), "{writes:?}");
        }
    }
}
