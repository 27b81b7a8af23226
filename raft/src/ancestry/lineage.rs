//! A log's list of leaderships, and the comparison of two servers by their lists.
//!
//! A term with an id has one leader in all histories. So two logs that have an entry of that term agree on everything before it.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::term::has_id;
use crate::types::Position;

/// The last entry of each term in a log, oldest first, also of purged terms. The oldest may be missing. A stored and a wire format.
///
/// Every Raft message needs the lineage of the committed entries, so a clone and a prefix share the earlier terms.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(from = "Vec<Position>", into = "Vec<Position>")]
pub(crate) struct Lineage {
    /// Its first `count` entries are those before `last`.
    shared: Arc<Vec<Position>>,
    count: usize,
    last: Option<Position>,
}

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
        Self {
            last,
            ..Self::default()
        }
    }

    pub(crate) fn last(&self) -> Option<Position> {
        self.last
    }

    pub(crate) fn terms(&self) -> usize {
        self.count + usize::from(self.last.is_some())
    }

    pub(crate) fn starts_before(&self, other: &Self) -> bool {
        let first_terms = self.get(0).zip(other.get(0));
        first_terms.is_some_and(|(own, other)| own.term < other.term)
    }

    /// Whether its last term has an id. Otherwise none has, and equal positions prove nothing.
    pub(crate) fn has_ids(&self) -> bool {
        self.last.is_some_and(|last| has_id(last.term))
    }

    /// Records an appended entry.
    pub(crate) fn push(&mut self, position: Position) {
        let before = self.last.replace(position);
        if let Some(end) = before.filter(|it| it.term != position.term) {
            let earlier = Arc::make_mut(&mut self.shared);
            earlier.truncate(self.count);
            earlier.push(end);
            self.count += 1;
        }
    }

    /// None if the entry is older than the oldest known term.
    pub(crate) fn contains(&self, entry: Position) -> Option<bool> {
        if let Some(end) = self.end_of(entry.term) {
            return Some(entry.index <= end.index);
        }
        let is_older = |first: Position| entry.term < first.term && entry.index < first.index;
        (!self.get(0).is_some_and(is_older)).then_some(false)
    }

    /// Whether every log that has `later` also has `entry`. None if this lineage does not tell.
    pub(crate) fn precedes(&self, entry: Position, later: Position) -> Option<bool> {
        if entry.term >= later.term {
            return Some(entry.term == later.term && entry.index <= later.index);
        }
        self.end_of(later.term)?;
        self.contains(entry)
    }

    /// The lineage of a log that ends at `last`. None if this one lacks that term.
    pub(crate) fn up_to(&self, last: Position) -> Option<Self> {
        self.end_of(last.term)?;
        Some(Self {
            shared: self.shared.clone(),
            count: self.count_before(last.term),
            last: Some(last),
        })
    }

    /// The last entry that both have. None if they remember no common term.
    pub(crate) fn fork(&self, other: &Self) -> Option<Position> {
        let mut ends = self.ends().rev();
        ends.find_map(|own| Some(other.end_of(own.term)?.min(own)))
    }

    /// The index of the first entry of a later term. None if there is none, or the term before it is forgotten.
    pub(crate) fn first_index_after(&self, term: u64) -> Option<u64> {
        let later = self.count_before(term.checked_add(1)?);
        self.get(later)?;
        Some(self.get(later.checked_sub(1)?)?.index + 1)
    }

    /// The part from `term` on, with `count` terms before it. It has the last term in any case.
    pub(crate) fn since(&self, term: u64, count: usize) -> Self {
        let skipped = self
            .count_before(term)
            .min(self.count)
            .saturating_sub(count);
        if skipped == 0 {
            return self.clone();
        }
        Self::from(Vec::from_iter(self.ends().skip(skipped)))
    }

    /// Adds the terms before its first one, if `other` has that term. The term's id proves that they are the same.
    pub(crate) fn extend_back(&mut self, other: &Self) {
        let Some(first) = self.get(0).filter(|it| has_id(it.term)) else {
            return;
        };
        let older = other.count_before(first.term);
        if older > 0 && other.end_of(first.term).is_some() {
            *self = Self::from(Vec::from_iter(other.ends().take(older).chain(self.ends())));
        }
    }

    fn earlier(&self) -> &[Position] {
        &self.shared[..self.count]
    }

    fn ends(&self) -> impl DoubleEndedIterator<Item = Position> {
        self.earlier().iter().copied().chain(self.last)
    }

    fn get(&self, number: usize) -> Option<Position> {
        let earlier = self.earlier().get(number).copied();
        earlier.or(self.last.filter(|_| number == self.count))
    }

    /// The number of its terms that are lower than `term`.
    fn count_before(&self, term: u64) -> usize {
        let is_lower = |end: &Position| end.term < term;
        self.earlier().partition_point(is_lower) + self.last.into_iter().filter(is_lower).count()
    }

    fn end_of(&self, term: u64) -> Option<Position> {
        self.get(self.count_before(term))
            .filter(|end| end.term == term)
    }
}

