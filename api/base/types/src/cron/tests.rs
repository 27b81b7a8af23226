//! Schedules that are accepted, when they fire, and the errors of the others.

use super::*;

#[test]
fn calendars_include_their_minutes() {
    // The schedule, then (month, day, weekday, hour, minute) that is included and that is not.
    let rows = [
        ("*/15 * * * *", (1, 1, 0, 3, 45), (1, 1, 0, 3, 46)),
        ("5/20 1-3,,7 * * *", (1, 1, 0, 7, 45), (1, 1, 0, 4, 45)),
        ("0 0 ? JAN-mar Mon", (3, 9, 1, 0, 0), (3, 9, 2, 0, 0)),
        ("0 0 13 * fri", (1, 2, 5, 0, 0), (1, 2, 4, 0, 0)),
        ("0 0 */2 * fri", (1, 3, 4, 0, 0), (1, 2, 4, 0, 0)),
        (" 0\t0 1 * * ", (6, 1, 3, 0, 0), (6, 2, 3, 0, 0)),
        ("@weekly", (6, 7, 0, 0, 0), (6, 8, 1, 0, 0)),
        ("@annually", (1, 1, 4, 0, 0), (2, 1, 4, 0, 0)),
    ];
    for (text, inside, outside) in rows {
        let Ok(Schedule::Calendar(calendar)) = Schedule::parse(text) else {
            panic!("{text} is not a calendar");
        };
        let includes = |(month, day, weekday, hour, minute)| {
            calendar.includes_day(month, day, weekday) && calendar.includes_time(hour, minute)
        };
        assert!(includes(inside) && !includes(outside), "{text}");
    }
}

#[test]
fn intervals_are_whole_seconds_and_at_least_one() {
    for (duration, seconds) in [
        ("1h30m", 5400),
        ("1.5m", 90),
        (".5h", 1800),
        ("2500ms", 2),
        ("0", 1),
        ("-3s", 1),
    ] {
        let parsed = Schedule::parse(&format!("@every {duration}"));
        assert_eq!(parsed, Ok(Schedule::Every { seconds }), "{duration}");
    }
}

#[test]
fn errors_have_kubernetes_texts() {
    let rows = [
        (
            "0 * * * * *",
            "expected exactly 5 fields, found 6: [0 * * * * *]",
        ),
        ("* * * * 7", "end of range (7) above maximum (6): 7"),
        ("* * 0 * *", "beginning of range (0) below minimum (1): 0"),
        (
            "9-3 * * * *",
            "beginning of range (9) beyond end of range (3): 9-3",
        ),
        (
            "*/0 * * * *",
            "step of range should be a positive number: */0",
        ),
        ("*/-1 * * * *", "negative number (-1) not allowed: -1"),
        ("1-2-3 * * * *", "too many hyphens: 1-2-3"),
        ("*/2/3 * * * *", "too many slashes: */2/3"),
        (
            "* * L * *",
            "failed to parse int from L: strconv.Atoi: parsing \"L\": invalid syntax",
        ),
        ("@reboot", "unrecognized descriptor: @reboot"),
        (
            "@every 5",
            "failed to parse duration @every 5: time: missing unit in duration \"5\"",
        ),
        (
            "@every 1d",
            "failed to parse duration @every 1d: time: unknown unit \"d\" in duration \"1d\"",
        ),
        (
            "@every 9999999h",
            "failed to parse duration @every 9999999h: time: invalid duration \"9999999h\"",
        ),
    ];
    for (text, error) in rows {
        assert_eq!(Schedule::parse(text), Err(error.to_owned()));
    }
}
