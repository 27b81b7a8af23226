//! No acknowledged write is lost: it is in history at the acknowledged revision, with its value. A counter is at least its acknowledged
//! increments, and at most those plus the increments with an unknown outcome. If one of the latter hides a lost increment, `linearizable`
//! finds it.

use super::Violation;
use eventstore::Key;
use std::collections::BTreeMap;

const INVARIANT: &str = "no acknowledged write lost";

/// The writes and increments that were acknowledged to clients.
#[derive(Default)]
pub struct Acknowledged {
    pub writes: Vec<Write>,
    pub counters: BTreeMap<Key, Counter>,
    /// How many of `writes` have been checked during the run.
    checked: usize,
}

/// Increments of a counter.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counter {
    pub acknowledged: u64,
    /// Increments that are in flight or never got a response.
    pub unknown: u64,
    /// The revision of the newest acknowledged increment.
    pub revision: u64,
}

/// One write: at `revision` the object at `key` held `marker`.
#[derive(Clone, Debug)]
pub struct Write {
    pub key: Key,
    /// [`Write::END_OF_RUN`] for a deletion.
    pub revision: u64,
    /// `None` for a deletion.
    pub marker: Option<String>,
}

impl Write {
    /// The revision at which a deletion is checked. Names are never reused, so the object must still be absent at the end.
    pub const END_OF_RUN: u64 = u64::MAX;
}

impl Acknowledged {
    /// Checks the new writes up to revision `upto`. `object_at` returns an object's bytes at a revision, and `counter_value` a counter's
    /// value at `upto`.
    pub fn check(
        &mut self,
        upto: u64,
        object_at: impl Fn(&Key, u64) -> Result<Option<Vec<u8>>, String>,
        counter_value: impl Fn(&Key) -> Option<u64>,
    ) -> Result<(), Violation> {
        while let Some(write) = self.writes.get(self.checked) {
            if write.revision != Write::END_OF_RUN {
                if write.revision > upto {
                    break;
                }
                write.check(&object_at)?;
            }
            self.checked += 1;
        }
        let is_applied = |counter: &Counter| counter.revision <= upto;
        let mut counters = self
            .counters
            .iter()
            .filter(|(_, counter)| is_applied(counter));
        counters.try_for_each(|(key, counter)| counter.check(key, counter_value(key)))
    }

    /// Checks all writes and counters at the end of the run.
    pub fn check_all(
        &self,
        object_at: impl Fn(&Key, u64) -> Result<Option<Vec<u8>>, String>,
        counter_value: impl Fn(&Key) -> Option<u64>,
    ) -> Result<(), Violation> {
        self.writes
            .iter()
            .try_for_each(|write| write.check(&object_at))?;
        let mut counters = self.counters.iter();
        counters.try_for_each(|(key, counter)| counter.check(key, counter_value(key)))
    }
}

impl Write {
    fn check(
        &self,
        object_at: impl Fn(&Key, u64) -> Result<Option<Vec<u8>>, String>,
    ) -> Result<(), Violation> {
        let bytes = object_at(&self.key, self.revision)
            .map_err(|error| Violation::new(INVARIANT, error))?;
        let stored = bytes.map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        let valid = match (&self.marker, &stored) {
            (None, None) => true,
            (Some(marker), Some(stored)) => stored.contains(marker.as_str()),
            (None, Some(_)) | (Some(_), None) => false,
        };
        if valid {
            return Ok(());
        }
        Err(Violation::new(
            INVARIANT,
            format!("{self:?} was acknowledged, but history has {stored:?}"),
        ))
    }
}

impl Counter {
    fn check(&self, key: &Key, value: Option<u64>) -> Result<(), Violation> {
        let value = value.unwrap_or(0);
        if (self.acknowledged..=self.acknowledged + self.unknown).contains(&value) {
            return Ok(());
        }
        let detail = format!(
            "{key} is {value}: {} increments were acknowledged and {} have an unknown outcome",
            self.acknowledged, self.unknown
        );
        Err(Violation::new(INVARIANT, detail))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_counter(acknowledged: u64, unknown: u64, revision: u64, value: u64) -> bool {
        let key = Key::new("configmaps", "default", "counter");
        let counter = Counter {
            acknowledged,
            unknown,
            revision,
        };
        let mut recorded = Acknowledged {
            counters: [(key, counter)].into(),
            ..Acknowledged::default()
        };
        recorded.check(10, |_, _| Ok(None), |_| Some(value)).is_ok()
    }

    #[test]
    fn counter_lies_between_acknowledged_and_attempted_increments() {
        // Rows: (acknowledged, unknown, newest revision, value, valid at revision 10)
        for (acknowledged, unknown, revision, value, valid) in [
            (3, 0, 9, 3, true),
            (3, 2, 9, 5, true),
            (3, 0, 9, 2, false),
            (3, 2, 9, 6, false),
            // The checked server has not applied the newest increment yet.
            (3, 0, 11, 2, true),
        ] {
            assert_eq!(
                check_counter(acknowledged, unknown, revision, value),
                valid,
                "{acknowledged} {unknown} {revision} {value}"
            );
        }
    }

    #[test]
    fn write_is_checked_once_it_is_applied() {
        let write = |revision, marker: Option<&str>| Write {
            key: Key::new("configmaps", "default", "one"),
            revision,
            marker: marker.map(str::to_owned),
        };
        // Rows: (write, value in history, valid at revision 10, valid at the end)
        for (write, stored, during_run, at_the_end) in [
            (write(10, Some("a")), Some("a"), true, true),
            (write(10, Some("a")), Some("b"), false, false),
            (write(10, Some("a")), None, false, false),
            (write(11, Some("a")), None, true, false),
            (write(Write::END_OF_RUN, None), Some("a"), true, false),
            (write(Write::END_OF_RUN, None), None, true, true),
        ] {
            let row = format!("{write:?} {stored:?}");
            let mut recorded = Acknowledged {
                writes: vec![write],
                ..Acknowledged::default()
            };
            let object_at = |_: &Key, _| Ok(stored.map(|stored| stored.as_bytes().to_vec()));
            assert_eq!(
                recorded.check(10, object_at, |_| None).is_ok(),
                during_run,
                "{row}"
            );
            assert_eq!(
                recorded.check_all(object_at, |_| None).is_ok(),
                at_the_end,
                "{row}"
            );
        }
    }
}
