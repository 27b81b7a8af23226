//! The grammar of moments. It is pure: the current time and the local zone are an argument.

use chrono::{
    DateTime, Datelike, FixedOffset, LocalResult, Months, NaiveDate, NaiveDateTime, NaiveTime,
    TimeDelta, TimeZone,
};

use encoding::duration::{self, Units};

/// The words that `10 minutes ago` may use, and the duration unit of each.
const UNIT_WORDS: [(&str, &str); 7] = [
    ("second", "s"),
    ("sec", "s"),
    ("minute", "m"),
    ("min", "m"),
    ("hour", "h"),
    ("day", "d"),
    ("week", "w"),
];

/// A moment as it was written.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Parsed {
    /// A revision, or possibly Unix seconds.
    Number(u64),
    /// The word `now`.
    Now,
    /// Servers take the text as it is.
    Rfc3339,
    /// A time that does not depend on the local zone.
    Instant(DateTime<FixedOffset>),
    /// A time without an offset, taken in the local zone.
    Local(DateTime<FixedOffset>),
}

/// The error is a message for the user.
pub fn parse<Zone: TimeZone>(text: &str, now: &DateTime<Zone>) -> Result<Parsed, String> {
    let text = text.trim();
    if let Ok(number) = text.trim_prefix("revision ").parse() {
        return Ok(Parsed::Number(number));
    }
    // A record that happened at some time in a period has taken effect by its end.
    if let Some((first, last)) = text.split_once("..").or(text.split_once(" to "))
        && let (Some(_), Some(last)) = (printed_time(first), printed_time(last))
    {
        return Ok(Parsed::Instant(last));
    }
    if DateTime::parse_from_rfc3339(text).is_ok() {
        return Ok(Parsed::Rfc3339);
    }
    let lower = text.to_ascii_lowercase();
    if lower == "now" {
        return Ok(Parsed::Now);
    }
    let invalid = || {
        format!(
            "'{text}' is not a revision or a time: use a value such as 1207, 10m, '2h ago', yesterday, '2026-11-21 08:00' or \
             2026-11-21T08:00:00Z"
        )
    };
    let instant = unix(&lower)
        .or_else(|| now.fixed_offset().checked_sub_signed(ago(&lower)?))
        .or_else(|| now.fixed_offset().checked_sub_months(months_ago(&lower)?))
        // `kubectl describe` prints this form.
        .or_else(|| DateTime::parse_from_rfc2822(text).ok());
    if let Some(time) = instant {
        // RFC 3339 has four digits for the year.
        let time = Some(time).filter(|time| (0..=9999).contains(&time.year()));
        return time.map(Parsed::Instant).ok_or_else(invalid);
    }
    if let Some((rest, offset)) = split_offset(&lower) {
        let today = now.with_timezone(&offset).date_naive();
        let time =
            wall_clock(rest, today).and_then(|time| time.and_local_timezone(offset).single());
        return time.map(Parsed::Instant).ok_or_else(invalid);
    }
    let time = wall_clock(&lower, now.date_naive()).ok_or_else(invalid)?;
    match now.timezone().from_local_datetime(&time) {
        LocalResult::Single(time) => Ok(Parsed::Local(time.fixed_offset())),
        LocalResult::Ambiguous(one, other) => Err(format!(
            "'{text}' occurs twice in the local time zone, because the clocks changed: use {} or {}",
            one.fixed_offset().to_rfc3339(),
            other.fixed_offset().to_rfc3339()
        )),
        LocalResult::None => Err(format!(
            "'{text}' does not exist in the local time zone, because the clocks changed: add a UTC offset"
        )),
    }
}

/// One end of a period, as the commands or the console print it.
fn printed_time(text: &str) -> Option<DateTime<FixedOffset>> {
    let in_utc =
        || NaiveDateTime::parse_from_str(text.trim_end_matches(" UTC"), "%Y-%m-%d %H:%M:%S%.f");
    let exact = DateTime::parse_from_rfc3339(text).ok();
    exact.or_else(|| Some(in_utc().ok()?.and_utc().fixed_offset()))
}

/// `3mo`, `3 months` or `1 year ago`, by the calendar.
fn months_ago(text: &str) -> Option<Months> {
    let text = text.trim_suffix(" ago");
    let (count, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
    let count: u32 = count.parse().ok()?;
    match unit.trim_start() {
        "mo" | "month" | "months" => Some(Months::new(count)),
        "year" | "years" => count.checked_mul(12).map(Months::new),
        _ => None,
    }
}

/// How a spelling with two likely meanings was read.
pub fn ambiguity(text: &str) -> Option<&'static str> {
    let count = text.trim().trim_end_matches(" ago").strip_suffix('M')?;
    let is_count = count.trim_start_matches('-').parse::<u64>().is_ok();
    is_count.then_some("M means minutes; write months as in 3mo")
}

