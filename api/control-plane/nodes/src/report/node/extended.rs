//! Keeps the extended resources that an administrator has added to a Node's `status.capacity`, and makes them allocatable.

use serde_json::Value;
use types::json::{ensure_map, entries};
use types::quota::is_extended;

/// A resource that the agent reports, such as a device plugin's, is the agent's.
pub(super) fn keep(stored: &Value, status: &mut Value) {
    for (name, amount) in entries(&stored["capacity"]) {
        if is_extended(name) && status["capacity"].get(name).is_none() {
            for list in ["capacity", "allocatable"] {
                ensure_map(&mut status[list]).insert(name.clone(), amount.clone());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_unreported_extended_capacity_is_kept() {
        let stored = json!({
            "capacity": {"cpu": "9", "hugepages-2Mi": "2Mi", "a.example/dongle": "4", "a.example/gpu": "8"},
            "allocatable": {"a.example/removed": "1"},
        });
        let mut status = json!({"capacity": {"cpu": "2", "a.example/gpu": "2"}, "allocatable": {"a.example/gpu": "1"}});
        keep(&stored, &mut status);
        let expected = json!({
            "capacity": {"cpu": "2", "a.example/gpu": "2", "a.example/dongle": "4"},
            "allocatable": {"a.example/gpu": "1", "a.example/dongle": "4"},
        });
        assert_eq!(status, expected);
    }
}
