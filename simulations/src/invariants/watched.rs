//! A watcher receives every change exactly once and in order, across expired watches, broken connections and server failures.
//! Lists and reads of the past match history at their revision, and a watch expires only if its revision has been compacted.

use super::Violation;
use super::linearizable::KeyHistories;
use eventstore::Key;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included};

pub const INVARIANT: &str = "watches match history";

/// (revision, key, whether the object exists afterwards)
pub type Change = (u64, Key, bool);

/// The events that an informer received after one starting revision, across all resumed watches.
#[derive(Clone, Debug)]
pub struct WatchRecord {
    from: u64,
    /// Every change up to this revision has been delivered. The next watch resumes here.
    pub upto: u64,
    pub changes: Vec<Change>,
    /// The watch ended with 410 Gone.
    pub expired: bool,
}

/// The result of a list, or of a read of one object.
#[derive(Clone, Debug)]
pub struct Read {
    /// A list's own revision, or the one that `/at/…` named.
    pub at: u64,
    /// The object that was read; `None` for a list.
    pub object: Option<Key>,
    /// The keys and versions in response order; `None` if the revision was compacted.
    pub found: Option<Vec<(Key, u64)>>,
}

/// What the informers with one selector, or with none, have received.
#[derive(Default)]
pub struct Received {
    /// For each informer, one record per starting revision. The last is the active one.
    pub watches: BTreeMap<String, Vec<WatchRecord>>,
    pub reads: Vec<Read>,
}

impl Received {
    /// Whether all informers have received every change up to `revision`.
    pub fn has_reached(&self, revision: u64) -> bool {
        let mut current = self.watches.values().map(|records| records.last());
        current.all(|last| last.is_some_and(|last| !last.expired && last.upto >= revision))
    }

    pub fn check(&self, histories: &KeyHistories, horizon: u64) -> Result<(), Violation> {
        let watches = self.watches.values().flatten();
        check(watches, &self.reads, histories, horizon)
    }
}

impl WatchRecord {
    pub fn since(revision: u64) -> Self {
        Self {
            from: revision,
            upto: revision,
            changes: Vec::new(),
            expired: false,
        }
    }

    /// Records a delivered change. Fails if it is a duplicate or out of order.
    pub fn change(&mut self, (revision, key, exists): Change) -> Result<(), Violation> {
        self.advance(revision, self.upto + 1)?;
        self.changes.push((revision, key, exists));
        Ok(())
    }

    /// Records a bookmark: a watch that resumes from this revision must miss nothing.
    pub fn bookmark(&mut self, revision: u64) -> Result<(), Violation> {
        self.advance(revision, self.upto)
    }

    fn advance(&mut self, to: u64, min: u64) -> Result<(), Violation> {
        if to < min {
            let detail = format!(
                "a watch delivered revision {to} after it had already reached revision {}",
                self.upto
            );
            return Err(Violation::new(INVARIANT, detail));
        }
        self.upto = to;
        Ok(())
    }

    /// `history`: all changes by revision.
    fn check(&self, history: &BTreeMap<u64, (&Key, bool)>, horizon: u64) -> Result<(), Violation> {
        let (from, upto) = (self.from, self.upto);
        let expected = history.range((Excluded(from), Included(upto)));
        let expected: BTreeSet<_> = expected
            .map(|(at, (key, exists))| (*at, *key, *exists))
            .collect();
        let delivered = self.changes.iter();
        let delivered: BTreeSet<_> = delivered
            .map(|(at, key, exists)| (*at, key, *exists))
            .collect();
        if let Some(other) = expected.symmetric_difference(&delivered).next() {
            let problem = if expected.contains(other) {
                "was not delivered"
            } else {
                "was delivered but is not in history"
            };
            let detail = format!("in a watch from revision {from} to {upto}, {other:?} {problem}");
            return Err(Violation::new(INVARIANT, detail));
        }
        if self.expired && upto >= horizon {
            let detail = format!(
                "a watch from revision {upto} expired, but history starts at revision {horizon}"
            );
            return Err(Violation::new(INVARIANT, detail));
        }
        Ok(())
    }
}

impl Read {
    fn check(&self, histories: &KeyHistories, horizon: u64) -> Result<(), Violation> {
        let is_requested = |key: &Key| self.object.as_ref().is_none_or(|object| object == key);
        let expected = histories.iter().filter(|(key, _)| is_requested(key));
        let expected = expected.filter_map(|(key, key_history)| {
            let mut newest_first = key_history.iter().rev();
            let (revision, exists) = newest_first.find(|(revision, _)| *revision <= self.at)?;
            exists.then(|| (key.clone(), *revision))
        });
        let expected: Vec<_> = expected.collect();
        let valid = match &self.found {
            Some(found) => *found == expected,
            None => self.at < horizon,
        };
        if valid {
            return Ok(());
        }
        let detail = format!(
            "{self:?} does not match history, which has {expected:?} and starts at revision {horizon}"
        );
        Err(Violation::new(INVARIANT, detail))
    }
}

