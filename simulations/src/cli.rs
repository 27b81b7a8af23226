//! `reckon simulate`: runs one seed or many and prints the results.

use crate::FaultCounts;
use crate::injected_bugs::InjectedBug;
use crate::options::Options;
use crate::run::{Failure, Report, run};
use seed_runner::{Batch, Summary, new_seeds};
use std::fmt::Write;
use std::ops::RangeInclusive;
use std::time::Duration;

/// Whether a seed determines the run. Seeding tokio's own choices needs `--cfg tokio_unstable`, which `cargo install` does not set.
pub const REPRODUCIBLE: bool = cfg!(tokio_unstable);

/// The flags of `reckon simulate`.
#[derive(Clone, Debug)]
pub struct SimulateArguments {
    /// `None`: new seeds, until the budget ends.
    pub seeds: Option<RangeInclusive<u64>>,
    /// After this time no seed is started.
    pub budget: Option<Duration>,
    pub mode: Mode,
}

#[derive(Clone, Copy, Debug)]
pub enum Mode {
    /// Whole clusters, with nodes and workloads.
    Full {
        steps: u64,
        /// The bug to inject.
        planted: Option<InjectedBug>,
    },
    /// Only Raft, the replica and the store.
    Consensus,
}

/// Some seeds have violated an invariant.
#[derive(Debug, thiserror::Error)]
#[error("{}\n\n{summary}", examples.join("\n\n"))]
pub struct SeedsFailed {
    /// For each invariant, its shortest failure and the command that reproduces it.
    examples: Vec<String>,
    summary: Summary,
}

/// Runs the seeds on all cores, also after a failure, and calls `print` with one line for each, in the order of the seeds.
pub fn simulate(
    arguments: &SimulateArguments,
    mut print: impl FnMut(&str),
) -> Result<(), SeedsFailed> {
    let batch = Batch {
        budget: arguments.budget,
        ..Batch::new(arguments.seeds.clone().unwrap_or_else(new_seeds))
    };
    if arguments.seeds.is_none() {
        print(&format!("running new seeds from {}", batch.seeds.start()));
    }
    match arguments.mode {
        Mode::Full { steps, planted } => simulate_full(&batch, steps, planted, &mut print),
        Mode::Consensus => simulate_consensus(&batch, &mut print),
    }
}

fn simulate_full(
    batch: &Batch,
    steps: u64,
    planted: Option<InjectedBug>,
    print: &mut dyn FnMut(&str),
) -> Result<(), SeedsFailed> {
    let options = |seed: u64| Options {
        steps,
        ..match planted {
            Some(bug) => Options::with_bug(seed, bug),
            None => Options::new(seed),
        }
    };
    let mut total = FaultCounts::default();
    let mut virtual_s = 0;
    let mut writes = 0;
    let summary = batch.run(
        |seed| run(&options(seed)),
        |result| match result {
            Ok(report) => {
                print(&format_report(&report, &options(report.seed)));
                total.add(&report.faults);
                virtual_s += report.virtual_s;
                writes += report.writes;
            }
            Err(failure) => print(&format!("{failure}; the run had {}", options(failure.seed))),
        },
    );
    check(&summary, |failure| {
        let seed = failure.seed;
        print(&format!(
            "searching for a shorter run that reproduces the failure of seed {seed}"
        ));
        shrink_failure(&options(seed), failure.clone())
    })?;
    print(&format!(
        "{} seeds passed: {:.1} virtual hours, {writes} writes; faults: {}",
        summary.seeds,
        virtual_s as f64 / 3_600.0,
        format_counts(&total)
    ));
    Ok(())
}

fn simulate_consensus(batch: &Batch, print: &mut dyn FnMut(&str)) -> Result<(), SeedsFailed> {
    let summary = batch.run(consensus_simulation::run, |result| match result {
        Ok(report) => print(&report.to_string()),
        Err(failure) => print(&failure.headline()),
    });
    check(&summary, |failure| {
        let seed = failure.seed;
        format!("{failure}\nto reproduce: reckon simulate --consensus --seed {seed}")
    })?;
    print(&format!("{} seeds passed", summary.seeds));
    Ok(())
}

