//! The lines of `reckon status` on each server's background check of its stored data.

use protocol::{ScrubStatus, Status};

/// `None` if no server gave its status.
pub(super) fn note<'a>(statuses: impl Iterator<Item = &'a Status>) -> Option<String> {
    let lines = statuses.map(|it| line(&it.name, &it.scrub));
    let lines = Vec::from_iter(lines);
    (!lines.is_empty()).then(|| format!("Background check of stored data:\n{}", lines.join("\n")))
}

fn line(name: &str, scrub: &ScrubStatus) -> String {
    let mib = |bytes: u64| format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20));
    let last = match &scrub.last_pass {
        Some(time) => format!(
            "last complete pass at {time} ({})",
            mib(scrub.last_pass_bytes)
        ),
        None => "no complete pass yet".to_owned(),
    };
    let now = match (&scrub.damage, scrub.running) {
        (Some(_), _) if scrub.rebuilding => "; damaged, rebuilding".to_owned(),
        (Some(_), _) => "; damaged".to_owned(),
        (None, true) => format!("; {} into the current pass", mib(scrub.checked_bytes)),
        (None, false) => String::new(),
    };
    format!("  {name}: {last}{now}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn each_server_that_reports_has_a_line() {
        let statuses = [
            json!({"name": "a", "scrub": {"lastPass": "2027-01-15T08:00:00Z", "lastPassBytes": 3 << 20}}),
            json!({"name": "b", "scrub": {"running": true, "checkedBytes": 1 << 19}}),
            json!({"name": "c", "scrub": {"running": true, "damage": "x", "rebuilding": true}}),
        ];
        let statuses: [Status; 3] = statuses.map(|it| serde_json::from_value(it).unwrap());
        let expected = "Background check of stored data:
  a: last complete pass at 2027-01-15T08:00:00Z (3.0 MiB)
  b: no complete pass yet; 0.5 MiB into the current pass
  c: no complete pass yet; damaged, rebuilding";
        assert_eq!(note(statuses.iter()).unwrap(), expected);
        assert_eq!(note(statuses[3..].iter()), None);
    }
}
