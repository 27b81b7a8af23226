//! The servers' free space and sync latency, and the growth of history. The limits follow `examples/prometheus/alerts.yaml`.

use bytesize::ByteSize;
use protocol::HistorySize;

use super::metrics;
use super::survey::{Server, Survey};
use crate::cli::doctor::limits::Limits;
use crate::cli::doctor::report::{Check, Row};

const SYNCS: &str = "reckon_raft_log_sync_duration_seconds";
const WEEK_S: u64 = 7 * 86_400;
/// The growth of a younger history is mostly its installation.
const MIN_AGE_S: u64 = 3_600;

pub fn check(survey: &Survey, limits: &Limits) -> Vec<Row> {
    let mut rows = Vec::new();
    for server in &survey.servers {
        rows.extend(space(server).unwrap_or_else(|why| Some(Check::DiskSpace.skipped(why))));
        rows.push(latency(server, limits).unwrap_or_else(|why| Check::DiskLatency.skipped(why)));
    }
    let headroom = |server| free_and_reserve(server).map(|(free, kept)| free.saturating_sub(kept));
    let headroom = survey.servers.iter().flat_map(headroom).min();
    rows.push(match survey.best().and_then(|it| it.history.as_ref()) {
        Some(size) => growth(size, headroom),
        None => Check::History.skipped("the leader has not measured its history yet"),
    });
    rows
}

fn free_and_reserve(server: &Server) -> Result<(u64, u64), String> {
    let free = server.metric("reckon_disk_free_bytes")?;
    let reserve = server.metric("reckon_disk_reserve_bytes")?;
    Ok((free as u64, reserve as u64))
}

/// None below the reserve, where the server's own warning is the finding.
fn space(server: &Server) -> Result<Option<Row>, String> {
    let (free, reserve) = free_and_reserve(server)?;
    let message = format!(
        "{} has {} free, and refuses writes below {}",
        server.name(),
        ByteSize(free),
        ByteSize(reserve)
    );
    let remedy = "enlarge the disk, or keep less history with 'reckon retention set'";
    Ok((free >= reserve).then(|| {
        if free < reserve.saturating_mul(2) {
            Check::DiskSpace.note(message, remedy)
        } else {
            Check::DiskSpace.ok(message)
        }
    }))
}

fn latency(server: &Server, limits: &Limits) -> Result<Row, String> {
    let (name, page) = (server.name(), server.page()?);
    let [median, tail] = [0.5, 0.99].map(|quantile| {
        let bucket = metrics::quantile(page, SYNCS, quantile);
        bucket.map(|(lower, upper)| (lower * 1_000.0, upper * 1_000.0))
    });
    let (median, tail) = median
        .zip(tail)
        .ok_or(format!("{name} has measured no sync yet"))?;
    let text = |(lower, upper): (f64, f64)| {
        if upper.is_finite() {
            format!("{lower} to {upper} ms")
        } else {
            format!("over {lower} ms")
        }
    };
    let message = format!(
        "{name}'s syncs since its start take {} (median), {} (99th percentile)",
        text(median),
        text(tail)
    );
    // Each duration in a bucket is above its lower bound.
    Ok(limits.judge_syncs(message, median.0.next_up(), tail.0.next_up()))
}

/// `headroom`: the least that a server has free above its reserve.
fn growth(size: &HistorySize, headroom: Option<u64>) -> Row {
    let weekly = size.growth_bytes_per_day.saturating_mul(7);
    let left = size.max_bytes.map(|max| max.saturating_sub(size.bytes));
    let added = weekly.min(left.unwrap_or(u64::MAX));
    let bound = size.max_bytes.map(|max| format!(" of {}", ByteSize(max)));
    let summary = format!(
        "history takes {}{} and grows by {} a day",
        ByteSize(size.bytes),
        bound.unwrap_or_default(),
        ByteSize(size.growth_bytes_per_day)
    );
    if size
        .max_bytes
        .is_some_and(|max| size.bytes > max.saturating_add(max / 10))
    {
        return Check::History.finding(
            format!("the size bound is exceeded: {summary}"),
            "release the hold ('reckon hold list') or repair the archive that keeps it from being pruned",
        );
    }
    let is_retained_longer = size.reach_s.is_none_or(|reach_s| reach_s > size.age_s);
    let is_bound_short = size
        .max_bytes
        .zip(size.reach_s)
        .is_some_and(|(max, reach_s)| {
            let reached = reach_s as f64 * size.growth_bytes_per_day as f64 / 86_400.0;
            reach_s < WEEK_S && reached > 0.95 * max as f64
        });
    let problem = if is_retained_longer && headroom.is_some_and(|headroom| headroom < added) {
        "a server's disk fills within a week"
    } else if is_bound_short {
        "the size bound leaves under a week of history"
    } else {
        return Check::History.ok(summary);
    };
    let message = format!("{problem}: {summary}");
    let remedy = "'reckon usage' shows what grows; change the retention or the bound with 'reckon retention set', or enlarge the disks";
    if size.age_s < MIN_AGE_S {
        Check::History.note(message, remedy)
    } else {
        Check::History.finding(message, remedy)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::doctor::report::Outcome::{Finding, Note, Ok};

    #[test]
    fn growth_is_judged_against_the_bound_and_the_disk() {
        const DAY: u64 = 86_400;
        // History has 1,000 bytes. Its bound, daily growth, age and reach, and the headroom.
        for (max_bytes, growth_bytes_per_day, age_s, reach_s, headroom, expected) in [
            (Some(9_000), 100, DAY, Some(90 * DAY), 9_000, Ok),
            (Some(900), 100, DAY, Some(9 * DAY), 9_000, Finding),
            (Some(2_000), 1_000, DAY, Some(2 * DAY), 9_000, Finding),
            (Some(2_000), 1_000, 60, Some(2 * DAY), 9_000, Note),
            // A short retention is intended.
            (Some(9_000), 1_000, DAY, Some(DAY), 10, Ok),
            (None, 100, DAY, None, 699, Finding),
            (None, 100, DAY, None, 700, Ok),
            (Some(1_050), 100, DAY, Some(10 * DAY), 60, Ok),
        ] {
            let size = HistorySize {
                bytes: 1_000,
                max_bytes,
                growth_bytes_per_day,
                age_s,
                reach_s,
            };
            let found = growth(&size, Some(headroom)).result;
            assert_eq!(found, expected, "{size:?} {headroom}");
        }
    }
}
