//! A watcher receives every change exactly once and in order, across expired watches, broken connections and server failures.
//! Lists and reads of the past match history at their revision, and a watch expires only if its revision has been compacted.

use super::Violation;
use super::linearizable::Pasts;
use eventstore::Key;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included};

pub const INVARIANT: &str = "watches match history";

/// What changed, at which revision, and whether it was there from then on.
pub type Change = (u64, Key, bool);

/// What an informer was told behind one revision, by as many watches as it took.
#[derive(Clone, Debug)]
pub struct Watched {
    from: u64,
    /// All up to this revision was told: the next watch begins there.
    pub upto: u64,
    pub changes: Vec<Change>,
    /// It was told that what follows is kept no more.
    pub expired: bool,
}

/// What a read of all or of one object showed.
#[derive(Clone, Debug)]
pub struct Read {
    /// A list's own revision, or the one that `/at/…` named.
    pub at: u64,
    /// None: all.
    pub of: Option<Key>,
    /// What there was, and at which revision it had changed last, as it was listed. None: that is kept no more.
    pub found: Option<Vec<(Key, u64)>>,
}

impl Watched {
    pub fn since(revision: u64) -> Self {
        Self {
            from: revision,
            upto: revision,
            changes: Vec::new(),
            expired: false,
        }
    }

    pub fn change(&mut self, (revision, key, there): Change) -> Result<(), Violation> {
        self.go_on(revision, self.upto + 1)?;
        self.changes.push((revision, key, there));
        Ok(())
    }

    /// Whoever goes on from this revision misses nothing.
    pub fn bookmark(&mut self, revision: u64) -> Result<(), Violation> {
        self.go_on(revision, self.upto)
    }

    fn go_on(&mut self, to: u64, least: u64) -> Result<(), Violation> {
        if to < least {
            let what = format!(
                "a watch delivered revision {to} after it had already reached revision {}",
                self.upto
            );
            return Err(Violation::new(INVARIANT, what));
        }
        self.upto = to;
        Ok(())
    }

    /// `history`: all changes by revision.
    fn check(&self, history: &BTreeMap<u64, (&Key, bool)>, horizon: u64) -> Result<(), Violation> {
        let (from, upto) = (self.from, self.upto);
        let were = history.range((Excluded(from), Included(upto)));
        let were: BTreeSet<_> = were.map(|(at, (key, there))| (*at, *key, *there)).collect();
        let told = self.changes.iter();
        let told: BTreeSet<_> = told.map(|(at, key, there)| (*at, key, *there)).collect();
        if let Some(other) = were.symmetric_difference(&told).next() {
            let wrong = match were.contains(other) {
                true => "was not delivered",
                false => "was delivered but is not in history",
            };
            let what = format!("in a watch from revision {from} to {upto}, {other:?} {wrong}");
            return Err(Violation::new(INVARIANT, what));
        }
        if self.expired && upto >= horizon {
            let what = format!(
                "a watch from revision {upto} expired, but history starts at revision {horizon}"
            );
            return Err(Violation::new(INVARIANT, what));
        }
        Ok(())
    }
}

impl Read {
    fn check(&self, pasts: &Pasts, horizon: u64) -> Result<(), Violation> {
        let asked = |key: &Key| self.of.as_ref().is_none_or(|of| of == key);
        let stood = pasts.iter().filter(|(key, _)| asked(key));
        let stood = stood.filter_map(|(key, past)| {
            let mut back = past.iter().rev();
            let (revision, there) = back.find(|(revision, _)| *revision <= self.at)?;
            there.then(|| (key.clone(), *revision))
        });
        let stood: Vec<_> = stood.collect();
        let right = match &self.found {
            Some(found) => *found == stood,
            None => self.at < horizon,
        };
        if right {
            return Ok(());
        }
        let what = format!(
            "{self:?} does not match history, which has {stood:?} and starts at revision {horizon}"
        );
        Err(Violation::new(INVARIANT, what))
    }
}

