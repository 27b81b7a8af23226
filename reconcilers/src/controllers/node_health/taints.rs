//! The taints that follow from a node's conditions and from `spec.unschedulable` (KEP-166).

use crate::world::Taint;
use eventstore::Time;
use serde_json::{Value, json};
use types::conditions;
use types::json::{ensure_map, items, text};

pub const NO_SCHEDULE: &str = "NoSchedule";
pub const NO_EXECUTE: &str = "NoExecute";
const NOT_READY: &str = "node.kubernetes.io/not-ready";
const UNREACHABLE: &str = "node.kubernetes.io/unreachable";
const UNSCHEDULABLE: &str = "node.kubernetes.io/unschedulable";

/// (a condition, the NoSchedule taint that a node has while it is True).
const CONDITION_TAINTS: [(&str, &str); 4] = [
    ("MemoryPressure", "node.kubernetes.io/memory-pressure"),
    ("DiskPressure", "node.kubernetes.io/disk-pressure"),
    ("PIDPressure", "node.kubernetes.io/pid-pressure"),
    (
        "NetworkUnavailable",
        "node.kubernetes.io/network-unavailable",
    ),
];

/// Whether the taint follows from the node's condition Ready.
pub fn is_health_taint(taint: &Taint) -> bool {
    matches!(&*taint.key, NOT_READY | UNREACHABLE)
}

/// The status of the condition Ready, if it is not True.
pub(super) fn unready(object: &Value) -> Option<&'static str> {
    match conditions::find(&object["status"], "Ready")?["status"].as_str() {
        Some("True") => None,
        Some("False") => Some("False"),
        _ => Some("Unknown"),
    }
}

/// (key, effect, whether the node must have that taint).
fn wanted(
    object: &Value,
    unschedulable: bool,
    evicts: bool,
) -> Vec<(&'static str, &'static str, bool)> {
    let mut taints = vec![(UNSCHEDULABLE, NO_SCHEDULE, unschedulable)];
    taints.extend(CONDITION_TAINTS.map(|(name, key)| {
        let condition = conditions::find(&object["status"], name);
        let holds = condition.is_some_and(|condition| condition["status"] == "True");
        (key, NO_SCHEDULE, holds)
    }));
    // A node without the condition Ready gets none of these, and so loses the taint that it was created with.
    let status = unready(object);
    for (effect, allowed) in [(NO_SCHEDULE, true), (NO_EXECUTE, evicts)] {
        taints.push((NOT_READY, effect, allowed && status == Some("False")));
        taints.push((UNREACHABLE, effect, allowed && status == Some("Unknown")));
    }
    taints
}

/// Adds and removes taints, and gives every NoExecute taint the time that its tolerations count from.
pub(super) fn follow(object: &mut Value, unschedulable: bool, evicts: bool, now: Time) {
    let before = items(&object["spec"]["taints"]);
    let mut taints = before.to_vec();
    let is_health = |key: &str| matches!(key, NOT_READY | UNREACHABLE);
    for (key, effect, there) in wanted(object, unschedulable, evicts) {
        let is = |taint: &Value| taint["key"] == key && taint["effect"] == effect;
        match (taints.iter().any(is), there) {
            (false, true) => {
                // A node that alternates between not ready and unreachable must not restart its pods' tolerations each time.
                let replaced = before.iter().find(|taint| {
                    is_health(key) && is_health(text(&taint["key"])) && taint["effect"] == effect
                });
                let added = replaced.and_then(|taint| taint["timeAdded"].as_str());
                let added = added.map_or_else(|| now.to_string(), str::to_owned);
                taints.push(json!({ "key": key, "effect": effect, "timeAdded": added }));
            }
            (true, false) => taints.retain(|taint| !is(taint)),
            (true, true) | (false, false) => {}
        }
    }
    for taint in taints
        .iter_mut()
        .filter(|taint| taint["effect"] == NO_EXECUTE && !taint["timeAdded"].is_string())
    {
        taint["timeAdded"] = json!(now.to_string());
    }
    if taints == before {
        return;
    }
    let spec = ensure_map(&mut object["spec"]);
    if taints.is_empty() {
        spec.shift_remove("taints");
    } else {
        spec.insert("taints".into(), Value::Array(taints));
    }
}

/// `+key:effect` for each added taint, then `-key:effect` for each removed one.
pub(super) fn changes(before: &Value, after: &Value) -> Vec<String> {
    let names = |object: &Value| {
        let taints = items(&object["spec"]["taints"]).iter();
        let names =
            taints.map(|taint| format!("{}:{}", text(&taint["key"]), text(&taint["effect"])));
        Vec::from_iter(names)
    };
    let (had, has) = (names(before), names(after));
    let added = has.iter().filter(|taint| !had.contains(taint));
    let removed = had.iter().filter(|taint| !has.contains(taint));
    added
        .map(|taint| format!("+{taint}"))
        .chain(removed.map(|taint| format!("-{taint}")))
        .collect()
}
