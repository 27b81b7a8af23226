//! Durations in Go's syntax, such as `1h30m` and `1.5s`, as nanoseconds. Each caller chooses its [`Units`] and words its own errors.

pub const MILLISECOND: i64 = 1_000_000;
pub const SECOND: i64 = 1_000 * MILLISECOND;
pub const HOUR: i64 = 3_600 * SECOND;
const DAY: i64 = 24 * HOUR;
/// Further digits of a fraction are less than a nanosecond.
const MAX_FRACTION_DIGITS: usize = 18;

/// The micro sign and the Greek letter look the same.
const GO: &[(&str, i64)] = &[
    ("ns", 1),
    ("us", 1_000),
    ("\u{b5}s", 1_000),
    ("\u{3bc}s", 1_000),
    ("ms", MILLISECOND),
    ("s", SECOND),
    ("m", 60 * SECOND),
    ("h", HOUR),
];
const CALENDAR: &[(&str, i64)] = &[("d", DAY), ("w", 7 * DAY), ("y", 365 * DAY)];
/// The longest month, so that a number of months covers as many of the calendar.
const MONTH: &[(&str, i64)] = &[("mo", 31 * DAY)];
const OPENAPI: &[(&str, i64)] = &[("hr", HOUR), ("d", DAY), ("w", 7 * DAY), ("wk", 7 * DAY)];
const OPENAPI_PREFIXES: &[(&str, i64)] = &[
    ("nano", 1),
    ("micro", 1_000),
    ("milli", MILLISECOND),
    ("sec", SECOND),
    ("min", 60 * SECOND),
    ("hour", HOUR),
    ("day", DAY),
    ("week", 7 * DAY),
];

/// The units that a duration may use.
#[derive(Clone, Copy, Debug)]
pub enum Units {
    /// From `ns` to `h`.
    Go,
    /// Also `d`, `w` and `y`, for the command line.
    Calendar,
    /// Also `mo`, for how long data is kept.
    Retention,
    /// OpenAPI's format `duration`: also `3d` and `2 Weeks`.
    OpenApi,
}

impl Units {
    /// The length of the named unit.
    pub fn nanos(self, name: &str) -> Option<i64> {
        let find = |more: &'static [(&'static str, i64)], name: &str| {
            GO.iter().chain(more).find(|(unit, _)| *unit == name)
        };
        let row = match self {
            Self::Go => find(&[], name),
            Self::Calendar => find(CALENDAR, name),
            Self::Retention => find(CALENDAR, name).or(find(MONTH, name)),
            Self::OpenApi => {
                let name = name.trim().to_lowercase();
                let mut words = OPENAPI_PREFIXES.iter();
                find(OPENAPI, &name).or(words.find(|(prefix, _)| name.starts_with(prefix)))
            }
        };
        row.map(|(_, nanos)| *nanos)
    }
}

/// The first fault in a duration, from the left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Error<'a> {
    MissingNumber,
    MissingUnit,
    UnknownUnit(&'a str),
    TooLong,
}

/// As Go's `time.ParseDuration`: a sign is allowed, and `0` needs no unit.
pub fn signed(text: &str, units: Units) -> Result<i64, Error<'_>> {
    let is_negative = text.starts_with('-');
    let total = match text.trim_prefix(['-', '+']) {
        "0" => 0,
        terms => sum(terms, units, i64::MAX as u128 + u128::from(is_negative))? as i128,
    };
    Ok((if is_negative { -total } else { total }) as i64)
}

/// Without a sign, and with a unit after every number.
pub fn unsigned(text: &str, units: Units) -> Result<u128, Error<'_>> {
    sum(text, units, u128::MAX)
}

/// Why a text does not say how long data is kept.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RetentionError {
    #[error("the duration '{0}' needs a unit, as in {0}d for days")]
    NoUnit(u64),
    #[error(
        "invalid duration '{0}': expected a value in whole seconds, such as 90s, 30m (minutes), 12h, 90d, 2w, 6mo or 1y"
    )]
    Invalid(String),
}

