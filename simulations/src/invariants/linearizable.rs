//! The responses to clients are linearizable.
//!
//! The log gives the order of writes, so no search is needed. A write's place is its revision, and a read's lies between the version that it
//! saw and the next. No operation may be placed before one that had completed when it began, on any object; taking the earliest possible
//! place is always best. A write with an unknown outcome constrains nothing, and a rejected write must not have been applied.

use super::Violation;
use eventstore::Key;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use tokio::time::Instant;

const INVARIANT: &str = "linearizable";

/// A client's request and its outcome.
#[derive(Clone, Debug)]
pub struct Operation {
    pub client: String,
    pub invoked: Instant,
    pub completed: Instant,
    pub key: Key,
    pub outcome: Outcome,
}

/// What a response says about the operation's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The object was written at `revision`. `precondition` is the `resourceVersion` that the request specified, if any.
    Wrote {
        revision: u64,
        precondition: Option<u64>,
    },
    /// The object was deleted. No revision is needed, because names are never reused.
    Deleted,
    /// The object was read at this version.
    Found(u64),
    /// The object did not exist.
    Absent,
    /// A write conditional on this version failed, because the object had changed since.
    Conflict(u64),
    /// The whole resource was listed at this revision. The key has no name.
    Listed(u64),
    /// A write was rejected. Recorded only for keys with a single writer.
    Refused,
    /// A write may have been applied. Recorded only for keys with a single writer.
    Unknown,
}

/// The revisions at which a key changed, in order, each with whether the object existed afterwards.
pub type KeyHistory = Vec<(u64, bool)>;

/// The history of every key of a resource that ever existed, up to the end of the run.
pub type KeyHistories = BTreeMap<Key, KeyHistory>;

/// Checks all operations at the end of the run.
pub fn check(operations: &[Operation], histories: &KeyHistories) -> Result<(), Violation> {
    let mut by_invocation: Vec<&Operation> = operations.iter().collect();
    by_invocation.sort_by_key(|operation| operation.invoked);
    // The completion time and linearization point of each placed operation.
    let mut placed: BinaryHeap<Reverse<(Instant, u64)>> = BinaryHeap::new();
    let (mut floor, empty) = (0, KeyHistory::new());
    for operation in by_invocation {
        while let Some(Reverse((completed, place))) = placed.peek()
            && *completed < operation.invoked
        {
            floor = floor.max(*place);
            placed.pop();
        }
        let key_history = histories.get(&operation.key).unwrap_or(&empty);
        let Some(place) = operation.outcome.place(floor, key_history) else {
            return Err(Violation::new(
                INVARIANT,
                format!(
                    "{operation:?} cannot be ordered after revision {floor}, which an earlier response had shown; the object's history: {key_history:?}"
                ),
            ));
        };
        placed.push(Reverse((operation.completed, place)));
    }
    let refused = operations.iter();
    let mut refused = refused.filter(|operation| operation.outcome == Outcome::Refused);
    refused.try_for_each(|refused| {
        let key_history = histories.get(&refused.key).unwrap_or(&empty);
        check_not_applied(refused, operations, key_history)
    })
}

/// Checks that a rejected write was not applied: the key has no more changes than writes that succeeded or have an unknown outcome.
fn check_not_applied(
    refused: &Operation,
    operations: &[Operation],
    key_history: &KeyHistory,
) -> Result<(), Violation> {
    let same_key = operations.iter().filter(|other| other.key == refused.key);
    let possible_writes = same_key.filter(|other| {
        matches!(
            other.outcome,
            Outcome::Wrote { .. } | Outcome::Deleted | Outcome::Unknown
        )
    });
    let possible_writes = possible_writes.count();
    if key_history.len() <= possible_writes {
        return Ok(());
    }
    let detail = format!(
        "{refused:?}: at most {possible_writes} writes to the object can have been applied, but its history is {key_history:?}"
    );
    Err(Violation::new(INVARIANT, detail))
}

/// Checks conditional writes during the run, so that a lost update is reported at the step where it happens.
#[derive(Default)]
pub struct LostUpdateChecker {
    /// How many operations have been checked.
    checked: usize,
}

impl LostUpdateChecker {
    /// Checks the new writes up to revision `upto`. `version` returns a key's version at a revision, if that is readable.
    pub fn check(
        &mut self,
        operations: &[Operation],
        upto: u64,
        version: impl Fn(&Key, u64) -> Option<u64>,
    ) -> Result<(), Violation> {
        while let Some(operation) = operations.get(self.checked) {
            if let Outcome::Wrote {
                revision,
                precondition: Some(precondition),
            } = operation.outcome
            {
                if revision > upto {
                    break;
                }
                // Other checks report a write that is missing from history.
                if version(&operation.key, revision) == Some(revision)
                    && let Some(before) = version(&operation.key, revision - 1)
                    && before != precondition
                {
                    let detail = format!("{operation:?} was applied on top of revision {before}");
                    return Err(Violation::new(INVARIANT, detail));
                }
            }
            self.checked += 1;
        }
        Ok(())
    }
}

