//! The sync windows of an AppProject.

use chrono::{DateTime, Datelike, Timelike};
use encoding::duration::{self, SECOND, Units};
use encoding::wildcard::matches;
use eventstore::Time;
use serde_json::Value;
use types::cron::Schedule;
use types::json::{items, text};
use types::time_zone::Zone;

use crate::manager::Manager;

/// The minutes before now in which a window's start is searched for.
const MAX_MINUTES: i64 = 366 * 24 * 60;

/// Whether an automated sync is forbidden: a `deny` window is open, or there are `allow` windows and none is open. A window that is
/// not understood forbids nothing.
pub(super) fn forbid(project: &Value, application: &Manager, now: Time) -> bool {
    let mut has_allow = false;
    let mut is_allowed = false;
    for window in items(&project["spec"]["syncWindows"]) {
        let is_covered = covers(window, application);
        if window["kind"] == "deny" && is_covered && is_open(window, now) == Some(true) {
            return true;
        }
        if window["kind"] == "allow" && (is_covered || has_alternatives(window)) {
            has_allow |= is_covered;
            is_allowed |= is_open(window, now) != Some(false);
        }
    }
    has_allow && !is_allowed
}

/// A pattern such as `{a,b}` is not understood, so the window may cover any Application.
fn has_alternatives(window: &Value) -> bool {
    let lists = ["applications", "clusters", "namespaces"].map(|it| items(&window[it]));
    lists.into_iter().flatten().any(|it| text(it).contains('{'))
}

fn covers(window: &Value, application: &Manager) -> bool {
    let destination = &application.spec()["destination"];
    let clusters = [text(&destination["name"]), text(&destination["server"])];
    let criteria: [(&str, &[&str]); 3] = [
        ("applications", &[&application.key.name]),
        ("clusters", &clusters),
        ("namespaces", &[text(&destination["namespace"])]),
    ];

    let mut results = Vec::new();
    for (field, values) in criteria {
        let patterns = items(&window[field]);
        let is_match = |pattern: &Value| values.iter().any(|it| matches(text(pattern), it));
        if !patterns.is_empty() {
            results.push(patterns.iter().any(is_match));
        }
    }

    if window["andOperator"] == true && results.contains(&false) {
        return false;
    }
    results.contains(&true)
}

/// None if its schedule, duration or time zone is not understood.
fn is_open(window: &Value, now: Time) -> Option<bool> {
    let Ok(Schedule::Calendar(calendar)) = Schedule::parse(text(&window["schedule"])) else {
        return None;
    };
    let seconds = duration::signed(text(&window["duration"]), Units::Go).ok()? / SECOND;
    let zone = match text(&window["timeZone"]) {
        "" => Zone::UTC,
        name => Zone::named(name)?,
    };

    let this_minute = now.s() - now.s().rem_euclid(60);
    let starts = (0..MAX_MINUTES).map(|back| this_minute - 60 * back);
    let mut starts = starts.take_while(|start| now.s() - start < seconds);
    Some(starts.any(|start| {
        let local_s = start + i64::from(zone.offset_s(start));
        let local = DateTime::from_timestamp(local_s, 0).unwrap_or_default();
        let weekday = local.weekday().num_days_from_sunday();
        calendar.includes_time(local.hour(), local.minute())
            && calendar.includes_day(local.month(), local.day(), weekday)
    }))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_window_is_open_from_its_start_for_its_duration() {
        let now = Time::parse("2027-01-05T23:30:00Z").unwrap();
        let rows = [
            ("* * * * *", "1h", "", Some(true)),
            ("0 22 * * *", "2h", "", Some(true)),
            ("0 22 * * *", "90m", "", Some(false)),
            ("0 0 * * 3", "1h", "Europe/Berlin", Some(true)),
            ("0 0 * * 3", "1h", "", Some(false)),
            ("0 22 * *", "2h", "", None),
            ("0 22 * * *", "2d", "", None),
            ("0 22 * * *", "2h", "Europe/Nowhere", None),
        ];
        for (schedule, duration, zone, expected) in rows {
            let window = json!({"schedule": schedule, "duration": duration, "timeZone": zone});
            assert_eq!(is_open(&window, now), expected, "{window}");
        }
    }
}
