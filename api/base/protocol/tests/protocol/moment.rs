//! The forms in which a moment can be written.

use chrono::DateTime;
use protocol::moment::*;

fn parsed(text: &str) -> String {
    let now = DateTime::parse_from_rfc3339("2026-12-26T01:30:00+02:00").unwrap();
    match parse(text, &now) {
        Ok(Parsed::Instant(time)) => time.to_rfc3339(),
        Ok(Parsed::Local(time)) => format!("local {}", time.to_rfc3339()),
        Ok(other) => format!("{other:?}"),
        Err(error) => error.to_string(),
    }
}

#[test]
fn moments() {
    for (text, expected) in [
        ("1207", "Number(1207)"),
        ("revision 1207", "Number(1207)"),
        ("Now", "Now"),
        ("3mo", "2026-09-26T01:30:00+02:00"),
        ("1 year ago", "2025-12-26T01:30:00+02:00"),
        (
            "2026-12-01T10:00:00.000Z..2026-12-01T11:00:00.500Z",
            "2026-12-01T11:00:00.500+00:00",
        ),
        (
            "2026-12-01 10:00:00 to 2026-12-01 11:00:00 UTC",
            "2026-12-01T11:00:00+00:00",
        ),
        ("2026-12-26T11:00:00.123456Z", "Rfc3339"),
        ("2026-12-26 11:00:00+05:45", "Rfc3339"),
        ("10m", "2026-12-26T01:20:00+02:00"),
        ("10m ago", "2026-12-26T01:20:00+02:00"),
        ("10 minutes ago", "2026-12-26T01:20:00+02:00"),
        ("1 hour 5 min ago", "2026-12-26T00:25:00+02:00"),
        ("-5m", "2026-12-26T01:25:00+02:00"),
        ("1h30m", "2026-12-26T00:00:00+02:00"),
        ("2w", "2026-12-12T01:30:00+02:00"),
        ("@1798283540", "2026-12-26T11:12:20+00:00"),
        ("@1798283540.25", "2026-12-26T11:12:20.250+00:00"),
        ("today", "local 2026-12-26T00:00:00+02:00"),
        ("yesterday", "local 2026-12-25T00:00:00+02:00"),
        ("yesterday 14:05", "local 2026-12-25T14:05:00+02:00"),
        ("01:15", "local 2026-12-26T01:15:00+02:00"),
        ("2026-12-01", "local 2026-12-01T00:00:00+02:00"),
        ("2026-12-01 11:00", "local 2026-12-01T11:00:00+02:00"),
        ("2026-12-01T11:10:05", "local 2026-12-01T11:10:05+02:00"),
        ("2026-12-01T11:10:05+0100", "2026-12-01T11:10:05+01:00"),
        ("2026-12-01 11:10 -08", "2026-12-01T11:10:00-08:00"),
        ("2026-12-01T11:10-03:30", "2026-12-01T11:10:00-03:30"),
        ("2026-12-01 -0800", "2026-12-01T00:00:00-08:00"),
        ("2026-12-01Z", "2026-12-01T00:00:00+00:00"),
        ("2026-12-01 11:10:05 UTC", "2026-12-01T11:10:05+00:00"),
        ("2026-12-01 11:10:05 +0000 UTC", "2026-12-01T11:10:05+00:00"),
        (
            "Tue, 01 Dec 2026 11:10:05 +0100",
            "2026-12-01T11:10:05+01:00",
        ),
        // In UTC it is still the 25th.
        ("23:00Z", "2026-12-25T23:00:00+00:00"),
    ] {
        assert_eq!(parsed(text), expected, "{text}");
    }
}

#[test]
fn mistakes_are_refused_with_examples() {
    for text in [
        "",
        "soon",
        "-5",
        "+5m",
        "10 ago",
        "1 30m",
        "25:00",
        "26-12-25",
        "2026-02-30",
        "2026-12-01 11",
        "2026-12-01 11:00+1",
        "2026-12-01 11:00+9900",
        "2026-12-01 11:00 CET",
        "@",
        "@1798283540000",
        "99999y",
        "é+é",
    ] {
        let error = parsed(text);
        assert!(
            error.contains("not a revision or a time"),
            "{text}: {error}"
        );
    }
}

#[test]
fn a_weekday_is_the_latest_one() {
    let wednesday = DateTime::parse_from_rfc3339("2026-12-30T10:00:00Z").unwrap();
    for (text, expected) in [
        ("Tuesday", "2026-12-29T00:00:00"),
        ("wed 08:30", "2026-12-30T08:30:00"),
        ("thursday", "2026-12-24T00:00:00"),
    ] {
        let Ok(Parsed::Local(time)) = parse(text, &wednesday) else {
            panic!("{text}")
        };
        assert_eq!(time.to_rfc3339(), format!("{expected}+00:00"));
    }
}

#[test]
fn a_capital_m_is_said_to_mean_minutes() {
    assert_eq!(parsed("3M"), "2026-12-26T01:27:00+02:00");
    for (text, is_ambiguous) in [
        ("3M", true),
        ("3M ago", true),
        ("3m", false),
        ("3mo", false),
    ] {
        assert_eq!(ambiguity(text).is_some(), is_ambiguous, "{text}");
    }
}
