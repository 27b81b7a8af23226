//! A latency histogram that is independent of any metrics library.
//!
//! Recording costs two atomic additions, because it happens in disk writes and under locks. The values are for monitoring only: no decision
//! may depend on them.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use tokio::time::Instant;

/// The buckets' upper bounds, from the sync of a fast disk (0.1 ms) to that of a failing one (seconds).
const BOUNDS_US: [u64; 16] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 2_500_000, 5_000_000, 10_000_000,
];

/// A thread-safe histogram of durations.
#[derive(Debug, Default)]
pub struct DurationHistogram {
    /// The last bucket counts the durations above every bound.
    counts: [AtomicU64; BOUNDS_US.len() + 1],
    sum_us: AtomicU64,
}

/// A histogram's values at one point in time.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct HistogramSnapshot {
    /// Each bucket's upper bound in seconds (infinity for the last) and its count, which is not cumulative.
    pub buckets: Vec<(f64, u64)>,
    pub sum_s: f64,
    pub count: u64,
}

impl DurationHistogram {
    /// Records the time elapsed since `started`.
    pub fn record_since(&self, started: Instant) {
        let us = u64::try_from(started.elapsed().as_micros()).unwrap_or(u64::MAX);
        self.counts[BOUNDS_US.partition_point(|bound| *bound < us)].fetch_add(1, Relaxed);
        self.sum_us.fetch_add(us, Relaxed);
    }

    pub fn snapshot(&self) -> HistogramSnapshot {
        let bounds = BOUNDS_US.iter().map(|us| *us as f64 / 1e6);
        let counts = self.counts.iter().map(|count| count.load(Relaxed));
        let buckets: Vec<_> = bounds.chain([f64::INFINITY]).zip(counts).collect();
        HistogramSnapshot {
            count: buckets.iter().map(|(_, count)| count).sum(),
            sum_s: self.sum_us.load(Relaxed) as f64 / 1e6,
            buckets,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[tokio::test(start_paused = true)]
    async fn duration_is_counted_in_the_lowest_matching_bucket() {
        let durations = DurationHistogram::default();
        for us in [0, 100, 101, 5_000_000, 60_000_000] {
            let started = Instant::now();
            tokio::time::advance(Duration::from_micros(us)).await;
            durations.record_since(started);
        }
        let snapshot = durations.snapshot();
        let filled: Vec<_> = snapshot.buckets.iter().filter(|(_, n)| *n > 0).collect();
        assert_eq!(
            filled,
            [&(0.0001, 2), &(0.000_25, 1), &(5.0, 1), &(f64::INFINITY, 1)]
        );
        assert_eq!((snapshot.count, snapshot.sum_s), (5, 65.000_201));
    }
}
