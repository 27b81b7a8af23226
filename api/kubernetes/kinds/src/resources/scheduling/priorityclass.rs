//! PriorityClass: a name for a pod priority and a preemption policy.

use crate::kind::{Column, Hooks, KindRow};
use crate::resources::checks::Findings;
use crate::restore::RestoreHooks;
use crate::table::{AGE, NAME, age, column, name};
use serde_json::{Value, json};
use types::error::FieldError;
use types::json::{ensure_map, set_default, text};

/// The name in the store.
pub const RESOURCE: &str = "scheduling.k8s.io/priorityclasses";
pub const DEFAULT_POLICY: &str = "PreemptLowerPriority";
const USER_VALUE_MAX: i64 = 1_000_000_000;

/// A class that every cluster has.
pub struct SystemClass {
    pub name: &'static str,
    pub value: i64,
    pub description: &'static str,
}

pub const SYSTEM_CLASSES: &[SystemClass] = &[
    SystemClass {
        name: "system-node-critical",
        value: 2_000_001_000,
        description: "Used for system critical pods that must not be moved from their current node.",
    },
    SystemClass {
        name: "system-cluster-critical",
        value: 2_000_000_000,
        description: "Used for system critical pods that must run in the cluster, but can be moved to another node if necessary.",
    },
];

impl SystemClass {
    pub fn named(name: &str) -> Option<&'static Self> {
        SYSTEM_CLASSES.iter().find(|class| class.name == name)
    }

    pub fn to_object(&self) -> Value {
        json!({
            "kind": "PriorityClass", "apiVersion": "scheduling.k8s.io/v1", "metadata": {"name": self.name},
            "value": self.value, "description": self.description, "preemptionPolicy": DEFAULT_POLICY,
        })
    }
}

pub static KIND: KindRow = KindRow {
    group: "scheduling.k8s.io",
    kind: "PriorityClass",
    plural: "priorityclasses",
    singular: "priorityclass",
    short_names: &["pc"],
    namespaced: false,
    schema: "io.k8s.api.scheduling.v1.PriorityClass",
    columns: COLUMNS,
    generation: true,
    hooks: Hooks {
        default: |class| set_default(ensure_map(class), "preemptionPolicy", DEFAULT_POLICY),
        validate,
        validate_update,
        cells,
        restore: &PriorityClassRestore,
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

const COLUMNS: &[Column] = &[
    NAME,
    column(
        "Value",
        "integer",
        0,
        "value represents the integer value of this priority class. This is the actual priority that pods receive when they have the name of this class in their pod spec.",
    ),
    column(
        "Global-Default",
        "boolean",
        0,
        "globalDefault specifies whether this PriorityClass should be considered as the default priority for pods that do not have any priority class. Only one PriorityClass can be marked as `globalDefault`. However, if more than one PriorityClasses exists with their `globalDefault` field set to true, the smallest value of such global default PriorityClasses will be used as the default priority.",
    ),
    AGE,
    column(
        "PreemptionPolicy",
        "string",
        0,
        "preemptionPolicy is the Policy for preempting pods with lower priority. One of Never, PreemptLowerPriority. Defaults to PreemptLowerPriority if unset.",
    ),
];

pub fn value(class: &Value) -> i64 {
    class["value"].as_i64().unwrap_or_default()
}

fn cells(class: &Value, now_ms: i64) -> Vec<Value> {
    vec![
        name(class),
        json!(value(class)),
        json!(class["globalDefault"] == true),
        age(class, now_ms),
        json!(text(&class["preemptionPolicy"])),
    ]
}

fn validate(class: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    let name = text(&class["metadata"]["name"]);
    if name.starts_with("system-") {
        let fault = match SystemClass::named(name) {
            None => Some(format!("{name} is not a known system priority class")),
            Some(system) if system.value != value(class) => Some(format!(
                "value of {name} PriorityClass must be {}",
                system.value
            )),
            Some(_) if class["globalDefault"] == true => Some(format!(
                "globalDefault of {name} PriorityClass must be false"
            )),
            Some(_) => None,
        };
        if let Some(fault) = fault {
            let why = format!(
                "priority class names with 'system-' prefix are reserved for system use only. error: {fault}"
            );
            found.forbidden("metadata.name", why);
        }
    } else if value(class) > USER_VALUE_MAX {
        found.forbidden(
            "value",
            format!("maximum allowed value of a user defined priority is {USER_VALUE_MAX}"),
        );
    }
    found.one_of(
        "preemptionPolicy",
        &class["preemptionPolicy"],
        &[DEFAULT_POLICY, "Never"],
    );
    found.0
}

fn validate_update(old: &Value, new: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    found.immutable("value", &json!(value(old)), &json!(value(new)));
    found.immutable(
        "preemptionPolicy",
        &old["preemptionPolicy"],
        &new["preemptionPolicy"],
    );
    found.0
}

#[derive(Debug)]
struct PriorityClassRestore;

impl RestoreHooks for PriorityClassRestore {
    fn is_permanent(&self, name: &str) -> bool {
        SystemClass::named(name).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::sample::Sample;

    #[test]
    fn classes_are_defaulted_validated_and_printed() {
        let class = Sample::new(&KIND, "{value: 7}");
        assert_eq!(class.row(), "a|7|false|5s|PreemptLowerPriority");
        class.check_creates(&[
            ("{value: 1000000001}", &["value: maximum allowed"]),
            (
                "{preemptionPolicy: Always}",
                &["preemptionPolicy: Unsupported"],
            ),
            (
                "{metadata: {name: system-mine}}",
                &["metadata.name: not a known system priority class"],
            ),
            (
                "{metadata: {name: system-node-critical}}",
                &["metadata.name: must be 2000001000"],
            ),
            (
                "{metadata: {name: system-node-critical}, value: 2000001000}",
                &[],
            ),
            (
                "{metadata: {name: system-node-critical}, value: 2000001000, globalDefault: true}",
                &["metadata.name: must be false"],
            ),
        ]);
        class.check_updates(&[
            ("{globalDefault: true}", &[]),
            (
                "{value: 8, preemptionPolicy: Never}",
                &[
                    "value: 8: field is immutable",
                    "preemptionPolicy: immutable",
                ],
            ),
        ]);
        assert_eq!(
            ["a", "system-node-critical"].map(|name| PriorityClassRestore.is_permanent(name)),
            [false, true]
        );
    }
}
