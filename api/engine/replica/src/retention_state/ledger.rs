//! The estimated bytes of retained history, by range of revisions.
//!
//! New revisions are measured as they arrive, and again at growing intervals, because packing soon shrinks them, and the expiry of
//! renewals and resources does so later.

use std::ops::Range;

/// Beyond this many spans, the smallest neighbours are merged.
const SPANS_MAX: usize = 128;
/// New revisions become at most this many spans, of at least this many revisions.
const NEW_SPANS_MAX: u64 = 32;
const NEW_SPAN_REVISIONS: u64 = 32;
/// The events that are read to measure an old span again.
const REFRESH_EVENTS: u64 = 64;
/// The most old spans that one update measures again.
const REFRESH_SPANS: usize = 2;
/// The updates between two measurements of a span grow by this factor, up to the maximum.
const INTERVAL_FACTOR: u64 = 4;
const INTERVAL_MAX: u64 = 128;
/// A pass over all spans reads about this many events or bytes at most, and at least so many events of each span.
const PASS_EVENTS: u64 = 16_384;
const PASS_BYTES: u64 = 128 << 20;
const PASS_SPAN_EVENTS_MIN: u64 = 8;

#[derive(Clone, Debug)]
struct Span {
    revisions: Range<u64>,
    bytes: f64,
    /// The update from which it is to be measured again, and the interval that ends there.
    due: u64,
    interval: u64,
}

impl Span {
    fn length(&self) -> f64 {
        (self.revisions.end - self.revisions.start) as f64
    }

    /// The events to read of it in a pass over so many spans.
    fn pass_events(&self, spans: usize) -> u64 {
        let revision_bytes = (self.bytes / self.length()) as u64;
        let events = PASS_EVENTS.min(PASS_BYTES / revision_bytes.max(1));
        (events / spans as u64).max(PASS_SPAN_EVENTS_MIN)
    }
}

/// Adjacent spans from the horizon on, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    spans: Vec<Span>,
    updates: u64,
}

impl Ledger {
    /// Covers `retained`, and returns the bytes of the revisions that are new. `measure` estimates a range from a number of events,
    /// which is about `budget` in all for the new revisions.
    pub fn update<E>(
        &mut self,
        retained: Range<u64>,
        budget: u64,
        mut measure: impl FnMut(Range<u64>, u64) -> Result<f64, E>,
    ) -> Result<f64, E> {
        self.spans
            .retain(|span| span.revisions.end > retained.start);
        if let Some(cut) = self.spans.first_mut()
            && cut.revisions.start < retained.start
        {
            let revisions = retained.start..cut.revisions.end;
            cut.bytes = measure(revisions.clone(), REFRESH_EVENTS)?;
            cut.revisions = revisions;
        }
        self.updates += 1;
        let now = self.updates;
        for _ in 0..REFRESH_SPANS {
            let due = self.spans.iter_mut().filter(|span| span.due <= now);
            // The largest can be the furthest off.
            if let Some(span) = due.max_by(|a, b| a.bytes.total_cmp(&b.bytes)) {
                span.bytes = measure(span.revisions.clone(), REFRESH_EVENTS)?;
                span.interval = INTERVAL_MAX.min(INTERVAL_FACTOR * span.interval);
                span.due = now + span.interval;
            }
        }
        let last = self.spans.last();
        let new = last.map_or(retained.start, |span| span.revisions.end)..retained.end;
        let parts =
            (new.end.saturating_sub(new.start) / NEW_SPAN_REVISIONS).clamp(1, NEW_SPANS_MAX);
        let mut added = 0.0;
        for revisions in split(new, parts) {
            let bytes = measure(revisions.clone(), budget.div_ceil(parts))?;
            added += bytes;
            self.spans.push(Span {
                revisions,
                bytes,
                due: now + 1,
                interval: 1,
            });
        }
        while self.spans.len() > SPANS_MAX {
            self.merge_smallest();
        }
        Ok(added)
    }

