//! A log's list of leaderships, and the comparison of two servers by their lists.
//!
//! A term with an id has one leader in all histories. So two logs that have an entry of that term agree on everything before it.

use serde::{Deserialize, Serialize};

use crate::term::has_id;
use crate::types::Position;

/// The last entry of each term in a log, oldest first, also of purged terms. The oldest may be forgotten. A stored and a wire format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Lineage(Vec<Position>);

/// How one server's committed entries relate to another's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ancestry {
    Same,
    /// The other has all its entries, and more.
    Ancestor,
    Descendant,
    /// Each has committed an entry that the other can never have.
    Diverged,
    /// It ends before the oldest term that the other remembers.
    TooOld,
    /// The other ends before the oldest term that it remembers.
    TooNew,
}

/// Compares two lineages that end at committed entries.
pub(crate) fn compare(own: &Lineage, other: &Lineage) -> Ancestry {
    let is_in = |inner: &Lineage, outer: &Lineage| match inner.last() {
        Some(last) => outer.contains(last),
        None => Some(true),
    };
    match (is_in(own, other), is_in(other, own)) {
        (Some(true), Some(true)) => Ancestry::Same,
        (Some(true), _) => Ancestry::Ancestor,
        (_, Some(true)) => Ancestry::Descendant,
        (Some(false), Some(false)) => Ancestry::Diverged,
        (None, _) => Ancestry::TooOld,
        (_, None) => Ancestry::TooNew,
    }
}

impl Lineage {
    /// Of a log of which only the last entry is known.
    pub(crate) fn ending_at(last: Option<Position>) -> Self {
        Self(Vec::from_iter(last))
    }

    pub(crate) fn last(&self) -> Option<Position> {
        self.0.last().copied()
    }

    /// Whether its last term has an id. Otherwise none has, and equal positions prove nothing.
    pub(crate) fn has_ids(&self) -> bool {
        self.last().is_some_and(|last| has_id(last.term))
    }

    /// Records an appended entry.
    pub(crate) fn push(&mut self, position: Position) {
        match self.0.last_mut() {
            Some(last) if last.term == position.term => *last = position,
            _ => self.0.push(position),
        }
    }

    /// None if the entry is older than the oldest known term.
    pub(crate) fn contains(&self, entry: Position) -> Option<bool> {
        if let Some(at) = self.find(entry.term) {
            return Some(entry.index <= self.0[at].index);
        }
        let is_older = |first: &Position| entry.term < first.term && entry.index < first.index;
        (!self.0.first().is_some_and(is_older)).then_some(false)
    }

    /// Whether every log that has `later` also has `entry`. None if this lineage does not tell.
    pub(crate) fn precedes(&self, entry: Position, later: Position) -> Option<bool> {
        if entry.term >= later.term {
            return Some(entry.term == later.term && entry.index <= later.index);
        }
        self.find(later.term)?;
        self.contains(entry)
    }

    /// The lineage of a log that ends at `last`. None if this one lacks that term.
    pub(crate) fn up_to(&self, last: Position) -> Option<Self> {
        let mut ends = self.0[..self.find(last.term)?].to_vec();
        ends.push(last);
        Some(Self(ends))
    }

    /// The last entry that both have. None if they remember no common term.
    pub(crate) fn fork(&self, other: &Self) -> Option<Position> {
        let mut ends = self.0.iter().rev();
        ends.find_map(|own| Some(other.0[other.find(own.term)?].min(*own)))
    }

    /// The index of the first entry of a later term. None if there is none, or the term before it is forgotten.
    pub(crate) fn first_index_after(&self, term: u64) -> Option<u64> {
        let later = self.0.partition_point(|end| end.term <= term);
        let before = self.0.get(later.checked_sub(1)?)?;
        (later < self.0.len()).then_some(before.index + 1)
    }

