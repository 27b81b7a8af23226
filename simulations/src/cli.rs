//! `reckon simulate`: runs one seed or many and prints the results.

use crate::FaultCounts;
use crate::injected_bugs::InjectedBug;
use crate::options::Options;
use crate::run::{Failure, Report, run};
use std::fmt::Write;

/// Whether a seed determines the run. Seeding tokio's own choices needs `--cfg tokio_unstable`, which `cargo install` does not set.
pub const REPRODUCIBLE: bool = cfg!(tokio_unstable);

/// The flags of `reckon simulate`.
#[derive(Clone, Debug)]
pub struct SimulateArguments {
    pub seeds: std::ops::RangeInclusive<u64>,
    pub steps: u64,
    /// The bug to inject.
    pub planted: Option<InjectedBug>,
}

/// Runs the seeds in order and calls `print` with one line for each. The error names the violation and the command that reproduces it.
pub fn simulate(arguments: &SimulateArguments, mut print: impl FnMut(&str)) -> Result<(), String> {
    let mut total = FaultCounts::default();
    let (mut seeds, mut virtual_s, mut writes) = (0, 0, 0);
    for seed in arguments.seeds.clone() {
        let options = Options {
            steps: arguments.steps,
            ..match arguments.planted {
                Some(bug) => Options::with_bug(seed, bug),
                None => Options::new(seed),
            }
        };
        match run(&options) {
            Ok(report) => {
                print(&format_report(&report, &options));
                total.add(&report.faults);
                seeds += 1;
                virtual_s += report.virtual_s;
                writes += report.writes;
            }
            Err(failure) if !REPRODUCIBLE => {
                return Err(format!(
                    "{failure}\nthis build cannot reproduce the run from its seed"
                ));
            }
            Err(failure) => {
                print(&format!(
                    "{failure}\nthe run had {options}; searching for a shorter run that reproduces it"
                ));
                return Err(shrink_failure(&options, failure));
            }
        }
    }
    print(&format!(
        "{seeds} seeds passed: {:.1} virtual hours, {writes} writes; faults: {}",
        virtual_s as f64 / 3_600.0,
        format_counts(&total)
    ));
    Ok(())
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

/// Bisects for a shorter run that still fails. This works because a shorter run of a seed is a prefix of the longer one.
fn shrink_failure(options: &Options, failure: Failure) -> String {
    let mut shortest = failure;
    let (mut low, mut high) = (0, shortest.step);
    while low + 1 < high {
        let steps = (low + high) / 2;
        match run(&Options {
            steps,
            ..options.clone()
        }) {
            Err(failure) => {
                high = failure.step.min(steps);
                shortest = failure;
            }
            Ok(_) => low = steps,
        }
    }
    let bug = options.bug;
    let bug = bug.map_or_else(String::new, |bug| format!(" --planted {bug:?}"));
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
    ) -> (Result<(), String>, Vec<String>) {
        let arguments = SimulateArguments {
            seeds: 1..=2,
            steps,
            planted,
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
    fn stops_at_the_first_failing_seed_and_prints_how_to_reproduce_it() {
        let (result, printed) = run_two_seeds(40, Some(InjectedBug::SkippedRevision));
        let error = result.unwrap_err();
        let command = "to reproduce: reckon simulate --seed 1 --steps 1 --planted SkippedRevision";
        assert!(
            error.starts_with("seed 1, step 1: monotonic revisions and time: "),
            "{error}"
        );
        assert!(error.ends_with(command), "{error}");
        assert_eq!(printed.len(), 1, "{printed:#?}");
    }
}
