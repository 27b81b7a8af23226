//! What an agent's report makes of a pod's status. The server writes it, and the agent tells by it whether a report is stored.

use serde_json::{Map, Value};

/// The fields of a pod's status that the scheduler and the controllers write, and that an agent's report leaves as they are.
pub const FOREIGN_STATUS_FIELDS: [&str; 3] = [
    "nominatedNodeName",
    "resourceClaimStatuses",
    "extendedResourceClaimStatus",
];

/// The agent's status, with what others write in it carried over: conditions it does not name, the QoS class, nominations.
pub fn merged_status(before: &Value, said: &Value) -> Value {
    let mut status = said.as_object().cloned().unwrap_or_else(Map::new);
    for field in FOREIGN_STATUS_FIELDS {
        if let (None, Some(value)) = (status.get(field), before.get(field)) {
            status.insert(field.to_owned(), value.clone());
        }
    }
    // Set at creation, and immutable.
    if let Some(class) = before.get("qosClass") {
        status.insert("qosClass".to_owned(), class.clone());
    }
    let mut conditions = status
        .get("conditions")
        .and_then(Value::as_array)
        .cloned()
        .unwrap_or_default();
    for condition in before["conditions"].as_array().into_iter().flatten() {
        // The agent ends a resize by leaving these out.
        let is_resize = matches!(
            condition["type"].as_str(),
            Some("PodResizePending" | "PodResizeInProgress")
        );
        if !is_resize
            && conditions
                .iter()
                .all(|said| said["type"] != condition["type"])
        {
            conditions.push(condition.clone());
        }
    }
    status.insert("conditions".to_owned(), Value::Array(conditions));
    Value::Object(status)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn resize_conditions_are_not_carried_over() {
        let status = |names: &[&str]| {
            let conditions = names.iter().map(|name| json!({"type": name}));
            json!({"conditions": Vec::from_iter(conditions)})
        };
        let before = status(&["PodScheduled", "PodResizePending", "PodResizeInProgress"]);
        assert_eq!(
            merged_status(&before, &status(&["Ready"])),
            status(&["Ready", "PodScheduled"])
        );
    }
}
