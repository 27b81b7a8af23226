//! Sets of completion indexes, written like `1,3-5,7`. Every operation costs the number of intervals, not of indexes.

use std::fmt;

/// Inclusive intervals that neither overlap nor touch, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IndexSet(Vec<(i64, i64)>);

impl IndexSet {
    /// Leaves out the indexes from `completions` on, which an elastic Job has dropped, and malformed parts.
    pub fn parse(list: Option<&str>, completions: i64) -> Self {
        let intervals = list.unwrap_or_default().split(',').filter_map(|part| {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let (first, last): (i64, i64) = (first.parse().ok()?, last.parse().ok()?);
            Some((first, last.min(completions - 1))).filter(|(first, last)| first <= last)
        });
        Self::merged(intervals.collect())
    }

    fn merged(mut intervals: Vec<(i64, i64)>) -> Self {
        intervals.sort_unstable();
        intervals.dedup_by(|next, kept| {
            let touches = next.0 <= kept.1 + 1;
            if touches {
                kept.1 = kept.1.max(next.1);
            }
            touches
        });
        Self(intervals)
    }

    pub fn with(&self, indexes: impl Iterator<Item = i64>) -> Self {
        let added = indexes.map(|index| (index, index));
        Self::merged(self.0.iter().copied().chain(added).collect())
    }

    pub fn union(&self, other: &Self) -> Self {
        Self::merged([&self.0[..], &other.0[..]].concat())
    }

    pub fn count(&self) -> i64 {
        self.0.iter().map(|(first, last)| last - first + 1).sum()
    }

    /// How many indexes are in both sets.
    pub fn count_shared(&self, other: &Self) -> i64 {
        self.count() + other.count() - self.union(other).count()
    }

    pub fn contains(&self, index: i64) -> bool {
        let at = self.0.partition_point(|(_, last)| *last < index);
        self.0.get(at).is_some_and(|(first, _)| *first <= index)
    }

    /// The indexes below `completions` that are not in the set, lazily and in order.
    pub fn missing(&self, completions: i64) -> impl Iterator<Item = i64> {
        let starts = std::iter::once(0).chain(self.0.iter().map(|(_, last)| last + 1));
        let ends = self.0.iter().map(|(first, _)| *first).chain([completions]);
        starts.zip(ends).flat_map(|(start, end)| start..end)
    }
}

impl fmt::Display for IndexSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, (first, last)) in self.0.iter().enumerate() {
            let comma = if number == 0 { "" } else { "," };
            match last - first {
                0 => write!(f, "{comma}{first}")?,
                1 => write!(f, "{comma}{first},{last}")?,
                _ => write!(f, "{comma}{first}-{last}")?,
            }
        }
        Ok(())
    }
}
