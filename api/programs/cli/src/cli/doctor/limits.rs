//! The thresholds that the checks of a host and of a cluster share.

use client::input::duration;

use super::report::{Check, Row};

/// A certificate that expires sooner is reported, as in `reckon status`.
pub const CERTIFICATE_WARNING_S: i64 = 30 * 86_400;
/// A disk that is slower limits the rate of writes noticeably.
const SYNC_NOTE_MS: f64 = 25.0;

#[derive(clap::Args)]
#[group(skip)]
pub struct Limits {
    /// The largest acceptable difference between two clocks
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = duration::seconds)]
    pub max_clock_offset: u64,
    /// The largest acceptable median duration of a synced write to a server's disk
    #[arg(long, value_name = "DURATION", default_value = "250ms", value_parser = duration::millis)]
    pub max_sync_latency: u64,
}

impl Limits {
    /// The slowest syncs are only a note, because one burst of other work on the disk causes them.
    pub fn judge_syncs(&self, message: String, median_ms: f64, slowest_ms: f64) -> Row {
        let limit = self.max_sync_latency as f64;
        let remedy = "every write waits for a sync; put the data directory on an SSD that no other busy program uses";
        if median_ms > limit {
            Check::DiskLatency.finding(format!("{message}; the limit is {limit} ms"), remedy)
        } else if median_ms > SYNC_NOTE_MS || slowest_ms > limit {
            Check::DiskLatency.note(message, remedy)
        } else {
            Check::DiskLatency.ok(message)
        }
    }
}

/// `12 s ahead of` or `12 s behind`.
pub fn offset_text(offset_s: f64) -> String {
    let direction = if offset_s > 0.0 { "ahead of" } else { "behind" };
    format!("{:.0} s {direction}", offset_s.abs())
}

#[cfg(test)]
mod tests {
    use super::super::report::Outcome;
    use super::*;

    #[test]
    fn only_a_slow_median_is_a_finding() {
        let limits = Limits {
            max_clock_offset: 5,
            max_sync_latency: 250,
        };
        for (median, slowest, expected) in [
            (1.0, 200.0, Outcome::Ok),
            (1.0, 3_000.0, Outcome::Note),
            (250.0, 250.0, Outcome::Note),
            (251.0, 251.0, Outcome::Finding),
        ] {
            let row = limits.judge_syncs(String::new(), median, slowest);
            assert_eq!(row.result, expected, "{median} {slowest}");
        }
    }
}
