//! Durations as Go writes them (`1h30m`, `1.5h`, `250ms`), with days, weeks and years added.

const MILLISECOND: u128 = 1_000_000;
const SECOND: u128 = 1_000 * MILLISECOND;
const DAY: u128 = 86_400 * SECOND;

/// Each unit in nanoseconds.
const UNITS: [(&str, u128); 10] = [
    ("ns", 1),
    ("us", 1_000),
    ("µs", 1_000),
    ("ms", MILLISECOND),
    ("s", SECOND),
    ("m", 60 * SECOND),
    ("h", 3_600 * SECOND),
    ("d", DAY),
    ("w", 7 * DAY),
    ("y", 365 * DAY),
];

/// Whole seconds. A number without a unit is seconds.
pub fn seconds(text: &str) -> Result<u64, String> {
    whole(text, SECOND, "seconds")
}

/// Whole milliseconds. A number without a unit is milliseconds.
pub fn millis(text: &str) -> Result<u64, String> {
    whole(text, MILLISECOND, "milliseconds")
}

fn whole(text: &str, unit: u128, name: &str) -> Result<u64, String> {
    if let Ok(number) = text.parse() {
        return Ok(number);
    }
    let nanos = nanos(text)?;
    if nanos % unit != 0 {
        return Err(format!(
            "the duration '{text}' is not a whole number of {name}"
        ));
    }
    u64::try_from(nanos / unit).map_err(|_| format!("the duration '{text}' is too long"))
}

/// Nanoseconds. Every number needs a unit.
pub(super) fn nanos(text: &str) -> Result<u128, String> {
    let invalid =
        || format!("invalid duration '{text}': expected a value such as 40s, 1h30m, 1.5h or 2w");
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let (mut rest, mut total) = (text, 0_u128);
    loop {
        let (number, tail) = rest.split_at(rest.find(|c| !is_numeric(c)).ok_or_else(invalid)?);
        let (unit, tail) = tail.split_at(tail.find(is_numeric).unwrap_or(tail.len()));
        let (integer, fraction) = number.split_once('.').unwrap_or((number, ""));
        let digits: u128 = format!("{integer}{fraction}")
            .parse()
            .map_err(|_| invalid())?;
        let (_, unit) = UNITS
            .iter()
            .find(|(name, _)| *name == unit)
            .ok_or_else(|| format!("unknown time unit '{unit}': use ms, s, m, h, d, w or y"))?;
        let scale = 10_u128.checked_pow(fraction.len() as u32);
        total = scale
            .and_then(|scale| total.checked_add(digits.checked_mul(*unit)? / scale))
            .ok_or_else(|| format!("the duration '{text}' is too long"))?;
        if tail.is_empty() {
            return Ok(total);
        }
        rest = tail;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_in_seconds() {
        for (text, expected) in [
            ("40", 40),
            ("0", 0),
            ("40s", 40),
            ("5m", 300),
            ("5m0s", 300),
            ("1h30m", 5_400),
            ("1.5h", 5_400),
            (".5m", 30),
            ("2000ms", 2),
            ("4d", 345_600),
            ("2w", 1_209_600),
            ("1y", 31_536_000),
        ] {
            assert_eq!(seconds(text), Ok(expected), "{text}");
        }
        for (text, cause) in [
            ("", "invalid duration"),
            ("s", "invalid duration"),
            ("1.5", "invalid duration"),
            ("1h30", "invalid duration"),
            ("1.2.3s", "invalid duration"),
            ("-4s", "invalid duration"),
            ("4 s", "unknown time unit ' s'"),
            ("4M", "unknown time unit 'M'"),
            ("1500ms", "not a whole number of seconds"),
            ("99999999999999999999s", "too long"),
            ("99999999999999999999999999999999y", "too long"),
        ] {
            let error = seconds(text).unwrap_err();
            assert!(error.contains(cause), "{text}: {error}");
        }
    }

    #[test]
    fn durations_in_milliseconds() {
        for (text, expected) in [
            ("300", Some(300)),
            ("300ms", Some(300)),
            ("1.5s", Some(1_500)),
            ("1us", None),
        ] {
            assert_eq!(millis(text).ok(), expected, "{text}");
        }
    }
}
