//! The CustomResourceDefinition of ClusterSettings, which the leader installs. Its schema follows from the table.

use crate::kind::Kind;
use crate::setting::Setting;
use crate::table;
use serde_json::{Value, json};
use types::cluster_settings::{DEFINITION_NAME, GROUP, KIND, PLURAL};

pub const VERSION: &str = "v1";

/// As it is stored. It is established from the start, so that the settings can be edited also while no controller runs.
pub fn definition(now: &str) -> Value {
    let fields = Value::from_iter(table::all().map(|setting| (setting.field, field(setting))));
    let spec = json!({
        "type": "object", "properties": fields,
        "description": "Each field stands for a flag of 'reckon server'. That flag overrides it on its own server.",
    });
    let schema = json!({
        "type": "object", "properties": {"spec": spec},
        "description": "The settings that all servers share. The only object is named cluster, and only system:masters changes it.",
    });

    let names = json!({"plural": PLURAL, "singular": PLURAL, "kind": KIND, "listKind": format!("{KIND}List")});
    let condition = |name: &str, reason: &str, message: &str| json!({"type": name, "status": "True", "lastTransitionTime": now, "reason": reason, "message": message});
    json!({
        "kind": "CustomResourceDefinition", "apiVersion": "apiextensions.k8s.io/v1",
        "metadata": {"name": DEFINITION_NAME, "generation": 1},
        "spec": {
            "group": GROUP, "names": names, "scope": "Cluster", "conversion": {"strategy": "None"},
            "versions": [{"name": VERSION, "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}],
        },
        "status": {
            "conditions": [
                condition("NamesAccepted", "NoConflicts", "no conflicts found"),
                condition("Established", "InitialNamesAccepted", "the initial names have been accepted"),
            ],
            "acceptedNames": names, "storedVersions": [VERSION],
        },
    })
}

fn field(setting: &Setting) -> Value {
    let mut description = format!("{}. Flag: --{}.", setting.description(), setting.flag);
    if setting.is_fixed {
        description += " No edit changes it.";
    } else if setting.needs_restart {
        description += " A change needs a restart of each server.";
    } else if matches!(setting.kind, Kind::HostFile | Kind::OutputFile) {
        description += " Only flags set the path; an edit may clear it.";
    }

    let mut schema = setting.kind.schema();
    schema["description"] = description.into();
    schema
}
