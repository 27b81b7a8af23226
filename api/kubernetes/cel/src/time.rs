//! Parses and prints durations and timestamps as Go does. A duration is a number of nanoseconds.

use chrono::{DateTime, Datelike, NaiveDate, NaiveDateTime, NaiveTime, Utc};
use encoding::duration::{self, Units};
pub(super) use encoding::duration::{HOUR, SECOND};

/// `1h30m`, `-1.5s`: the argument of `duration()`.
pub(super) fn parse_duration(text: &str) -> Option<i64> {
    duration::signed(text, Units::Go).ok()
}

/// OpenAPI's format `duration` also allows `3d` and `2 weeks`.
pub(super) fn parse_schema_duration(text: &str) -> Option<i64> {
    duration::signed(text, Units::OpenApi).ok()
}

/// `90s`, `0.5s`
pub(super) fn format_duration(nanos: i64) -> String {
    format!("{}s", nanos as f64 / SECOND as f64)
}

/// RFC 3339: the argument of `timestamp()`.
pub(super) fn parse_timestamp(text: &str) -> Option<DateTime<Utc>> {
    in_range(DateTime::parse_from_rfc3339(text).ok()?.to_utc())
}

/// OpenAPI's formats `date-time` and `date`.
pub(super) fn parse_schema_timestamp(text: &str) -> Option<DateTime<Utc>> {
    parse_timestamp(text).or_else(|| {
        let local = text.parse::<NaiveDateTime>().ok();
        let local = local.or_else(|| Some(parse_date(text)?.and_time(NaiveTime::MIN)));
        in_range(local?.and_utc())
    })
}

pub(super) fn parse_date(text: &str) -> Option<NaiveDate> {
    let date = NaiveDate::parse_from_str(text, "%Y-%m-%d").ok();
    date.filter(|_| text.len() == "2006-01-02".len())
}

pub(super) fn format_timestamp(time: &DateTime<Utc>) -> String {
    let text = time.format("%Y-%m-%dT%H:%M:%S%.9f").to_string();
    format!("{}Z", text.trim_end_matches('0').trim_end_matches('.'))
}

/// CEL's timestamps are those of the years 1 to 9999.
pub(super) fn in_range(time: DateTime<Utc>) -> Option<DateTime<Utc>> {
    (1..=9999).contains(&time.year()).then_some(time)
}
