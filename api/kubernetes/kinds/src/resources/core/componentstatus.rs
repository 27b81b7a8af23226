//! ComponentStatus: the health of the control plane. It is computed for each request and never stored.

use crate::kind::{Column, Hooks, KindRow, Nature};
use crate::table::{NAME, column, name};
use serde_json::{Value, json};
use types::json::text;

pub static KIND: KindRow = KindRow {
    kind: "ComponentStatus",
    plural: "componentstatuses",
    singular: "componentstatus",
    short_names: &["cs"],
    namespaced: false,
    nature: Nature::Observed,
    verbs: &["get", "list"],
    schema: "io.k8s.api.core.v1.ComponentStatus",
    deprecation_warning: Some("v1 ComponentStatus is deprecated in v1.19+"),
    columns: COLUMNS,
    hooks: Hooks {
        cells,
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

const COLUMNS: &[Column] = &[
    NAME,
    column("Status", "string", 0, "Status of the component conditions"),
    column(
        "Message",
        "string",
        0,
        "Message of the component conditions",
    ),
    column("Error", "string", 0, "Error of the component conditions"),
];

/// The names that clients look for. `etcd-0` stands for the log.
const COMPONENTS: [&str; 3] = ["controller-manager", "etcd-0", "scheduler"];

/// The status of each component. `fault` says why the cluster has no confirmed leader.
pub fn all(fault: Option<&str>) -> Vec<Value> {
    let condition = match fault {
        None => json!({"type": "Healthy", "status": "True", "message": "ok"}),
        Some(error) => json!({"type": "Healthy", "status": "False", "error": error}),
    };
    let status = |name| json!({"kind": KIND.kind, "apiVersion": "v1", "metadata": {"name": name}, "conditions": [condition]});
    COMPONENTS.map(status).into()
}

fn cells(object: &Value, _: i64) -> Vec<Value> {
    let condition = &object["conditions"][0];
    let status = if condition["status"] == "True" {
        "Healthy"
    } else {
        "Unhealthy"
    };
    vec![
        name(object),
        json!(status),
        json!(text(&condition["message"])),
        json!(text(&condition["error"])),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn components_are_unhealthy_without_a_leader() {
        assert_eq!(cells(&all(None)[2], 0), ["scheduler", "Healthy", "ok", ""]);
        assert_eq!(
            cells(&all(Some("no leader"))[1], 0),
            ["etcd-0", "Unhealthy", "", "no leader"]
        );
    }
}
