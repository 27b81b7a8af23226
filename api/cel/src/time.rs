//! Parses and prints durations and timestamps as Go does. A duration is a number of nanoseconds.

use chrono::{DateTime, Datelike, NaiveDate, NaiveDateTime, NaiveTime, Utc};

pub(super) const SECOND: i64 = 1_000_000_000;
pub(super) const HOUR: i64 = 3600 * SECOND;
/// Further digits of a fraction are less than a nanosecond.
const MAX_FRACTION_DIGITS: usize = 18;

/// The short names of a unit, the prefix of its long names, and its length.
const UNITS: [(&[&str], &str, i64); 8] = [
    (&["ns"], "nano", 1),
    (&["us", "µs", "μs"], "micro", 1_000),
    (&["ms"], "milli", 1_000_000),
    (&["s"], "sec", SECOND),
    (&["m"], "min", 60 * SECOND),
    (&["h", "hr"], "hour", HOUR),
    (&["d"], "day", 24 * HOUR),
    (&["w", "wk"], "week", 7 * 24 * HOUR),
];

/// `1h30m`, `-1.5s`: the argument of `duration()`.
pub(super) fn parse_duration(text: &str) -> Option<i64> {
    sum_terms(text, |name| {
        let unit = UNITS[..6].iter().find(|unit| unit.0.contains(&name));
        unit.filter(|_| name != "hr").map(|unit| unit.2)
    })
}

/// OpenAPI's format `duration` also allows `3d` and `2 weeks`.
pub(super) fn parse_schema_duration(text: &str) -> Option<i64> {
    sum_terms(text, |name| {
        let name = name.trim().to_lowercase();
        let mut units = UNITS.iter();
        let unit = units.find(|unit| unit.0.contains(&name.as_str()) || name.starts_with(unit.1));
        unit.map(|unit| unit.2)
    })
}

fn sum_terms(text: &str, unit_of: fn(&str) -> Option<i64>) -> Option<i64> {
    let mut rest = text.strip_prefix(['-', '+']).unwrap_or(text);
    if rest == "0" {
        return Some(0);
    }
    let numeric = |c: char| c.is_ascii_digit() || c == '.';
    let digits = |digits: &str| match digits {
        "" => Some(0),
        digits => digits.parse::<u64>().ok().map(i128::from),
    };
    let mut total = 0i128;
    loop {
        let (number, after) = rest.split_at(rest.find(|c| !numeric(c))?);
        let unit;
        (unit, rest) = after.split_at(after.find(numeric).unwrap_or(after.len()));
        let unit = i128::from(unit_of(unit)?);
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        if (whole.is_empty() && fraction.is_empty()) || fraction.contains('.') {
            return None;
        }
        let fraction = &fraction[..fraction.len().min(MAX_FRACTION_DIGITS)];
        let part = digits(fraction)? * unit / 10i128.pow(fraction.len() as u32);
        total = total.checked_add(digits(whole)? * unit + part)?;
        if rest.is_empty() {
            return i64::try_from(if text.starts_with('-') { -total } else { total }).ok();
        }
    }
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