impl Outcome {
    /// The earliest valid linearization point at or after revision `floor`; `None` if there is none.
    fn place(self, floor: u64, key_history: &KeyHistory) -> Option<u64> {
        // Half-open intervals of revisions between the changes, each with whether the object existed.
        let ends = key_history.iter().skip(1).map(|(revision, _)| *revision);
        let intervals = key_history.iter().zip(ends.chain([u64::MAX]));
        let intervals = intervals.map(|((from, exists), end)| (*from, end, *exists));
        let before = key_history.first().map_or(u64::MAX, |(first, _)| *first);
        let mut intervals = [(0, before, false)].into_iter().chain(intervals);
        match self {
            Self::Wrote {
                revision,
                precondition,
            } => {
                let mut versions = key_history.iter().rev();
                versions.find(|(changed, exists)| *exists && *changed == revision)?;
                let before = versions.next();
                let follows =
                    precondition.is_none_or(|precondition| before == Some(&(precondition, true)));
                (follows && revision > floor).then_some(revision)
            }
            Self::Deleted => {
                let deleted_at = key_history.iter().rev().find(|(_, exists)| !exists)?.0;
                (deleted_at > floor).then_some(deleted_at)
            }
            Self::Found(revision) => {
                let (from, end, _) =
                    intervals.find(|(from, _, exists)| *exists && *from == revision)?;
                (end > floor).then_some(from.max(floor))
            }
            Self::Absent => {
                let (from, ..) = intervals.find(|(_, end, exists)| !exists && *end > floor)?;
                Some(from.max(floor))
            }
            Self::Conflict(version) => {
                let (_, next, _) =
                    intervals.find(|(from, _, exists)| *exists && *from == version)?;
                (next != u64::MAX).then_some(next.max(floor))
            }
            Self::Listed(revision) => (revision >= floor).then_some(revision),
            Self::Refused | Self::Unknown => Some(floor),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    /// (invoked at ms, completed at ms, object name, outcome)
    type Row = (u64, u64, &'static str, Outcome);

    fn key(name: &str) -> Key {
        Key::new("configmaps", "default", name)
    }

    /// `a` is created at 5, updated at 7 and deleted at 9. `b` is created at 6. `c` is created at 5 and updated at 7 and 8.
    fn histories() -> KeyHistories {
        let a = vec![(5, true), (7, true), (9, false)];
        let c = vec![(5, true), (7, true), (8, true)];
        [(key("a"), a), (key("b"), vec![(6, true)]), (key("c"), c)].into()
    }

    fn wrote(revision: u64) -> Outcome {
        Outcome::Wrote {
            revision,
            precondition: None,
        }
    }

    fn wrote_if(precondition: u64, revision: u64) -> Outcome {
        Outcome::Wrote {
            revision,
            precondition: Some(precondition),
        }
    }

    fn operations(rows: &[Row]) -> Vec<Operation> {
        let start = Instant::now();
        let operations = rows.iter().map(|(invoked, completed, name, outcome)| {
            let at = |ms: &u64| start + Duration::from_millis(*ms);
            Operation {
                client: "one".to_owned(),
                invoked: at(invoked),
                completed: at(completed),
                key: key(name),
                outcome: *outcome,
            }
        });
        operations.collect()
    }

    /// Each row has operations, and whether they are linearizable.
    fn check_rows(rows: &[(&[Row], bool)]) {
        for (case, valid) in rows {
            let result = check(&operations(case), &histories());
            assert_eq!(result.is_ok(), *valid, "{case:?}: {result:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn operations_respect_real_time_order() {
        use Outcome::{Absent, Deleted, Found, Listed};
        check_rows(&[
            (&[], true),
            (&[(0, 1, "a", wrote(5)), (2, 3, "a", Found(5))], true),
            // A stale read after an acknowledged write.
            (&[(0, 1, "a", wrote(7)), (2, 3, "a", Found(5))], false),
            // Concurrent operations may take either order.
            (&[(0, 3, "a", wrote(7)), (1, 2, "a", Found(5))], true),
            (&[(0, 3, "a", wrote(7)), (1, 2, "a", Found(7))], true),
            // Two reads go back in time.
            (&[(0, 1, "a", Found(7)), (2, 3, "a", Found(5))], false),
            (&[(0, 1, "a", Found(5)), (2, 3, "a", Found(7))], true),
            // The order holds across objects.
            (&[(0, 1, "b", Found(6)), (2, 3, "a", Absent)], true),
            (&[(0, 1, "b", wrote(6)), (2, 3, "a", Found(5))], true),
            (&[(0, 1, "a", Found(7)), (2, 3, "b", Absent)], false),
            // Absent before the creation and after the deletion.
            (&[(0, 1, "a", Absent), (2, 3, "a", wrote(5))], true),
            (
                &[
                    (0, 1, "a", wrote(5)),
                    (2, 3, "a", Deleted),
                    (4, 5, "a", Absent),
                ],
                true,
            ),
            (&[(0, 1, "a", Deleted), (2, 3, "a", Found(7))], false),
            // A read sees a write that has not been invoked yet.
            (&[(0, 1, "a", Found(7)), (2, 3, "a", wrote(7))], false),
            // A version that never existed.
            (&[(0, 1, "a", Found(6))], false),
            (&[(0, 1, "d", Absent), (2, 3, "d", Found(1))], false),
            // Lists are ordered like other reads.
            (&[(0, 1, "a", wrote(7)), (2, 3, "", Listed(7))], true),
            (&[(0, 1, "a", wrote(7)), (2, 3, "", Listed(6))], false),
            (&[(0, 1, "", Listed(7)), (2, 3, "a", Found(5))], false),
        ]);
    }

    #[tokio::test(start_paused = true)]
    async fn conditional_write_directly_follows_its_precondition() {
        check_rows(&[
            (&[(0, 1, "c", wrote_if(5, 7))], true),
            (&[(0, 1, "c", wrote_if(7, 8))], true),
            // A lost update: the precondition is not the preceding version.
            (&[(0, 1, "c", wrote_if(5, 8))], false),
            (&[(0, 1, "c", wrote_if(6, 7))], false),
            (&[(0, 1, "c", wrote_if(4, 5))], false),
            // The acknowledged revision is unused, belongs to another object, or is a deletion.
            (&[(0, 1, "c", wrote(4))], false),
            (&[(0, 1, "c", wrote(6))], false),
            (&[(0, 1, "a", wrote(9))], false),
        ]);
    }

    #[tokio::test(start_paused = true)]
    async fn rejections_match_history_and_have_no_effect() {
        use Outcome::{Absent, Conflict, Deleted, Found, Refused, Unknown};
        check_rows(&[
            // A conflict requires that the version existed and was superseded.
            (&[(0, 1, "c", Found(5)), (2, 3, "c", Conflict(5))], true),
            (&[(0, 1, "c", Conflict(8))], false),
            (&[(0, 1, "c", Conflict(6))], false),
            // The version was still current, because a later operation updated or read it.
            (
                &[(0, 1, "c", Conflict(7)), (2, 3, "c", wrote_if(7, 8))],
                false,
            ),
            (&[(0, 1, "c", Conflict(7)), (2, 3, "c", Found(7))], false),
            (
                &[(0, 3, "c", wrote_if(7, 8)), (1, 2, "c", Conflict(7))],
                true,
            ),
            // Not found, although the object existed.
            (&[(0, 1, "b", wrote(6)), (2, 3, "b", Absent)], false),
            // A rejected write was not applied, unless another write explains the change.
            (&[(0, 1, "d", Refused)], true),
            (&[(0, 1, "b", Refused)], false),
            (&[(0, 1, "b", Unknown), (2, 3, "b", Refused)], true),
            (
                &[
                    (0, 1, "a", wrote(5)),
                    (2, 3, "a", Refused),
                    (4, 5, "a", wrote(7)),
                    (6, 7, "a", Deleted),
                ],
                true,
            ),
            (
                &[
                    (0, 1, "a", wrote(5)),
                    (2, 3, "a", Refused),
                    (6, 7, "a", Deleted),
                ],
                false,
            ),
        ]);
    }

    /// Uses the history of `c`.
    #[tokio::test(start_paused = true)]
    async fn lost_update_is_reported_once_it_is_applied() {
        let version = |key: &Key, revision: u64| {
            let key_history = histories().remove(key)?;
            let mut newest_first = key_history.into_iter().rev();
            Some(newest_first.find(|(changed, _)| *changed <= revision)?.0)
        };
        // Rows: (outcome, last applied revision, valid)
        for (outcome, upto, valid) in [
            (wrote_if(5, 7), 8, true),
            (wrote_if(7, 8), 8, true),
            (wrote_if(5, 8), 8, false),
            (wrote_if(5, 8), 7, true),
            (wrote(8), 8, true),
        ] {
            let operations = operations(&[(0, 1, "c", outcome)]);
            let mut checker = LostUpdateChecker::default();
            let result = checker.check(&operations, upto, version);
            assert_eq!(
                result.is_ok(),
                valid,
                "{outcome:?} up to {upto}: {result:?}"
            );
            // A write that was not applied yet is checked by the next call.
            assert_eq!(
                checker.check(&operations, 8, version).is_ok(),
                outcome != wrote_if(5, 8)
            );
        }
    }
}