/// `@1798283540` or `@1798283540.25`, as `date -d` takes them.
fn unix(text: &str) -> Option<DateTime<FixedOffset>> {
    let time = NaiveDateTime::parse_from_str(text.strip_prefix('@')?, "%s%.f").ok()?;
    Some(time.and_utc().fixed_offset())
}

/// `10m`, `-10m`, `10m ago` or `10 minutes ago`.
fn ago(text: &str) -> Option<TimeDelta> {
    let text = text
        .strip_suffix(" ago")
        .or(text.strip_prefix('-'))
        .unwrap_or(text);
    let words = text.split_whitespace().map(|word| {
        let singular = word.trim_suffix('s');
        let unit = UNIT_WORDS.iter().find(|(name, _)| *name == singular);
        unit.map_or(word, |(_, unit)| unit)
    });
    let words: Vec<&str> = words.collect();
    // `1 30m` must not become `130m`.
    let joins_numbers = |[first, second]: &[&str; 2]| {
        !first.ends_with(char::is_alphabetic) && !second.starts_with(char::is_alphabetic)
    };
    if words.array_windows().any(joins_numbers) {
        return None;
    }
    let nanos = duration::unsigned(&words.concat(), Units::Calendar).ok()?;
    TimeDelta::try_milliseconds(i64::try_from(nanos / 1_000_000).ok()?)
}

/// Splits off a trailing `z`, `utc`, `+01`, `+0100` or `+01:00`. Go prints both an offset and a name: `+0000 UTC`.
fn split_offset(text: &str) -> Option<(&str, FixedOffset)> {
    let before_name = text.strip_suffix(" utc").or(text.strip_suffix('z'));
    let text = before_name.unwrap_or(text);
    let numeric = || {
        let (rest, offset) = text.split_at(text.rfind(['+', '-'])?);
        // The hyphens of a date are not signs.
        if offset.starts_with('-') && !rest.contains(':') && !rest.ends_with(' ') {
            return None;
        }
        let offset = match offset.len() {
            3 => format!("{offset}00"),
            5 if !offset.contains(':') => offset.to_owned(),
            6 if offset.contains(':') => offset.to_owned(),
            _ => return None,
        };
        Some((rest.trim_end(), offset.parse().ok()?))
    };
    numeric().or_else(|| Some((before_name?, FixedOffset::east_opt(0)?)))
}

/// A day, a clock time, or both. A day alone is its midnight, and a clock time alone is today's. A weekday is the latest one.
fn wall_clock(text: &str, today: NaiveDate) -> Option<NaiveDateTime> {
    let clock = |text: &str| {
        let formats = ["%H:%M:%S%.f", "%H:%M"].iter();
        formats
            .map(|format| NaiveTime::parse_from_str(text, format))
            .find_map(Result::ok)
    };
    let (day, rest) = if let Some(rest) = text.strip_prefix("today") {
        (today, rest)
    } else if let Some(rest) = text.strip_prefix("yesterday") {
        (today.pred_opt()?, rest)
    } else if let Some((word, Ok(weekday))) =
        text.split(' ').next().map(|word| (word, word.parse()))
    {
        let days = today.weekday().days_since(weekday);
        (
            today.checked_sub_days(chrono::Days::new(days.into()))?,
            &text[word.len()..],
        )
    } else if let Some(time) = clock(text) {
        return Some(today.and_time(time));
    } else {
        let (day, rest) = NaiveDate::parse_and_remainder(text, "%Y-%m-%d").ok()?;
        // `26-12-25` is a mistake, not a day in the year 26.
        (Some(day).filter(|day| day.year() >= 1000)?, rest)
    };
    match rest {
        "" => Some(day.and_time(NaiveTime::MIN)),
        _ => Some(day.and_time(clock(rest.strip_prefix([' ', 't'])?)?)),
    }
}

/// The bare numbers that may be Unix seconds: the years 2001 to 2286.
pub const UNIX_SECONDS: std::ops::Range<u64> = 1_000_000_000..10_000_000_000;

/// Like `parse`, for a server, whose zone is UTC.
pub fn parse_in_utc(text: &str, now_ms: i64) -> Result<Parsed, String> {
    parse(
        text,
        &DateTime::from_timestamp_millis(now_ms).unwrap_or_default(),
    )
}
