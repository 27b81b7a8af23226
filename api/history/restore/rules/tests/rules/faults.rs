//! Fails each read of history in turn, and checks that no failure is taken for an answer.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Arguments;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use past::Read;
use types::error::StatusError;

/// A read's description, and how often its attempt has made it. A position would not do, because caches make later attempts skip reads.
type ReadId = (String, usize);

#[derive(Default)]
pub struct Faults {
    is_enabled: AtomicBool,
    /// None outside an attempt.
    attempt: Mutex<Option<Attempt>>,
}

#[derive(Default)]
struct Attempt {
    failed_earlier: BTreeSet<ReadId>,
    counts: BTreeMap<String, usize>,
    failed: Option<ReadId>,
}

impl Faults {
    pub fn enable(&self, is_enabled: bool) {
        self.is_enabled.store(is_enabled, Ordering::Relaxed);
    }

    /// Repeats `work`, each time with one other read that fails, until all have had their turn.
    pub fn fail_each_read<T>(&self, mut work: impl FnMut() -> Read<T>) {
        if !self.is_enabled.load(Ordering::Relaxed) {
            return;
        }

        let mut failed_earlier = BTreeSet::new();
        loop {
            *self.attempt.lock().unwrap() = Some(Attempt {
                failed_earlier,
                ..Attempt::default()
            });
            let code = work().err().map(|error| error.code);
            let attempt = self.attempt.lock().unwrap().take().unwrap();

            let Some(failed) = attempt.failed else {
                return;
            };
            assert_eq!(code, Some(500), "the failure of {failed:?} was ignored");
            failed_earlier = attempt.failed_earlier;
            failed_earlier.insert(failed);
        }
    }

    /// Fails if it is this read's turn.
    pub fn read(&self, description: Arguments) -> Read<()> {
        let mut attempt = self.attempt.lock().unwrap();
        let Some(attempt) = attempt.as_mut().filter(|it| it.failed.is_none()) else {
            return Ok(());
        };

        let description = description.to_string();
        let count = attempt.counts.entry(description.clone()).or_default();
        *count += 1;
        let id = (description, *count);
        if attempt.failed_earlier.contains(&id) {
            return Ok(());
        }

        attempt.failed = Some(id);
        Err(StatusError::internal("the disk has failed"))
    }
}