    /// Measures the spans that begin before a revision again, all at once. Spans are short where changes are large, so the sample
    /// finds those.
    pub fn remeasure<E>(
        &mut self,
        before: u64,
        mut measure: impl FnMut(Range<u64>, u64) -> Result<f64, E>,
    ) -> Result<(), E> {
        let spans = self.spans.len();
        for span in self
            .spans
            .iter_mut()
            .take_while(|span| span.revisions.start < before)
        {
            span.bytes = measure(span.revisions.clone(), span.pass_events(spans))?;
        }
        Ok(())
    }

    fn merge_smallest(&mut self) {
        let sum = |at: &usize| self.spans[*at - 1].bytes + self.spans[*at].bytes;
        let smallest = (1..self.spans.len()).min_by(|a, b| sum(a).total_cmp(&sum(b)));
        if let Some(at) = smallest {
            let later = self.spans.remove(at);
            let earlier = &mut self.spans[at - 1];
            earlier.revisions.end = later.revisions.end;
            earlier.bytes += later.bytes;
            earlier.due = earlier.due.min(later.due);
        }
    }

    /// The bytes from a revision on.
    pub fn bytes_from(&self, revision: u64) -> f64 {
        let share = |span: &Span| {
            let later = span.revisions.end.saturating_sub(revision) as f64;
            span.bytes * (later / span.length()).min(1.0)
        };
        self.spans.iter().map(share).sum()
    }

    /// The revision from which history takes `bytes`; `None` if all of it takes no more.
    pub fn start_of_newest(&self, bytes: f64) -> Option<u64> {
        let mut left = bytes;
        for span in self.spans.iter().rev() {
            if span.bytes > left {
                return Some(span.revisions.end - (span.length() * left / span.bytes) as u64);
            }
            left -= span.bytes;
        }
        None
    }
}

/// At most `parts` ranges of about equal length, none of them empty.
pub(crate) fn split(range: Range<u64>, parts: u64) -> impl Iterator<Item = Range<u64>> {
    let length = range.end.saturating_sub(range.start);
    let parts = parts.max(1).min(length);
    let at = move |part: u64| {
        range.start + (u128::from(length) * u128::from(part) / u128::from(parts)) as u64
    };
    (0..parts).map(move |part| at(part)..at(part + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Revisions below 1,000 take `old` bytes each, and later ones 100.
    fn update(ledger: &mut Ledger, retained: Range<u64>, old: f64) -> f64 {
        let size = |revision| if revision < 1_000 { old } else { 100.0 };
        let measure = |range: Range<u64>, _| Ok::<_, ()>(range.map(size).sum());
        ledger.update(retained, 64, measure).unwrap()
    }

    #[test]
    fn spans_follow_growth_pruning_and_packing() {
        let mut ledger = Ledger::default();
        assert_eq!(update(&mut ledger, 0..1_000, 10.0), 10_000.0);
        for end in 1_001..=1_400 {
            assert_eq!(update(&mut ledger, 0..end, 10.0), 100.0);
        }
        assert_eq!(ledger.spans.len(), SPANS_MAX);
        assert_eq!(ledger.bytes_from(0), 50_000.0);
        assert_eq!(ledger.bytes_from(1_300).round(), 10_000.0);
        assert_eq!(ledger.start_of_newest(50_000.0), None);
        assert_eq!(ledger.start_of_newest(20_050.0), Some(1_200));
        assert_eq!(ledger.start_of_newest(45_005.0), Some(500));

        assert_eq!(update(&mut ledger, 505..1_400, 10.0), 0.0);
        assert_eq!(ledger.bytes_from(0), 44_950.0);
        for _ in 0..2 * INTERVAL_MAX {
            update(&mut ledger, 505..1_400, 2.0);
        }
        assert_eq!(ledger.bytes_from(0), 40_990.0);
    }

    #[test]
    fn parts_cover_the_range() {
        for (range, parts, expected) in [
            (5..5, 3, "[]"),
            (5..7, 3, "[5..6, 6..7]"),
            (0..10, 3, "[0..3, 3..6, 6..10]"),
            (1..10, 0, "[1..10]"),
        ] {
            let found = Vec::from_iter(split(range, parts));
            assert_eq!(format!("{found:?}"), expected);
        }
    }
}
