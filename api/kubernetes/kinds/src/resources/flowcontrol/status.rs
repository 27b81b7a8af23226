//! How both kinds of the group treat their status, which is a list of conditions.

use crate::kind::Context;
use crate::resources::checks::Findings;
use crate::resources::strategy::{count_generation, keep_status};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use types::error::FieldError;
use types::json::{items, text};

pub(super) fn prepare_create(object: &mut Value, _: &Context) {
    object["status"] = json!({});
}

pub(super) fn prepare_update(old: &Value, new: &mut Value, _: &Context) {
    keep_status(old, new);
    let changed = old["spec"] != new["spec"];
    count_generation(old, new, changed);
}

pub(super) fn validate_status(_: &Value, new: &Value) -> Vec<FieldError> {
    let (mut found, mut seen) = (Findings::new(), BTreeSet::new());
    for (index, condition) in items(&new["status"]["conditions"]).iter().enumerate() {
        let (path, name) = (
            format!("status.conditions[{index}].type"),
            text(&condition["type"]),
        );
        if !seen.insert(name) {
            found.duplicate(&path, name);
        }
        if name.is_empty() {
            found.required(&path, "");
        }
    }
    found.0
}
