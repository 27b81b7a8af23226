//! Random runs violate no invariant. Each lasts ten virtual minutes, with hundreds of writes and several leader losses, and fifty seeds
//! cover every kind of fault.

use seed_runner::Batch;
use simulations::{Failure, FaultCounts, Options, Report, run};
use std::io::{Write, stderr};

const WRITES_MIN: u64 = 300;
const LEADER_LOSSES_MIN: u64 = 3;
const VIRTUAL_S_MIN: u64 = 600;

#[test]
#[ignore = "system"]
fn the_first_seed_passes() {
    run_seeds(1..2);
}

#[test]
#[ignore = "long"]
fn full_seeds_1_to_50_pass() {
    meet_every_fault(1..51);
}

#[test]
#[ignore = "long"]
fn full_seeds_51_to_100_pass() {
    meet_every_fault(51..101);
}

fn meet_every_fault(seeds: std::ops::Range<u64>) {
    for (kind, count) in run_seeds(seeds).rows() {
        assert!(count > 0, "over all seeds there were no {kind}");
    }
}

/// A seed that draws few servers and many faults is often without a majority, so it runs again for twice as long.
fn run_with_enough_writes(seed: u64) -> Result<Report, Failure> {
    let mut options = Options::new(seed);
    let report = run(&options)?;
    if report.writes >= WRITES_MIN {
        return Ok(report);
    }
    options.steps *= 2;
    run(&options)
}

/// Runs the seeds on all cores, and returns how often each kind of fault occurred.
fn run_seeds(seeds: std::ops::Range<u64>) -> FaultCounts {
    // The runs use every core for minutes, so give concurrent tests priority.
    rustix::process::nice(15).unwrap();
    let mut reports = Vec::new();
    let batch = Batch::new(seeds.start..=seeds.end - 1);
    let summary = batch.run(run_with_enough_writes, |result| match result {
        Ok(report) => reports.push(report),
        Err(failure) => eprintln!(
            "{failure}\nto reproduce: reckon simulate --seed {} --steps {}",
            failure.seed, failure.step
        ),
    });
    assert_eq!(summary.failed(), 0, "{summary}");
    assert_eq!(reports.len() as u64, seeds.end - seeds.start);
    let mut total = FaultCounts::default();
    for report in &reports {
        assert!(report.writes >= WRITES_MIN, "{report:?}");
        assert!(
            report.faults.leader_losses >= LEADER_LOSSES_MIN,
            "{report:?}"
        );
        assert!(report.virtual_s >= VIRTUAL_S_MIN, "{report:?}");
        total.add(&report.faults);
    }
    let (hours, writes) = (
        reports.iter().map(|report| report.virtual_s).sum::<u64>() as f64 / 3_600.0,
        reports.iter().map(|report| report.writes).sum::<u64>(),
    );
    // `cargo test` hides the `println!` output of a passing test.
    let mut output = stderr();
    writeln!(
        output,
        "{} seeds, {hours:.1} virtual hours, {writes} writes",
        reports.len()
    )
    .unwrap();
    for (kind, count) in total.rows() {
        writeln!(output, "{count} {kind}").unwrap();
    }
    total
}