/// `pasts`: of all keys of the resource that there ever were, to the end of the run. `horizon`: as of then.
pub fn check<'a>(
    watched: impl IntoIterator<Item = &'a Watched>,
    reads: &[Read],
    pasts: &Pasts,
    horizon: u64,
) -> Result<(), Violation> {
    let changes = pasts.iter().flat_map(|(key, past)| {
        let changes = past.iter();
        changes.map(move |(revision, there)| (*revision, (key, *there)))
    });
    let history: BTreeMap<_, _> = changes.collect();
    let mut watched = watched.into_iter();
    watched.try_for_each(|watched| watched.check(&history, horizon))?;
    reads.iter().try_for_each(|read| read.check(pasts, horizon))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &str) -> Key {
        Key::new("configmaps", "default", name)
    }

    /// `a` was made at 5, written at 7 and deleted at 9; `b` was made at 6.
    fn pasts() -> Pasts {
        let a = vec![(5, true), (7, true), (9, false)];
        [(key("a"), a), (key("b"), vec![(6, true)])].into()
    }

    /// What a watch says: of a change, or in a bookmark.
    enum Said {
        Change(u64, &'static str, bool),
        Bookmark(u64),
    }

    fn watch(from: u64, said: &[Said], expired: bool) -> Result<(), Violation> {
        let mut watched = Watched::since(from);
        for said in said {
            match said {
                Said::Change(at, name, there) => watched.change((*at, key(name), *there))?,
                Said::Bookmark(at) => watched.bookmark(*at)?,
            }
        }
        watched.expired = expired;
        check([&watched], &[], &pasts(), 8)
    }

    #[test]
    fn a_watch_tells_everything_once_and_in_order() {
        use Said::{Bookmark, Change};
        let (made, other) = (|| Change(5, "a", true), || Change(6, "b", true));
        let (written, gone) = (|| Change(7, "a", true), || Change(9, "a", false));
        // Rows: (from, what it said, whether it ended with 410 at horizon 8, right)
        for (row, (from, said, expired, right)) in [
            (0, vec![], false, true),
            (0, vec![made(), other(), written(), gone()], false, true),
            (5, vec![other(), written()], false, true),
            // It may have been cut off there.
            (0, vec![made(), other()], false, true),
            // Left out: the first, one between, the last before a bookmark.
            (0, vec![other()], false, false),
            (0, vec![made(), written()], false, false),
            (0, vec![made(), Bookmark(6)], false, false),
            (
                0,
                vec![made(), other(), Bookmark(6), written()],
                false,
                true,
            ),
            // Twice, or too late.
            (0, vec![made(), made()], false, false),
            (5, vec![made()], false, false),
            (0, vec![other(), made()], false, false),
            (5, vec![Bookmark(6), other()], false, false),
            (7, vec![Bookmark(6)], false, false),
            // What never was: another object, gone instead of there, another revision.
            (0, vec![Change(5, "b", true)], false, false),
            (0, vec![Change(5, "a", false)], false, false),
            (7, vec![Change(8, "a", true)], false, false),
            (5, vec![other()], true, true),
            (7, vec![gone()], true, false),
        ]
        .into_iter()
        .enumerate()
        {
            let held = watch(from, &said, expired);
            assert_eq!(held.is_ok(), right, "row {row}: {held:?}");
        }
    }

    /// At; of; what was found, with its revision; whether that is right.
    type Row<'a> = (u64, Option<&'a str>, Option<&'a [(&'a str, u64)]>, bool);

    /// The horizon is 8.
    #[test]
    fn a_read_shows_what_there_was() {
        let rows: [Row; 14] = [
            (4, None, Some(&[]), true),
            (6, None, Some(&[("a", 5), ("b", 6)]), true),
            (8, None, Some(&[("a", 7), ("b", 6)]), true),
            (9, None, Some(&[("b", 6)]), true),
            // One is missing, is there still, is too old, or they are not in order.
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
        for (at, of, found, right) in rows {
            let found = found.map(|found| {
                let found = found.iter();
                found
                    .map(|(name, revision)| (key(name), *revision))
                    .collect()
            });
            let read = Read {
                at,
                of: of.map(key),
                found,
            };
            let held = check([], std::slice::from_ref(&read), &pasts(), 8);
            assert_eq!(held.is_ok(), right, "{read:?}: {held:?}");
        }
    }
}
