//! Breaks the application by an operation of many writes, asks `why` once, and follows its advice as `undo --wait` does.
//!
//! `helm` draws Helm's operations, and `folder` applies a folder with kubectl. `clients` sends what those two programs send, `manifests`
//! edits their input, and `on_call` is the person who asks.

mod clients;
mod folder;
mod helm;
mod manifests;
mod on_call;

use std::ops::Range;

use crate::scenarios::{run_scenario, seeds};
use on_call::Outcome;

#[derive(Default)]
struct Score {
    cases: u64,
    repaired: u64,
    errors: Vec<String>,
}

impl Score {
    fn of(seeds: Range<u64>, run: impl AsyncFn(u64) -> (String, Outcome)) -> Self {
        let mut score = Self::default();
        for seed in seeds {
            run_scenario(async {
                let (sort, outcome) = run(seed).await;
                score.add(&format!("seed {seed}, {sort}"), &outcome);
            });
        }

        println!("{} of {} are repaired", score.repaired, score.cases);
        score
    }

    fn add(&mut self, case: &str, outcome: &Outcome) {
        self.cases += 1;
        self.repaired += u64::from(outcome.is_repaired);
        let errors = outcome.errors.iter();
        self.errors.extend(errors.map(|it| format!("{case}: {it}")));

        let verdict = outcome.verdict;
        if outcome.is_repaired {
            println!("repaired {case}: {:?}, {verdict:?}", outcome.commands);
        } else {
            println!("missed {case}: {verdict:?}, {}", outcome.answer);
        }
    }

    fn assert_at_least(&self, percent: u64) {
        assert!(self.errors.is_empty(), "{}", self.errors.join("\n"));
        assert!(self.repaired * 100 >= self.cases * percent);
    }
}

#[test]
#[ignore = "long"]
fn full_the_first_advice_repairs_85_of_100_helm_operations() {
    Score::of(seeds(0..100), helm::run).assert_at_least(85);
}

#[test]
#[ignore = "long"]
fn full_advice_spares_the_harmless_changes_of_a_folder() {
    Score::of(seeds(0..40), folder::run).assert_at_least(75);
}
