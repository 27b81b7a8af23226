//! Durations in whole seconds or milliseconds, for flags and settings: as Go writes them (`1h30m`, `1.5h`, `250ms`), with days, weeks and years added.

use crate::duration::{self, Error, MILLISECOND, SECOND, Units};

/// Whole seconds. A number without a unit is seconds.
pub fn seconds(text: &str) -> Result<u64, String> {
    whole(text, SECOND, "seconds")
}

/// Whole milliseconds. A number without a unit is milliseconds.
pub fn millis(text: &str) -> Result<u64, String> {
    whole(text, MILLISECOND, "milliseconds")
}

fn whole(text: &str, unit: i64, name: &str) -> Result<u64, String> {
    if let Ok(number) = text.parse() {
        return Ok(number);
    }
    let (nanos, unit) = (nanos(text)?, unit as u128);
    if nanos % unit != 0 {
        return Err(format!(
            "the duration '{text}' is not a whole number of {name}"
        ));
    }
    u64::try_from(nanos / unit).map_err(|_| format!("the duration '{text}' is too long"))
}

/// Nanoseconds. Every number needs a unit.
fn nanos(text: &str) -> Result<u128, String> {
    duration::unsigned(text, Units::Calendar).map_err(|error| match error {
        Error::MissingNumber | Error::MissingUnit => {
            format!("invalid duration '{text}': expected a value such as 40s, 1h30m, 1.5h or 2w")
        }
        Error::UnknownUnit(unit) => {
            format!("unknown time unit '{unit}': use ms, s, m, h, d, w or y")
        }
        Error::TooLong => format!("the duration '{text}' is too long"),
    })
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
