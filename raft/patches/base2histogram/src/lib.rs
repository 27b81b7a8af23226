//! Replaces the crate of this name (`[patch.crates-io]`), in which openraft counts its batch sizes.
//!
//! The original builds 26 MiB of lookup tables for every possible precision, of which openraft reads 2 KiB. Here a bucket is a power of two
//! and needs no table. Only the API that openraft uses is present; Reckon's own metrics do not come from here.

use std::fmt;
use std::marker::PhantomData;

/// One for 0, and one for each number of bits.
const BUCKETS: usize = 65;

/// How often values were counted, by their number of bits. `T` labels what the original can divide a histogram into.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Histogram<T = ()> {
    counts: [u64; BUCKETS],
    slot: PhantomData<T>,
}

impl<T> Default for Histogram<T> {
    fn default() -> Self {
        Self {
            counts: [0; BUCKETS],
            slot: PhantomData,
        }
    }
}

impl<T> Histogram<T> {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn record(&mut self, value: u64) {
        self.record_n(value, 1);
    }

    pub fn record_n(&mut self, value: u64, count: u64) {
        let count_of = &mut self.counts[(u64::BITS - value.leading_zeros()) as usize];
        *count_of = count_of.saturating_add(count);
    }

    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats {
            samples: self.samples(),
            p0_1: self.quantile(1),
            p1: self.quantile(10),
            p5: self.quantile(50),
            p10: self.quantile(100),
            p50: self.quantile(500),
            p90: self.quantile(900),
            p99: self.quantile(990),
            p99_9: self.quantile(999),
        }
    }

    fn samples(&self) -> u64 {
        self.counts
            .iter()
            .fold(0, |sum, count| sum.saturating_add(*count))
    }

    /// The least value of the bucket in which so many of a thousand samples are reached; 0 where there is none.
    fn quantile(&self, per_mille: u64) -> u64 {
        let wanted = (u128::from(self.samples()) * u128::from(per_mille)).div_ceil(1_000);
        let mut seen = 0_u128;
        let bucket = self.counts.iter().position(|count| {
            seen += u128::from(*count);
            seen >= wanted
        });
        match bucket {
            Some(bits @ 1..) if wanted > 0 => 1 << (bits - 1),
            Some(_) | None => 0,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PercentileStats {
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            samples, p50, p99, ..
        } = self;
        write!(f, "{samples} samples, p50 {p50}, p99 {p99}")
    }
}

/// Histograms below one another, each a line.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AsciiChart {
    rows: Vec<(String, PercentileStats)>,
}

impl AsciiChart {
    pub fn new() -> Self {
        Self::default()
    }

    #[must_use]
    pub fn add<T>(mut self, name: impl Into<String>, histogram: Histogram<T>) -> Self {
        self.rows.push((name.into(), histogram.percentile_stats()));
        self
    }
}

impl fmt::Display for AsciiChart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.rows
            .iter()
            .try_for_each(|(name, stats)| writeln!(f, "{name}: {stats}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_counted_by_powers_of_two() {
        let mut histogram: Histogram = Histogram::new();
        let nothing = histogram.percentile_stats();
        assert_eq!((nothing.samples, nothing.p0_1, nothing.p99_9), (0, 0, 0));
        histogram.record_n(0, 500);
        histogram.record_n(5, 399);
        histogram.record_n(1_023, 100);
        histogram.record(u64::MAX);
        let stats = histogram.percentile_stats();
        assert_eq!((stats.samples, stats.p1, stats.p50), (1_000, 0, 0));
        assert_eq!((stats.p90, stats.p99, stats.p99_9), (512, 512, 512));
        histogram.record_n(u64::MAX, 9);
        assert_eq!(histogram.percentile_stats().p99_9, 1 << 63);
        let chart = AsciiChart::new().add("sizes", histogram);
        assert_eq!(chart.to_string(), "sizes: 1009 samples, p50 4, p99 512\n");
    }
}
