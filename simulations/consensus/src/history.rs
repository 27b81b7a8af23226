//! The judge's record: the tree of all events that any server has applied. It has a branch wherever a rollback has lost events.

use crate::trace::Term;
use eventstore::{Digest, Position, ProposalId, Time, View};
use std::collections::BTreeMap;
use std::fmt;

/// A server's applied state. The position is beyond the last event's if entries without events follow, such as a new leader's first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Point {
    pub digest: Digest,
    pub revision: u64,
    pub position: Position,
}

impl From<&View> for Point {
    fn from(view: &View) -> Self {
        Self {
            digest: view.digest,
            revision: view.revision,
            position: view.position,
        }
    }
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "entry {}.{} (revision {}, digest {:.8})",
            Term(self.position.term),
            self.position.index,
            self.revision,
            self.digest.to_string()
        )
    }
}

/// A proposal as one leader has put it into its log. Unlike the digest, this does not depend on what the server has applied before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Origin {
    pub position: Position,
    pub id: ProposalId,
    pub time: Time,
}

/// An event, and the state that it was applied to.
#[derive(Clone, Copy, Debug)]
pub struct Link {
    pub origin: Origin,
    pub point: Point,
    pub parent: Digest,
}

#[derive(Default)]
pub struct History {
    events: BTreeMap<Digest, Link>,
    by_origin: BTreeMap<Origin, Digest>,
    /// Whether a rollback or a recovery may have lost committed entries. Until then there is one history.
    pub may_fork: bool,
}

impl History {
    /// The empty state is always known.
    pub fn is_known(&self, digest: Digest) -> bool {
        digest == Digest::default() || self.events.contains_key(&digest)
    }

    pub fn with_origin(&self, origin: &Origin) -> Option<&Link> {
        self.events.get(self.by_origin.get(origin)?)
    }

    pub fn insert(&mut self, link: Link) {
        self.by_origin.insert(link.origin, link.point.digest);
        self.events.insert(link.point.digest, link);
    }

    /// Whether `whole` has all events of `part`.
    pub fn has_events(&self, whole: Point, part: Point) -> bool {
        self.next_position(whole, part).is_some()
    }

    /// Whether each has an event that the other lacks.
    pub fn have_diverged(&self, left: Point, right: Point) -> bool {
        !self.has_events(left, right) && !self.has_events(right, left)
    }

    /// Whether `whole` has all entries of `part`. `None` if that depends on entries without events, which are not recorded.
    pub fn has_entries(&self, whole: Point, part: Point) -> Option<bool> {
        let Some(next) = self.next_position(whole, part) else {
            return Some(false);
        };
        let last_event = self.events.get(&part.digest);
        let last_event = last_event.map_or_else(Position::default, |link| link.point.position);
        if part.position == last_event {
            return Some(true);
        }
        if next.index < part.position.index || next.term < part.position.term {
            return Some(false);
        }
        (next.term == part.position.term || !self.may_fork).then_some(true)
    }

    /// Whether one of them certainly has all entries of the other.
    pub fn are_one_history(&self, left: Point, right: Point) -> bool {
        self.has_entries(left, right) == Some(true) || self.has_entries(right, left) == Some(true)
    }

    /// The position of `whole`'s first event after those of `part`, or else `whole`'s own. `None` if it lacks an event of `part`.
    fn next_position(&self, whole: Point, part: Point) -> Option<Position> {
        let mut next = whole.position;
        let mut digest = whole.digest;
        while digest != part.digest {
            let link = self.events.get(&digest)?;
            if link.point.revision <= part.revision {
                return None;
            }
            next = link.point.position;
            digest = link.parent;
        }
        Some(next)
    }
}

#[cfg(test)]
pub mod example {
    //! A history with two branches: `base` is followed by `lost`, and after a rollback by `new`.

    use super::*;

    pub struct Forked {
        pub history: History,
        pub base: Point,
        pub lost: Point,
        pub new: Point,
    }

    /// The event that follows `parent` in the next entry. `name` makes its proposal and its digest unique.
    pub fn link(parent: Point, term: u64, name: u8) -> Link {
        let position = Position {
            term,
            index: parent.position.index + 1,
        };
        let id = ProposalId {
            uuid: Default::default(),
            attempt: name.into(),
        };
        Link {
            origin: Origin {
                position,
                id,
                time: Time::default(),
            },
            point: Point {
                digest: parent.digest.chain(&[name]),
                revision: parent.revision + 1,
                position,
            },
            parent: parent.digest,
        }
    }

    /// `point`, followed by a new leader's empty entry.
    pub fn elected(point: Point, term: u64) -> Point {
        let index = point.position.index + 1;
        let position = Position { term, index };
        Point { position, ..point }
    }

    pub fn forked() -> Forked {
        let base = link(Point::default(), 1, 1);
        let lost = link(elected(base.point, 2), 2, 2);
        let new = link(elected(base.point, 4), 4, 3);
        let mut history = History {
            may_fork: true,
            ..History::default()
        };
        for link in [base, lost, new] {
            history.insert(link);
        }
        Forked {
            history,
            base: base.point,
            lost: lost.point,
            new: new.point,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::example::*;
    use super::*;

    #[test]
    fn ancestry_follows_events_and_then_terms() {
        let Forked {
            history,
            base,
            lost,
            new,
        } = forked();
        for (whole, part, expected) in [
            (new, Point::default(), Some(true)),
            (new, base, Some(true)),
            (new, new, Some(true)),
            (base, new, Some(false)),
            (new, lost, Some(false)),
            (new, elected(base, 4), Some(true)),
            (base, elected(base, 4), Some(false)),
            (lost, elected(base, 4), Some(false)),
            (new, elected(base, 3), None),
        ] {
            assert_eq!(
                history.has_entries(whole, part),
                expected,
                "{whole}, {part}"
            );
        }
        assert!(history.have_diverged(new, lost));
        assert!(!history.have_diverged(base, lost));
    }
}
