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

/// Something that a client asked and was told.
#[derive(Clone, Debug)]
pub struct Operation {
    pub client: String,
    pub asked: Instant,
    pub answered: Instant,
    pub key: Key,
    pub told: Told,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Told {
    /// It was written, at this revision. `over`: the version that the writer said it had read, if it did.
    Wrote { revision: u64, over: Option<u64> },
    /// It was deleted, whenever that was: no name is made twice.
    Deleted,
    /// It stood at this version.
    Found(u64),
    /// There was none.
    Absent,
    /// It stood at this version no more, which a write had named.
    Moved(u64),
    /// All of the resource were listed, as of this revision; the key has no name.
    Listed(u64),
    /// The write was refused, of a key that one client alone writes.
    Refused,
    /// The write of such a key may have been done.
    Unknown,
}

/// A key's past: the revisions at which it changed, in order, and whether it was there from then on.
pub type Past = Vec<(u64, bool)>;

/// Those of all keys that there ever were of a resource, to the end of the run.
pub type Pasts = BTreeMap<Key, Past>;

pub fn check(operations: &[Operation], pasts: &Pasts) -> Result<(), Violation> {
    let mut by_asked: Vec<&Operation> = operations.iter().collect();
    by_asked.sort_by_key(|operation| operation.asked);
    // Of what is placed: when it was answered, and where it is.
    let mut placed: BinaryHeap<Reverse<(Instant, u64)>> = BinaryHeap::new();
    let (mut floor, never) = (0, Past::new());
    for operation in by_asked {
        while let Some(Reverse((answered, place))) = placed.peek()
            && *answered < operation.asked
        {
            floor = floor.max(*place);
            placed.pop();
        }
        let past = pasts.get(&operation.key).unwrap_or(&never);
        let Some(place) = operation.told.place(floor, past) else {
            return Err(Violation::new(
                INVARIANT,
                format!(
                    "{operation:?} cannot be ordered after revision {floor}, which an earlier response had shown; the object's history: {past:?}"
                ),
            ));
        };
        placed.push(Reverse((operation.answered, place)));
    }
    let refused = operations.iter();
    let mut refused = refused.filter(|operation| operation.told == Told::Refused);
    refused.try_for_each(|refused| {
        let past = pasts.get(&refused.key).unwrap_or(&never);
        not_done(refused, operations, past)
    })
}

/// The key has no more changes than its one writer was told of, or was left without an answer to.
fn not_done(refused: &Operation, operations: &[Operation], past: &Past) -> Result<(), Violation> {
    let of_key = operations.iter().filter(|other| other.key == refused.key);
    let may_be = of_key.filter(|other| {
        matches!(
            other.told,
            Told::Wrote { .. } | Told::Deleted | Told::Unknown
        )
    });
    let may_be = may_be.count();
    if past.len() <= may_be {
        return Ok(());
    }
    let what = format!(
        "{refused:?}: at most {may_be} writes to the object can have been applied, but its history is {past:?}"
    );
    Err(Violation::new(INVARIANT, what))
}

/// Looks at writes as the run goes, so that of two over one version the second shows at once.
#[derive(Default)]
pub struct AsItGoes {
    /// So many of the operations were looked at.
    looked_at: usize,
}

impl AsItGoes {
    /// What is new and not above `upto`. `version`: a key's as of a revision, where it can be read.
    pub fn check(
        &mut self,
        operations: &[Operation],
        upto: u64,
        version: impl Fn(&Key, u64) -> Option<u64>,
    ) -> Result<(), Violation> {
        while let Some(operation) = operations.get(self.looked_at) {
            if let Told::Wrote {
                revision,
                over: Some(over),
            } = operation.told
            {
                if revision > upto {
                    break;
                }
                // That it is there at all is looked at elsewhere.
                if version(&operation.key, revision) == Some(revision)
                    && let Some(before) = version(&operation.key, revision - 1)
                    && before != over
                {
                    let what = format!("{operation:?} was applied on top of revision {before}");
                    return Err(Violation::new(INVARIANT, what));
                }
            }
            self.looked_at += 1;
        }
        Ok(())
    }
}

impl Told {
    /// The first place for it at the floor or behind.
    fn place(self, floor: u64, past: &Past) -> Option<u64> {
        // The times in which it was there, or not: from one revision to before the next.
        let ends = past.iter().skip(1).map(|(revision, _)| *revision);
        let times = past.iter().zip(ends.chain([u64::MAX]));
        let times = times.map(|((from, there), end)| (*from, end, *there));
        let before = past.first().map_or(u64::MAX, |(first, _)| *first);
        let mut times = [(0, before, false)].into_iter().chain(times);
        match self {
            Self::Wrote { revision, over } => {
                let mut versions = past.iter().rev();
                versions.find(|(changed, there)| *there && *changed == revision)?;
                let before = versions.next();
                let follows = over.is_none_or(|over| before == Some(&(over, true)));
                (follows && revision > floor).then_some(revision)
            }
            Self::Deleted => {
                let gone = past.iter().rev().find(|(_, there)| !there)?.0;
                (gone > floor).then_some(gone)
            }
            Self::Found(revision) => {
                let (from, end, _) = times.find(|(from, _, there)| *there && *from == revision)?;
                (end > floor).then_some(from.max(floor))
            }
            Self::Absent => {
                let (from, ..) = times.find(|(_, end, there)| !there && *end > floor)?;
                Some(from.max(floor))
            }
            Self::Moved(version) => {
                let (_, next, _) = times.find(|(from, _, there)| *there && *from == version)?;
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

    /// Asked, answered, the key, what was told.
    type Row = (u64, u64, &'static str, Told);

    fn key(name: &str) -> Key {
        Key::new("configmaps", "default", name)
    }

    /// `a` was made at 5, written at 7 and deleted at 9; `b` was made at 6; `c` at 5, and written at 7 and 8.
    fn pasts() -> Pasts {
        let a = vec![(5, true), (7, true), (9, false)];
        let c = vec![(5, true), (7, true), (8, true)];
        [(key("a"), a), (key("b"), vec![(6, true)]), (key("c"), c)].into()
    }

    fn wrote(revision: u64) -> Told {
        Told::Wrote {
            revision,
            over: None,
        }
    }

    fn wrote_over(over: u64, revision: u64) -> Told {
        Told::Wrote {
            revision,
            over: Some(over),
        }
    }

    fn operations(rows: &[Row]) -> Vec<Operation> {
        let start = Instant::now();
        let operations = rows.iter().map(|(asked, answered, name, told)| {
            let at = |ms: &u64| start + Duration::from_millis(*ms);
            Operation {
                client: "one".to_owned(),
                asked: at(asked),
                answered: at(answered),
                key: key(name),
                told: *told,
            }
        });
        operations.collect()
    }

    /// What was done, and whether there is an order.
    fn check_rows(rows: &[(&[Row], bool)]) {
        for (done, right) in rows {
            let held = check(&operations(done), &pasts());
            assert_eq!(held.is_ok(), *right, "{done:?}: {held:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_may_not_go_back_behind_one_before() {
        use Told::{Absent, Deleted, Found, Listed};
        check_rows(&[
            (&[], true),
            (&[(0, 1, "a", wrote(5)), (2, 3, "a", Found(5))], true),
            // Stale: the write had been answered.
            (&[(0, 1, "a", wrote(7)), (2, 3, "a", Found(5))], false),
            // Both at once: either order.
            (&[(0, 3, "a", wrote(7)), (1, 2, "a", Found(5))], true),
            (&[(0, 3, "a", wrote(7)), (1, 2, "a", Found(7))], true),
            // Two reads go back in time.
            (&[(0, 1, "a", Found(7)), (2, 3, "a", Found(5))], false),
            (&[(0, 1, "a", Found(5)), (2, 3, "a", Found(7))], true),
            // Over two objects: b was there, and a was not yet.
            (&[(0, 1, "b", Found(6)), (2, 3, "a", Absent)], true),
            (&[(0, 1, "b", wrote(6)), (2, 3, "a", Found(5))], true),
            (&[(0, 1, "a", Found(7)), (2, 3, "b", Absent)], false),
            // Not yet, and no more.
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
            // Seen before it was asked for.
            (&[(0, 1, "a", Found(7)), (2, 3, "a", wrote(7))], false),
            // A version that never was.
            (&[(0, 1, "a", Found(6))], false),
            (&[(0, 1, "d", Absent), (2, 3, "d", Found(1))], false),
            // A list of what was before.
            (&[(0, 1, "a", wrote(7)), (2, 3, "", Listed(7))], true),
            (&[(0, 1, "a", wrote(7)), (2, 3, "", Listed(6))], false),
            (&[(0, 1, "", Listed(7)), (2, 3, "a", Found(5))], false),
        ]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_write_is_in_the_past_right_behind_the_version_that_it_named() {
        check_rows(&[
            (&[(0, 1, "c", wrote_over(5, 7))], true),
            (&[(0, 1, "c", wrote_over(7, 8))], true),
            // Two over one version.
            (&[(0, 1, "c", wrote_over(5, 8))], false),
            (&[(0, 1, "c", wrote_over(6, 7))], false),
            (&[(0, 1, "c", wrote_over(4, 5))], false),
            // At the revision of no write, of another object's, and of a deletion.
            (&[(0, 1, "c", wrote(4))], false),
            (&[(0, 1, "c", wrote(6))], false),
            (&[(0, 1, "a", wrote(9))], false),
        ]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_refusal_says_how_it_was_and_that_nothing_was_done() {
        use Told::{Absent, Deleted, Found, Moved, Refused, Unknown};
        check_rows(&[
            // The version that was named had followers, or none.
            (&[(0, 1, "c", Found(5)), (2, 3, "c", Moved(5))], true),
            (&[(0, 1, "c", Moved(8))], false),
            (&[(0, 1, "c", Moved(6))], false),
            // It was the newest still: who was asked later wrote over it, or read it.
            (
                &[(0, 1, "c", Moved(7)), (2, 3, "c", wrote_over(7, 8))],
                false,
            ),
            (&[(0, 1, "c", Moved(7)), (2, 3, "c", Found(7))], false),
            (
                &[(0, 3, "c", wrote_over(7, 8)), (1, 2, "c", Moved(7))],
                true,
            ),
            // It was there.
            (&[(0, 1, "b", wrote(6)), (2, 3, "b", Absent)], false),
            // Never made, or made all the same; by another write, perhaps.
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

    /// Of `c`, whose past is read as the run goes.
    #[tokio::test(start_paused = true)]
    async fn the_second_write_over_one_version_shows_once_it_is_folded() {
        let version = |key: &Key, revision: u64| {
            let past = pasts().remove(key)?;
            let mut back = past.into_iter().rev();
            Some(back.find(|(changed, _)| *changed <= revision)?.0)
        };
        // Rows: (what was told, how far the history is read, right)
        for (told, upto, right) in [
            (wrote_over(5, 7), 8, true),
            (wrote_over(7, 8), 8, true),
            (wrote_over(5, 8), 8, false),
            (wrote_over(5, 8), 7, true),
            (wrote(8), 8, true),
        ] {
            let operations = operations(&[(0, 1, "c", told)]);
            let mut looks = AsItGoes::default();
            let held = looks.check(&operations, upto, version);
            assert_eq!(held.is_ok(), right, "{told:?} up to {upto}: {held:?}");
            // What is not folded yet is looked at again.
            assert_eq!(
                looks.check(&operations, 8, version).is_ok(),
                told != wrote_over(5, 8)
            );
        }
    }
}
