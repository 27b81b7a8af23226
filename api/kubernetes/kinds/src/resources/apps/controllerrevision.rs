//! ControllerRevision: an immutable snapshot of a StatefulSet's or a DaemonSet's template.

use crate::kind::{Column, Hooks, KindRow, split_group};
use crate::resources::checks::Findings;
use crate::table::{AGE, NAME, age, column, name, or_none};
use serde_json::{Value, json};
use types::error::FieldError;
use types::json::{items, text};

pub static KIND: KindRow = KindRow {
    group: "apps",
    kind: "ControllerRevision",
    plural: "controllerrevisions",
    singular: "controllerrevision",
    schema: "io.k8s.api.apps.v1.ControllerRevision",
    columns: COLUMNS,
    hooks: Hooks {
        validate,
        validate_update,
        cells,
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

const COLUMNS: &[Column] = &[
    NAME,
    column("Controller", "string", 0, "Controller of the object"),
    column(
        "Revision",
        "string",
        0,
        "revision indicates the revision of the state represented by Data.",
    ),
    AGE,
];

fn cells(object: &Value, now_ms: i64) -> Vec<Value> {
    let mut owners = items(&object["metadata"]["ownerReferences"]).iter();
    let controller = owners
        .find(|owner| owner["controller"] == true)
        .map(|owner| {
            let (kind, name) = (text(&owner["kind"]).to_lowercase(), text(&owner["name"]));
            match split_group(text(&owner["apiVersion"])).0 {
                "" => format!("{kind}/{name}"),
                group => format!("{kind}.{group}/{name}"),
            }
        });
    let revision = object["revision"].as_i64().unwrap_or_default();
    vec![
        name(object),
        or_none(&controller.unwrap_or_default()),
        json!(revision),
        age(object, now_ms),
    ]
}

fn validate(object: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    found.not_negative("revision", &object["revision"]);
    match object["data"] {
        Value::Object(_) => {}
        Value::Null => found.required("data", "data is mandatory"),
        _ => found.required("data", "data must be a valid JSON object"),
    }
    found.0
}

fn validate_update(old: &Value, new: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    found.immutable("data", &old["data"], &new["data"]);
    found.0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::cases::Cases;
    use crate::resources::strategy::update;

    #[test]
    fn data_is_a_required_and_immutable_object() {
        let cases = Cases::new(&KIND, json!({"revision": 1, "data": {"spec": {"a": 1}}}));
        cases.check_creates(&[
            (
                r#"{"data": null, "revision": -1}"#,
                &[
                    "revision: Invalid",
                    "data: Required value: data is mandatory",
                ],
            ),
            (
                r#"{"data": [1]}"#,
                &["data: Required value: data must be a valid JSON object"],
            ),
        ]);
        let old = cases.created(r#"{"metadata": {"ownerReferences": [{"apiVersion": "apps/v1", "kind": "DaemonSet", "name": "d", "uid": "o", "controller": true}]}}"#);
        assert_eq!(cases.cells(&old), "a|daemonset.apps/d|1|<unknown>");
        cases.check_updates(
            update,
            &old,
            &[
                (r#"{"revision": 2}"#, &[]),
                (r#"{"data": {"b": 1}}"#, &["data: Invalid"]),
            ],
        );
    }
}