impl From<Vec<Position>> for Lineage {
    fn from(mut ends: Vec<Position>) -> Self {
        let last = ends.pop();
        Self {
            count: ends.len(),
            shared: Arc::new(ends),
            last,
        }
    }
}

impl From<Lineage> for Vec<Position> {
    fn from(lineage: Lineage) -> Self {
        lineage.ends().collect()
    }
}

impl PartialEq for Lineage {
    fn eq(&self, other: &Self) -> bool {
        self.last == other.last && self.earlier() == other.earlier()
    }
}

impl Eq for Lineage {}

impl std::fmt::Debug for Lineage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.ends()).finish()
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
        Self::from(Vec::from_iter(text.split_whitespace().map(position)))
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
    fn a_part_begins_some_terms_before_a_given_one() {
        for (term, count, expected) in [
            (3, 0, "3.7 5.9"),
            (3, 1, "2.5 3.7 5.9"),
            (3, 9, "1.2 2.5 3.7 5.9"),
            (4, 1, "3.7 5.9"),
            (0, 0, "1.2 2.5 3.7 5.9"),
            (u64::MAX, 0, "5.9"),
            (u64::MAX, 1, "3.7 5.9"),
        ] {
            let part = Lineage::parse("1.2 2.5 3.7 5.9").since(term, count);
            assert_eq!(part, Lineage::parse(expected), "{term} {count}");
        }
    }

    #[test]
    fn a_prefix_grows_apart_from_its_source() {
        let whole = Lineage::parse("1.2 2.5 3.7");
        let mut prefix = whole.up_to(position("2.4")).unwrap();
        prefix.push(position("4.5"));
        prefix.push(position("4.6"));

        assert_eq!(prefix, Lineage::parse("1.2 2.4 4.6"));
        assert_eq!(whole, Lineage::parse("1.2 2.5 3.7"));
    }

    #[test]
    fn the_encoding_is_that_of_a_list() {
        let ends = ["1.2", "2.5", "3.7"].map(position).to_vec();
        let encoded = crate::codec::encode(&ends);
        let lineage: Lineage = crate::codec::decode(&encoded).unwrap();

        assert_eq!(lineage, Lineage::parse("1.2 2.5 3.7"));
        assert_eq!(crate::codec::encode(&lineage), encoded);
    }

    #[test]
    fn only_a_common_term_with_an_id_gives_the_earlier_terms() {
        let with_ids = |text| {
            let ends = Lineage::parse(text).ends().collect::<Vec<_>>();
            let ends = ends.into_iter().map(|end| Position {
                term: end.term << 32 | 7,
                ..end
            });
            Lineage::from(Vec::from_iter(ends))
        };
        for (own, other, expected) in [
            ("3.7 5.9", "1.2 2.5 3.6", "1.2 2.5 3.7 5.9"),
            ("3.7 5.9", "1.2 2.5 4.6", "3.7 5.9"),
            ("2.5 3.7", "3.7", "2.5 3.7"),
            ("", "1.2", ""),
        ] {
            let mut lineage = with_ids(own);
            lineage.extend_back(&with_ids(other));
            assert_eq!(lineage, with_ids(expected), "{own}, {other}");
        }

        let mut without_ids = Lineage::parse("3.7");
        without_ids.extend_back(&Lineage::parse("1.2 3.6"));
        assert_eq!(without_ids, Lineage::parse("3.7"));
    }
}