/// Fails if any seed has. `reproduce` describes a failure, with the command that repeats it.
fn check(
    summary: &Summary,
    mut reproduce: impl FnMut(&Failure) -> String,
) -> Result<(), SeedsFailed> {
    if summary.failed() == 0 {
        return Ok(());
    }
    let mut examples = Vec::new();
    for group in summary.groups.values() {
        let failure = &group.shortest;
        examples.push(if REPRODUCIBLE {
            reproduce(failure)
        } else {
            format!("{failure}\nthis build cannot reproduce the run from its seed")
        });
    }
    Err(SeedsFailed {
        examples,
        summary: summary.clone(),
    })
}

fn format_report(report: &Report, options: &Options) -> String {
    format!(
        "seed {}: {} virtual seconds, {} writes ({} rejected, {} unknown), {} leaders, revision {}, digest {}; {options}; {}",
        report.seed,
        report.virtual_s,
        report.writes,
        report.refused,
        report.unknown,
        report.terms,
        report.revision,
        report.digest,
        format_counts(&report.faults)
    )
}

fn format_counts(faults: &FaultCounts) -> String {
    faults
        .rows()
        .iter()
        .fold(String::new(), |mut text, (kind, count)| {
            let comma = if text.is_empty() { "" } else { ", " };
            // Writing into a String does not fail.
            let _ = write!(text, "{comma}{count} {kind}");
            text
        })
}

/// Bisects for a shorter run that violates the same invariant. This works because a shorter run of a seed is a prefix of the longer one.
fn shrink_failure(options: &Options, failure: Failure) -> String {
    let mut shortest = failure;
    let (mut low, mut high) = (0, shortest.step);
    while low + 1 < high {
        let steps = (low + high) / 2;
        match run(&Options {
            steps,
            ..options.clone()
        }) {
            Err(failure) if failure.violation.invariant == shortest.violation.invariant => {
                high = failure.step.min(steps);
                shortest = failure;
            }
            Ok(_) | Err(_) => low = steps,
        }
    }
    let bug = options.bug;
    let bug = bug.map_or_default(|bug| format!(" --planted {bug:?}"));
    format!(
        "{shortest}\nto reproduce: reckon simulate --seed {} --steps {high}{bug}",
        shortest.seed
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run_two_seeds(
        steps: u64,
        planted: Option<InjectedBug>,
    ) -> (Result<(), SeedsFailed>, Vec<String>) {
        let arguments = SimulateArguments {
            seeds: Some(1..=2),
            budget: None,
            mode: Mode::Full { steps, planted },
        };
        let mut printed = Vec::new();
        let result = simulate(&arguments, |line| printed.push(line.to_owned()));
        (result, printed)
    }

    #[test]
    fn prints_a_line_per_seed_and_a_summary() {
        let (result, printed) = run_two_seeds(20, None);
        result.unwrap();
        let [first, second, all] = &printed[..] else {
            panic!("{printed:#?}")
        };
        for (line, seed) in [(first, 1), (second, 2)] {
            assert!(line.starts_with(&format!("seed {seed}: ")), "{line}");
            assert!(
                line.contains(" virtual seconds, ") && line.contains(" digest "),
                "{line}"
            );
        }
        assert!(
            all.starts_with("2 seeds passed: 0.1 virtual hours, "),
            "{all}"
        );
        for (kind, _) in FaultCounts::default().rows() {
            assert!(all.contains(kind), "{kind} is not in {all}");
        }
    }

    #[test]
    fn continues_after_a_failure_and_prints_how_to_reproduce_it() {
        let (result, printed) = run_two_seeds(40, Some(InjectedBug::SkippedRevision));
        let error = result.unwrap_err().to_string();
        for part in [
            "seed 2, step 5: monotonic revisions and time: ",
            "to reproduce: reckon simulate --seed 2 --steps 5 --planted SkippedRevision\n",
            "2 of 2 seeds failed (100.0 %)",
        ] {
            assert!(error.contains(part), "{part:?} is not in {error}");
        }
        assert!(printed[1].starts_with("seed 2, step "), "{printed:#?}");
    }

    #[test]
    fn budget_without_seeds_runs_new_ones_and_names_them() {
        let arguments = SimulateArguments {
            seeds: None,
            budget: Some(Duration::ZERO),
            mode: Mode::Consensus,
        };
        let mut printed = Vec::new();
        // A test must not depend on whether a random seed passes.
        let _ = simulate(&arguments, |line| printed.push(line.to_owned()));
        let seed = printed[0].strip_prefix("running new seeds from ").unwrap();
        assert!(
            printed[1].starts_with(&format!("seed {seed}")),
            "{printed:#?}"
        );
    }
}
