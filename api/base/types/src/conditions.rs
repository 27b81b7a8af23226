//! Reads and writes `status.conditions` of any kind. `lastTransitionTime` changes only when the condition's status does.

use crate::json::{ensure_list, ensure_map, entries, items};
use serde_json::{Map, Value, json};
use std::fmt::Display;

/// A condition without its times. An empty reason or message is omitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// The `type`.
    pub name: &'static str,
    pub status: &'static str,
    pub reason: String,
    pub message: String,
}

impl Condition {
    pub fn new(
        name: &'static str,
        status: &'static str,
        reason: &str,
        message: impl Into<String>,
    ) -> Self {
        Self {
            name,
            status,
            reason: reason.to_owned(),
            message: message.into(),
        }
    }

    /// The JSON of this condition as the successor of the one in the status `before`.
    ///
    /// `extra` has the kind's own fields, such as `lastHeartbeatTime`. `now` must print as RFC 3339.
    pub fn after(&self, before: &Value, extra: &Value, now: impl Display) -> Value {
        let since = find(before, self.name)
            .filter(|previous| previous["status"] == self.status)
            .and_then(|previous| previous["lastTransitionTime"].as_str())
            .map_or_else(|| now.to_string(), str::to_owned);
        let mut condition = Map::new();
        condition.insert("type".into(), json!(self.name));
        condition.insert("status".into(), json!(self.status));
        condition.extend(entries(extra).map(|(key, value)| (key.clone(), value.clone())));
        condition.insert("lastTransitionTime".into(), Value::String(since));
        for (field, text) in [("reason", &self.reason), ("message", &self.message)] {
            if !text.is_empty() {
                condition.insert(field.into(), json!(text));
            }
        }
        Value::Object(condition)
    }
}

/// A boolean as a condition's status.
pub fn status_of(holds: bool) -> &'static str {
    if holds { "True" } else { "False" }
}

/// The condition of type `name`.
pub fn find<'a>(status: &'a Value, name: &str) -> Option<&'a Value> {
    let mut conditions = items(&status["conditions"]).iter();
    conditions.find(|condition| condition["type"] == name)
}

/// Sets a condition in a status, and returns whether the status changed. See [`Condition::after`] for the arguments.
pub fn set(status: &mut Value, wanted: &Condition, extra: &Value, now: impl Display) -> bool {
    let condition = wanted.after(status, extra, now);
    if find(status, wanted.name) == Some(&condition) {
        return false;
    }
    put(status, wanted.name, condition);
    true
}

/// Replaces the condition of type `name` in place, or appends it.
pub fn put(status: &mut Value, name: &str, condition: Value) {
    let list = ensure_list(
        ensure_map(status)
            .entry("conditions")
            .or_insert(Value::Null),
    );
    match list.iter_mut().find(|condition| condition["type"] == name) {
        Some(place) => *place = condition,
        None => list.push(condition),
    }
}

/// Removes a condition, and the list with its last one. Returns whether the condition was there.
pub fn remove(status: &mut Value, name: &str) -> bool {
    let Some(list) = status.get_mut("conditions").and_then(Value::as_array_mut) else {
        return false;
    };
    let before = list.len();
    list.retain(|condition| condition["type"] != name);
    let removed = list.len() < before;
    if list.is_empty() {
        ensure_map(status).shift_remove("conditions");
    }
    removed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_transition_time_changes_with_the_status() {
        let ready = |status: &str, since: Value, reason: &str| json!({"type": "Ready", "status": status, "lastProbeTime": null, "lastTransitionTime": since, "reason": reason});
        let other = json!({"type": "Other", "status": "True"});
        let new = ready("True", json!("now"), "Up");
        let old = ready("True", json!("then"), "Up");
        // The conditions before, the conditions after, and whether they changed.
        for (before, after, changed) in [
            (json!(null), json!([new]), true),
            (json!([other]), json!([other, new]), true),
            (json!([old]), json!([old]), false),
            (
                json!([ready("True", json!("then"), "Old")]),
                json!([old]),
                true,
            ),
            (
                json!([ready("True", json!(null), "Up")]),
                json!([new]),
                true,
            ),
            (
                json!([ready("False", json!("then"), "Up"), other]),
                json!([new, other]),
                true,
            ),
        ] {
            let mut status = json!({"conditions": before});
            let wanted = Condition::new("Ready", status_of(true), "Up", "");
            let found = set(&mut status, &wanted, &json!({"lastProbeTime": null}), "now");
            // As text, because the order of the fields is stored.
            assert_eq!(
                (status["conditions"].to_string(), found),
                (after.to_string(), changed),
                "{before}"
            );
        }
    }

    #[test]
    fn the_list_goes_with_its_last_condition() {
        let mut status = json!({"conditions": [{"type": "A"}, {"type": "B"}]});
        for (name, removed, after) in [
            ("A", true, json!({"conditions": [{"type": "B"}]})),
            ("A", false, json!({"conditions": [{"type": "B"}]})),
            ("B", true, json!({})),
            ("B", false, json!({})),
        ] {
            assert_eq!((remove(&mut status, name), &status), (removed, &after));
        }
    }
}
