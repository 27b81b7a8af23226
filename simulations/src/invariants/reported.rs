//! Once the faults end, each agent has exactly its pods, and the stored status of each pod and Node is its agent's last report.

use agent::proto::PodStatus;
use eventstore::{Key, View};
use serde_json::Value;
use std::collections::BTreeMap;
use types::conditions;
use types::json::{entries, items, text};

/// What one agent has last reported.
pub struct Reports {
    pub node: String,
    pub node_status: Value,
    pub pods: Vec<PodStatus>,
}

/// The first difference between the stored objects and the agents; `None` if there is none.
pub fn difference(view: &View, mut agents: impl Iterator<Item = Reports>) -> Option<String> {
    agents.find_map(|agent| {
        let name = agent.node;
        let Some(node) = view.get(&Key::node_object(name.as_str())) else {
            return Some(format!("the agent of {name} runs, but its Node is absent"));
        };
        if let Some(field) = different_field(&node.to_value()["status"], &agent.node_status) {
            return Some(format!(
                "the Node {name} differs from its report in {field}"
            ));
        }

        let reports = agent.pods.into_iter();
        let mut reports = BTreeMap::from_iter(reports.map(|it| (it.uid.clone(), it)));
        for pod in view.pods_on(name.as_str().into(), Default::default()) {
            let stored = &pod.to_value()["status"];
            let Some(report) = reports.remove(&pod.uid().to_string()) else {
                // A restarted agent reports nothing of a pod that has finished.
                if matches!(text(&stored["phase"]), "Succeeded" | "Failed") {
                    continue;
                }
                return Some(format!("the agent of {name} lacks {}", pod.key));
            };
            let reported = serde_json::from_slice(&report.status).unwrap_or_default();
            if let Some(field) = different_field(stored, &reported) {
                return Some(format!("{} differs from its report in {field}", pod.key));
            }
        }

        let (_, surplus) = reports.pop_first()?;
        Some(format!("the agent of {name} still has {}", surplus.name))
    })
}

/// The stored status may have further fields and conditions, which belong to others.
fn different_field(stored: &Value, reported: &Value) -> Option<String> {
    for condition in items(&reported["conditions"]) {
        let name = text(&condition["type"]);
        let found = conditions::find(stored, name).unwrap_or(&Value::Null);
        let is_equal = |field: &&str| found[field] == condition[field];
        if !["status", "reason", "message"].iter().all(is_equal) {
            return Some(format!("the condition {name}: {found}, not {condition}"));
        }
    }

    // The API sets the class when it creates the pod.
    let mut fields = entries(reported)
        .filter(|(field, _)| !["conditions", "qosClass"].contains(&field.as_str()));
    let (field, value) = fields.find(|(field, value)| stored[field] != **value)?;
    Some(format!("{field}: {}, not {value}", stored[field]))
}
