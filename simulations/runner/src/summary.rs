//! The result of a batch: how many seeds ran, and their failures by invariant.

use crate::Failure;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The seeds that ran, passed or failed.
    pub seeds: u64,
    pub elapsed: Duration,
    /// By the invariant's name.
    pub groups: BTreeMap<&'static str, Group>,
}

/// The failures of one invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    pub count: u64,
    /// The failure with the fewest steps, and of those the first.
    pub shortest: Failure,
}

impl Summary {
    pub fn failed(&self) -> u64 {
        self.groups.values().map(|group| group.count).sum()
    }

    pub(crate) fn add_failure(&mut self, failure: &Failure) {
        let group = self.groups.entry(failure.violation.invariant);
        let group = group.or_insert_with(|| Group {
            count: 0,
            shortest: failure.clone(),
        });
        group.count += 1;
        if failure.step < group.shortest.step {
            group.shortest = failure.clone();
        }
    }
}

/// The failure rate, and a line for each invariant.
impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let failed = self.failed();
        let percent = 100.0 * failed as f64 / self.seeds.max(1) as f64;
        write!(
            f,
            "{failed} of {} seeds failed ({percent:.1} %) in {} s",
            self.seeds,
            self.elapsed.as_secs()
        )?;
        for (invariant, Group { count, shortest }) in &self.groups {
            write!(
                f,
                "\n{count:>6}  {invariant} (shortest: seed {}, step {})",
                shortest.seed, shortest.step
            )?;
        }
        Ok(())
    }
}