    /// Remembers only `count` terms before that of `purged`.
    pub(crate) fn forget_before(&mut self, purged: Position, count: usize) {
        let older = self.0.partition_point(|end| end.term < purged.term);
        self.0.drain(..older.saturating_sub(count));
    }

    fn find(&self, term: u64) -> Option<usize> {
        self.0.binary_search_by_key(&term, |end| end.term).ok()
    }
}

#[cfg(test)]
impl Lineage {
    /// Reads `1.5 2.9`: term 1 ends at index 5, and term 2 at index 9.
    pub(super) fn parse(text: &str) -> Self {
        let position = |word: &str| {
            let (term, index) = word.split_once('.').unwrap();
            Position {
                term: term.parse().unwrap(),
                index: index.parse().unwrap(),
            }
        };
        Self(text.split_whitespace().map(position).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn position(text: &str) -> Position {
        Lineage::parse(text).last().unwrap()
    }

    #[test]
    fn servers_are_compared_by_their_terms() {
        use Ancestry::*;
        // One server, the other, the result, the opposite result, and the last common entry.
        let rows = [
            ("", "", Same, Same, ""),
            ("", "7.90 8.99", Ancestor, Descendant, ""),
            ("1.5 2.9", "1.5 2.9", Same, Same, "2.9"),
            ("1.5 2.7", "1.5 2.9", Ancestor, Descendant, "2.7"),
            ("1.3", "1.5 2.9", Ancestor, Descendant, "1.3"),
            // A rollback to 1.5, after which the lost history had stayed in term 1, or had a lower or a higher term.
            ("1.40", "1.5 3.15", Diverged, Diverged, "1.5"),
            ("1.5 2.40", "1.5 3.15", Diverged, Diverged, "1.5"),
            ("1.30 9.70", "1.5 3.15", Diverged, Diverged, "1.5"),
            ("1.6", "1.5 3.900", Diverged, Diverged, "1.5"),
            // The other has forgotten the terms before 7.
            ("1.5 7.80", "7.90 8.99", Ancestor, Descendant, "7.80"),
            ("1.5 2.9", "7.90 8.99", TooOld, TooNew, ""),
            ("1.5 2.95", "7.90 8.99", Diverged, Diverged, ""),
            ("1.5 9.20", "7.90 8.99", Diverged, Diverged, ""),
        ];
        for (one, other, result, opposite, fork) in rows {
            let one = Lineage::parse(one);
            let other = Lineage::parse(other);
            assert_eq!(compare(&one, &other), result, "{one:?} {other:?}");
            assert_eq!(compare(&other, &one), opposite, "{one:?} {other:?}");
            assert_eq!(one.fork(&other), Lineage::parse(fork).last());
        }
    }

    #[test]
    fn a_known_term_proves_what_precedes_it() {
        let lineage = Lineage::parse("3.5 5.9");
        for (entry, later, expected) in [
            ("3.5", "5.6", Some(true)),
            ("3.5", "5.700", Some(true)),
            ("3.6", "5.9", Some(false)),
            ("4.6", "5.9", Some(false)),
            ("5.7", "3.5", Some(false)),
            ("8.20", "8.20", Some(true)),
            ("8.21", "8.20", Some(false)),
            ("3.5", "8.20", None),
            ("1.2", "5.9", None),
        ] {
            let found = lineage.precedes(position(entry), position(later));
            assert_eq!(found, expected, "{entry} before {later}");
        }
    }

    #[test]
    fn only_purged_terms_are_forgotten() {
        for (purged, count, expected) in [
            ("3.6", 0, "3.7 4.9"),
            ("3.6", 1, "2.5 3.7 4.9"),
            ("3.6", 9, "1.2 2.5 3.7 4.9"),
        ] {
            let mut lineage = Lineage::parse("1.2 2.5 3.7 4.9");
            lineage.forget_before(position(purged), count);
            assert_eq!(lineage, Lineage::parse(expected));
        }
    }
}
