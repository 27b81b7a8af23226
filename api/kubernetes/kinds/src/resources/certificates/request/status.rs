//! The status of a signing request. Approvers write its conditions through `approval`, and signers the rest through `status`.

use super::pem;
use crate::kind::{Checked, Context, Kind, keep_all_but_status};
use crate::resources::checks::Findings;
use crate::resources::formats::{indexed, items_mut};
use crate::resources::metadata;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use types::conditions::find;
use types::error::{FieldError, StatusError};
use types::json::{items, take_from, text};

const PATH: &str = "status.conditions";
/// The conditions that only `approval` may add.
const DECISIONS: [&str; 2] = ["Approved", "Denied"];
/// The conditions that are always true, and are never removed.
const FINAL: [&str; 3] = ["Approved", "Denied", "Failed"];

/// The `approval` subresource: like a status update, but it changes only the conditions.
pub fn update_approval(
    kind: &Kind,
    old: &Value,
    new: &mut Value,
    context: &Context,
) -> Checked<Vec<String>> {
    metadata::prepare_update(old, new);
    keep_all_but_status(old, new);
    take_from(&old["status"], &mut new["status"], "certificate");
    fill_times(old, new, context);
    let mut found = Findings(metadata::validate_update(old, new));
    found.extend(metadata::validate(kind, new));
    validate_conditions(old, new, &mut found);
    if found.0.is_empty() {
        Ok(Vec::new())
    } else {
        Err(StatusError::invalid(
            &kind.group,
            &kind.kind,
            text(&new["metadata"]["name"]),
            &found.0,
        ))
    }
}

pub(super) fn prepare(old: &Value, new: &mut Value, context: &Context) {
    keep_all_but_status(old, new);
    let decisions = DECISIONS.map(|name| find(&old["status"], name));
    for condition in items_mut(new, "/status/conditions") {
        if let Some(decision) = decisions
            .iter()
            .flatten()
            .find(|decision| decision["type"] == condition["type"])
        {
            *condition = (*decision).clone();
        }
    }
    fill_times(old, new, context);
}

fn fill_times(old: &Value, new: &mut Value, context: &Context) {
    let old: BTreeMap<_, _> = items(&old["status"]["conditions"])
        .iter()
        .map(|old| (text(&old["type"]), old))
        .collect();
    for condition in items_mut(new, "/status/conditions") {
        if condition["lastUpdateTime"].is_null() {
            condition["lastUpdateTime"] = json!(context.now);
        }
        if condition["lastTransitionTime"].is_null() {
            let same = old
                .get(text(&condition["type"]))
                .filter(|old| old["status"] == condition["status"]);
            let since = same.and_then(|old| old["lastTransitionTime"].as_str());
            condition["lastTransitionTime"] = json!(since.unwrap_or(&context.now));
        }
    }
}

pub(super) fn validate(old: &Value, new: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    validate_conditions(old, new, &mut found);
    let (old, new) = (&old["status"], &new["status"]);
    for name in DECISIONS {
        if find(old, name).is_none() && find(new, name).is_some() {
            found.forbidden(
                PATH,
                format!("updates may not add a condition of type {name:?}"),
            );
        }
    }
    if old["certificate"] == new["certificate"] {
        return found.0;
    }
    if !old["certificate"].is_null() {
        found.forbidden(
            "status.certificate",
            "updates may not modify existing certificate content",
        );
    } else if let Err(why) = pem::check_certificates(&new["certificate"]) {
        found.invalid("status.certificate", "<certificate data>", why);
    }
    found.0
}

fn validate_conditions(old: &Value, new: &Value, found: &mut Findings) {
    let conditions = &new["status"]["conditions"];
    for (at, condition) in indexed(conditions, PATH) {
        let name = text(&condition["type"]);
        found.requires_fields(&at, condition, &["type"]);
        let states: &[&str] = if FINAL.contains(&name) {
            &["True"]
        } else {
            &["False", "True", "Unknown"]
        };
        found.one_of(format!("{at}.status"), &condition["status"], states);
    }
    if DECISIONS
        .iter()
        .all(|it| find(&new["status"], it).is_some())
    {
        let [approved, denied] = DECISIONS.map(|it| format!(r#"conditions[{{"type": "{it}"}}]"#));
        found.invalid(
            PATH,
            format!("{{{approved}, {denied}}}"),
            format!("must specify at most one of: `{approved}`, `{denied}`"),
        );
    }
    found.distinct(
        PATH,
        ".type",
        items(conditions).iter().map(|condition| &condition["type"]),
    );
    for name in FINAL {
        if find(&old["status"], name).is_some() && find(&new["status"], name).is_none() {
            found.forbidden(
                PATH,
                format!("updates may not remove a condition of type {name:?}"),
            );
        }
    }
}