/// How long data is kept, in seconds. A bare number is refused, because a wrong guess of its unit would delete data.
pub fn retention_s(text: &str) -> Result<u64, RetentionError> {
    if let Ok(number) = text.parse() {
        return Err(RetentionError::NoUnit(number));
    }
    unsigned(text, Units::Retention)
        .ok()
        .filter(|nanos| nanos % SECOND as u128 == 0)
        .and_then(|nanos| u64::try_from(nanos / SECOND as u128).ok())
        .ok_or_else(|| RetentionError::Invalid(text.to_owned()))
}

fn sum(mut rest: &str, units: Units, max: u128) -> Result<u128, Error<'_>> {
    let mut total = 0_u128;
    loop {
        let whole = take(&mut rest, |c| c.is_ascii_digit());
        rest = rest.trim_prefix('.');
        let fraction = take(&mut rest, |c| c.is_ascii_digit());
        if whole.is_empty() && fraction.is_empty() {
            return Err(Error::MissingNumber);
        }
        let unit = match take(&mut rest, |c| c != '.' && !c.is_ascii_digit()) {
            "" => return Err(Error::MissingUnit),
            name => units.nanos(name).ok_or(Error::UnknownUnit(name))?,
        };
        total = term(whole, fraction, unit as u128)
            .and_then(|term| total.checked_add(term))
            .filter(|total| *total <= max)
            .ok_or(Error::TooLong)?;
        if rest.is_empty() {
            return Ok(total);
        }
    }
}

/// None on overflow.
fn term(whole: &str, fraction: &str, unit: u128) -> Option<u128> {
    let scaled = |digits: &str| match digits {
        "" => Some(0),
        _ => digits.parse::<u128>().ok()?.checked_mul(unit),
    };
    let fraction = &fraction[..fraction.len().min(MAX_FRACTION_DIGITS)];
    scaled(whole)?.checked_add(scaled(fraction)? / 10_u128.pow(fraction.len() as u32))
}

/// Removes and returns the leading characters that are wanted.
fn take<'a>(rest: &mut &'a str, wanted: fn(char) -> bool) -> &'a str {
    let (taken, after) = rest.split_at(rest.find(|c| !wanted(c)).unwrap_or(rest.len()));
    *rest = after;
    taken
}

#[cfg(test)]
mod tests {
    use super::{Error::*, Units::*, *};

    #[test]
    fn each_table_has_its_units() {
        for (text, units, expected) in [
            ("1h30m", Go, Ok(5_400 * SECOND)),
            ("-1.5s", Go, Ok(-1_500 * MILLISECOND)),
            ("+.5m1.s", Go, Ok(31 * SECOND)),
            ("1us1\u{b5}s1\u{3bc}s1ns", Go, Ok(3_001)),
            ("-0", Go, Ok(0)),
            ("0.99999999999999999999999s", Go, Ok(SECOND - 1)),
            ("-9223372036854775808ns", Go, Ok(i64::MIN)),
            ("9223372036854775808ns1x", Go, Err(TooLong)),
            ("", Go, Err(MissingNumber)),
            (".s", Go, Err(MissingNumber)),
            ("1h30", Go, Err(MissingUnit)),
            ("1.2.3s", Go, Err(MissingUnit)),
            ("1d", Go, Err(UnknownUnit("d"))),
            ("1y1w1d", Calendar, Ok(373 * DAY)),
            ("1hr", Calendar, Err(UnknownUnit("hr"))),
            ("6mo", Calendar, Err(UnknownUnit("mo"))),
            ("6mo1d6m", Retention, Ok(187 * DAY + 360 * SECOND)),
            ("2 Weeks 1hr", OpenApi, Ok(14 * DAY + HOUR)),
            ("1y", OpenApi, Err(UnknownUnit("y"))),
        ] {
            assert_eq!(signed(text, units), expected, "{text}");
        }
    }

    #[test]
    fn an_unsigned_duration_may_exceed_64_bits() {
        for (text, expected) in [
            ("1000y", Ok(365_000 * DAY as u128)),
            ("99999999999999999999999999999999y", Err(TooLong)),
            ("-1s", Err(MissingNumber)),
            ("0", Err(MissingUnit)),
        ] {
            assert_eq!(unsigned(text, Calendar), expected, "{text}");
        }
    }
}