/// Checks all watches and reads. `histories` must cover every key of the resource that ever existed, and `horizon` is the one at the end of
/// the run.
fn check<'a>(
    watched: impl IntoIterator<Item = &'a WatchRecord>,
    reads: &[Read],
    histories: &KeyHistories,
    horizon: u64,
) -> Result<(), Violation> {
    let changes = histories.iter().flat_map(|(key, key_history)| {
        let changes = key_history.iter();
        changes.map(move |(revision, exists)| (*revision, (key, *exists)))
    });
    let history: BTreeMap<_, _> = changes.collect();
    let mut watched = watched.into_iter();
    watched.try_for_each(|watched| watched.check(&history, horizon))?;
    reads
        .iter()
        .try_for_each(|read| read.check(histories, horizon))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &str) -> Key {
        Key::new("configmaps", "default", name)
    }

    /// `a` is created at 5, updated at 7 and deleted at 9. `b` is created at 6.
    fn histories() -> KeyHistories {
        let a = vec![(5, true), (7, true), (9, false)];
        [(key("a"), a), (key("b"), vec![(6, true)])].into()
    }

    enum WatchEvent {
        Change(u64, &'static str, bool),
        Bookmark(u64),
    }

    fn watch(from: u64, events: &[WatchEvent], expired: bool) -> Result<(), Violation> {
        let mut watched = WatchRecord::since(from);
        for event in events {
            match event {
                WatchEvent::Change(at, name, exists) => {
                    watched.change((*at, key(name), *exists))?
                }
                WatchEvent::Bookmark(at) => watched.bookmark(*at)?,
            }
        }
        watched.expired = expired;
        check([&watched], &[], &histories(), 8)
    }

    #[test]
    fn watch_delivers_every_change_once_and_in_order() {
        use WatchEvent::{Bookmark, Change};
        let (created, other) = (|| Change(5, "a", true), || Change(6, "b", true));
        let (written, deleted) = (|| Change(7, "a", true), || Change(9, "a", false));
        // Rows: (starting revision, events, whether the watch ended with 410 at horizon 8, valid)
        for (row, (from, events, expired, valid)) in [
            (0, vec![], false, true),
            (
                0,
                vec![created(), other(), written(), deleted()],
                false,
                true,
            ),
            (5, vec![other(), written()], false, true),
            // The connection may have broken here.
            (0, vec![created(), other()], false, true),
            // Missing: the first change, one in the middle, the last before a bookmark.
            (0, vec![other()], false, false),
            (0, vec![created(), written()], false, false),
            (0, vec![created(), Bookmark(6)], false, false),
            (
                0,
                vec![created(), other(), Bookmark(6), written()],
                false,
                true,
            ),
            // Duplicated or out of order.
            (0, vec![created(), created()], false, false),
            (5, vec![created()], false, false),
            (0, vec![other(), created()], false, false),
            (5, vec![Bookmark(6), other()], false, false),
            (7, vec![Bookmark(6)], false, false),
            // Not in history: the wrong object, the wrong event type, the wrong revision.
            (0, vec![Change(5, "b", true)], false, false),
            (0, vec![Change(5, "a", false)], false, false),
            (7, vec![Change(8, "a", true)], false, false),
            (5, vec![other()], true, true),
            (7, vec![deleted()], true, false),
        ]
        .into_iter()
        .enumerate()
        {
            let result = watch(from, &events, expired);
            assert_eq!(result.is_ok(), valid, "row {row}: {result:?}");
        }
    }

    /// (revision, object or `None` for a list, returned names and versions, valid)
    type Row<'a> = (u64, Option<&'a str>, Option<&'a [(&'a str, u64)]>, bool);

    /// The horizon is 8.
    #[test]
    fn read_matches_history_at_its_revision() {
        let rows: [Row; 14] = [
            (4, None, Some(&[]), true),
            (6, None, Some(&[("a", 5), ("b", 6)]), true),
            (8, None, Some(&[("a", 7), ("b", 6)]), true),
            (9, None, Some(&[("b", 6)]), true),
            // A missing object, a deleted one, a stale version, the wrong order.
            (8, None, Some(&[("a", 7)]), false),
            (9, None, Some(&[("a", 7), ("b", 6)]), false),
            (8, None, Some(&[("a", 5), ("b", 6)]), false),
            (8, None, Some(&[("b", 6), ("a", 7)]), false),
            (8, Some("a"), Some(&[("a", 7)]), true),
            (8, Some("a"), Some(&[]), false),
            (9, Some("a"), Some(&[]), true),
            (9, Some("a"), Some(&[("a", 7)]), false),
            (7, Some("a"), None, true),
            (8, None, None, false),
        ];
        for (at, object, found, valid) in rows {
            let found = found.map(|found| {
                let found = found.iter();
                found
                    .map(|(name, revision)| (key(name), *revision))
                    .collect()
            });
            let read = Read {
                at,
                object: object.map(key),
                found,
            };
            let result = check([], std::slice::from_ref(&read), &histories(), 8);
            assert_eq!(result.is_ok(), valid, "{read:?}: {result:?}");
        }
    }
}
