//! Reckon's performance goals relative to etcd. A missed goal is printed but does not fail the run, because the machine may be the cause.

use crate::cluster::System;
use crate::load::Operation::{self, Get, Put};
use crate::report::{Row, table};
use Bound::{AtLeast, AtMost};

/// (label, operation, client counts, metric, bound on the ratio to etcd)
type Goal = (
    &'static str,
    Operation,
    &'static [usize],
    fn(&Row) -> f64,
    Bound,
);

const ALL: &[usize] = &[1, 16, 64, 256];
#[rustfmt::skip]
const GOALS: &[Goal] = &[
    ("writes a second",          Put, &[1],       |row| row.per_second,               AtLeast(1.0)),
    ("writes a second",          Put, &[64, 256], |row| row.per_second,               AtLeast(2.0)),
    ("writes a second, the aim", Put, &[64, 256], |row| row.per_second,               AtLeast(3.0)),
    ("a write's p99",            Put, ALL,        |row| row.p99_ms,                   AtMost(1.0)),
    ("members' CPU a write",     Put, ALL,        |row| row.members_cpu_s_per_10_000, AtMost(0.5)),
    ("reads a second",           Get, ALL,        |row| row.per_second,               AtLeast(2.0)),
];

#[derive(Clone, Copy)]
enum Bound {
    AtLeast(f64),
    AtMost(f64),
}

/// Prints the goals for which both systems were measured.
pub fn show(rows: &[Row]) {
    let verdicts = verdicts(rows);
    if !verdicts.is_empty() {
        let mut table = table(&["clients", "goal", "wanted", "measured", ""]);
        table.add_rows(verdicts);
        println!("\nGoals, as ratios to etcd\n{table}");
    }
}

fn verdicts(rows: &[Row]) -> Vec<[String; 5]> {
    let verdict = |(label, operation, _, metric, bound): &Goal, clients: usize| {
        let value_of = |system| {
            let wanted = (*operation, system, clients);
            let row = rows
                .iter()
                .find(|row| (row.operation, row.system, row.clients) == wanted);
            row.map(metric)
        };
        let ratio = value_of(System::Reckon)? / value_of(System::Etcd)?;
        let (wanted, met) = match *bound {
            AtLeast(least) => (format!("≥ {least}"), ratio >= least),
            AtMost(most) => (format!("≤ {most}"), ratio <= most),
        };
        let met = if met { "met" } else { "MISSED" };
        Some([
            clients.to_string(),
            (*label).to_owned(),
            wanted,
            format!("{ratio:.2}"),
            met.to_owned(),
        ])
    };
    let each = GOALS.iter().flat_map(|goal @ (_, _, clients, ..)| {
        clients
            .iter()
            .filter_map(move |clients| verdict(goal, *clients))
    });
    each.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::Measurement;

    #[test]
    fn only_goals_measured_on_both_systems_get_a_verdict() {
        let row = |system, clients, calls, latency_us, members_cpu_s| {
            let measured = Measurement {
                seconds: 1.0,
                latencies_us: vec![latency_us; calls],
                members_cpu_s,
                ..Measurement::default()
            };
            Row::new(Put, system, clients, &measured)
        };
        let rows = [
            row(System::Etcd, 64, 100, 1_000, 1.0),
            row(System::Reckon, 64, 200, 1_100, 0.8),
            row(System::Reckon, 256, 900, 1_000, 1.0),
        ];
        let expected = [
            ["64", "writes a second", "≥ 2", "2.00", "met"],
            ["64", "writes a second, the aim", "≥ 3", "2.00", "MISSED"],
            ["64", "a write's p99", "≤ 1", "1.10", "MISSED"],
            ["64", "members' CPU a write", "≤ 0.5", "0.40", "met"],
        ];
        assert_eq!(verdicts(&rows), expected);
    }
}
