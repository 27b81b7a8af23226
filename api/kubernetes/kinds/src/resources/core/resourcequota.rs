//! ResourceQuota: upper bounds on what the objects of a namespace may request in total.

use super::resource_names;
use crate::kind::{Column, Hooks, KindRow, Subresource};
use crate::resources::checks::{Findings, IMMUTABLE, NOT_NEGATIVE};
use crate::resources::strategy::keep_status;
use crate::table::{AGE, NAME, age, column, name};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use types::error::FieldError;
use types::json::{entries, items, text};
use types::quantity::Quantity;

pub static KIND: KindRow = KindRow {
    kind: "ResourceQuota",
    plural: "resourcequotas",
    singular: "resourcequota",
    short_names: &["quota"],
    subresources: &[Subresource::Status],
    schema: "io.k8s.api.core.v1.ResourceQuota",
    columns: COLUMNS,
    returns_deleted: true,
    hooks: Hooks {
        default,
        prepare_create: |object, _| object["status"] = json!({}),
        prepare_update: |old, new, _| keep_status(old, new),
        validate,
        validate_update,
        validate_status,
        warnings,
        cells,
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

const COLUMNS: &[Column] = &[
    NAME,
    column(
        "Request",
        "string",
        0,
        "Request represents a minimum amount of cpu/memory that a container may consume.",
    ),
    column(
        "Limit",
        "string",
        0,
        "Limits control the maximum amount of cpu/memory that a container may use independent of contention on the node.",
    ),
    AGE,
];

/// The scopes that take no values.
const FLAG_SCOPES: &[&str] = &[
    "Terminating",
    "NotTerminating",
    "BestEffort",
    "NotBestEffort",
    "CrossNamespacePodAffinity",
];
const POD_RESOURCES: &[&str] = &[
    "pods",
    "cpu",
    "memory",
    "requests.cpu",
    "requests.memory",
    "limits.cpu",
    "limits.memory",
];
/// Each error repeats the whole list, so only this many of its entries are reported.
const SCOPE_ERRORS_MAX: usize = 20;

fn cells(object: &Value, now_ms: i64) -> Vec<Value> {
    let status = &object["status"];
    let mut hard = Vec::from_iter(entries(&status["hard"]));
    hard.sort_by_key(|(resource, _)| *resource);
    let [requests, limits] = [false, true].map(|of_limits| {
        let shown = hard
            .iter()
            .filter(|(resource, _)| resource.starts_with("limits.") == of_limits);
        let shown = shown.map(|(resource, hard)| {
            let used = status["used"][*resource].as_str().unwrap_or("0");
            format!("{resource}: {used}/{}", text(hard))
        });
        json!(Vec::from_iter(shown).join(", "))
    });
    vec![name(object), requests, limits, age(object, now_ms)]
}

fn default(object: &mut Value) {
    for list in ["/spec/hard", "/status/hard", "/status/used"] {
        resource_names::round_up(object.pointer_mut(list));
    }
}

fn validate(object: &Value) -> Vec<FieldError> {
    let spec = &object["spec"];
    let mut found = Findings::new();
    validate_amounts(&spec["hard"], "spec.hard", &mut found);
    let standard = entries(&spec["hard"]).map(|(resource, _)| resource.as_str());
    let standard =
        Vec::from_iter(standard.filter(|resource| resource_names::is_standard_for_quota(resource)));
    let (scopes, selector) = (&spec["scopes"], &spec["scopeSelector"]);
    let mut problems = Vec::new();
    for scope in scope_names(scopes) {
        match misapplied(scope, &standard) {
            None => problems.push("unsupported scope"),
            Some(count) => problems.extend(std::iter::repeat_n(
                "unsupported scope applied to resource",
                count,
            )),
        }
    }
    if are_conflicting(&scope_names(scopes)) {
        problems.push("conflicting scopes");
    }
    for problem in problems.into_iter().take(SCOPE_ERRORS_MAX) {
        found.invalid("spec.scopes", scopes.clone(), problem);
    }
    let (path, expressions) = (
        "spec.scopeSelector.matchExpressions",
        items(&selector["matchExpressions"]),
    );
    let selected: BTreeSet<&str> = expressions
        .iter()
        .map(|one| text(&one["scopeName"]))
        .collect();
    for scope in &selected {
        let Some(count) = misapplied(scope, &standard) else {
            found.invalid(format!("{path}.scopeName"), *scope, "unsupported scope");
            continue;
        };
        for _ in 0..count.min(SCOPE_ERRORS_MAX) {
            found.invalid(
                path,
                selector.clone(),
                "unsupported scope applied to resource",
            );
        }
    }
    for expression in expressions {
        validate_expression(expression, path, &mut found);
    }
    if are_conflicting(&selected) {
        found.invalid(path, scopes.clone(), "conflicting scopes");
    }
    found.0
}

fn scope_names(scopes: &Value) -> BTreeSet<&str> {
    items(scopes).iter().map(text).collect()
}

/// How many of these standard resources a scope cannot restrict. None for an unknown scope.
fn misapplied(scope: &str, resources: &[&str]) -> Option<usize> {
    let allowed: &[&str] = match scope {
        "BestEffort" => &["pods"],
        "VolumeAttributesClass" => &["persistentvolumeclaims", "requests.storage"],
        _ if scope == "PriorityClass" || FLAG_SCOPES.contains(&scope) => POD_RESOURCES,
        _ => return None,
    };
    Some(
        resources
            .iter()
            .filter(|resource| !allowed.contains(resource))
            .count(),
    )
}

fn are_conflicting(scopes: &BTreeSet<&str>) -> bool {
    let pairs = [
        ["BestEffort", "NotBestEffort"],
        ["Terminating", "NotTerminating"],
    ];
    pairs
        .iter()
        .any(|pair| pair.iter().all(|scope| scopes.contains(scope)))
}

fn validate_expression(expression: &Value, path: &str, found: &mut Findings) {
    let (operator, values) = (text(&expression["operator"]), &expression["values"]);
    if operator != "Exists" && FLAG_SCOPES.contains(&text(&expression["scopeName"])) {
        found.invalid(
            format!("{path}.operator"),
            operator,
            "must be 'Exists' when scope is any of ResourceQuotaScopeTerminating, ResourceQuotaScopeNotTerminating, \
             ResourceQuotaScopeBestEffort, ResourceQuotaScopeNotBestEffort or ResourceQuotaScopeCrossNamespacePodAffinity",
        );
    }
    match (operator, items(values).is_empty()) {
        ("In" | "NotIn", false) | ("Exists" | "DoesNotExist", true) => {}
        ("In" | "NotIn", true) => found.required(
            format!("{path}.values"),
            "must be at least one value when `operator` is 'In' or 'NotIn' for scope selector",
        ),
        ("Exists" | "DoesNotExist", false) => found.invalid(
            format!("{path}.values"),
            values.clone(),
            "must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope selector",
        ),
        _ => found.invalid(
            format!("{path}.operator"),
            operator,
            "not a valid selector operator",
        ),
    }
}

fn validate_amounts(list: &Value, path: &str, found: &mut Findings) {
    for (resource, amount) in entries(list) {
        let path = format!("{path}[{resource}]");
        resource_names::validate(resource, &path, found);
        if !resource.contains('/') && !resource_names::is_standard_for_quota(resource) {
            found.invalid(
                &*path,
                resource.as_str(),
                "must be a standard resource for quota",
            );
        }
        let Some(quantity) = Quantity::from_json(amount) else {
            continue;
        };
        if quantity.sign() < 0 {
            found.invalid(&*path, amount.clone(), NOT_NEGATIVE);
        }
        if resource_names::is_integer(resource) && quantity != Quantity::units(quantity.value()) {
            found.invalid(path, amount.clone(), "must be an integer");
        }
    }
}

fn validate_update(old: &Value, new: &Value) -> Vec<FieldError> {
    let scopes = &new["spec"]["scopes"];
    let mut found = Findings::new();
    if scope_names(&old["spec"]["scopes"]) != scope_names(scopes) {
        found.invalid("spec.scopes", scopes.clone(), IMMUTABLE);
    }
    found.0
}

fn validate_status(_: &Value, new: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    validate_amounts(&new["status"]["hard"], "status.hard", &mut found);
    validate_amounts(&new["status"]["used"], "status.used", &mut found);
    found.0
}

fn warnings(old: Option<&Value>, new: &Value) -> Vec<String> {
    let amount = |name: String| Some((Quantity::from_json(&new["spec"]["hard"][&name])?, name));
    let warning = |resource: &str| {
        let bare = || amount(resource.to_owned()).filter(|_| matches!(resource, "cpu" | "memory"));
        let (request, request_name) = amount(format!("requests.{resource}")).or_else(bare)?;
        let (limit, limit_name) = amount(format!("limits.{resource}"))?;
        (old.is_none() && request > limit).then(|| format!("ResourceQuota {request_name} ({request}) should be less than {limit_name} ({limit})"))
    };
    ["cpu", "memory", "ephemeral-storage"]
        .into_iter()
        .filter_map(warning)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::cases::Cases;
    use crate::resources::strategy::{update, update_status};

    #[test]
    fn validation_warnings_and_cells() {
        let cases = Cases::new(
            &KIND,
            json!({"spec": {"hard": {"pods": "2", "count/jobs.batch": "1"}}}),
        );
        cases.check_creates(&[
            (r#"{"spec": {"hard": {"pods": "1.5", "storage": "1"}}}"#, &["spec.hard[pods]: Invalid value: \"1500m\": must be an integer", "spec.hard[storage]: Invalid"]),
            (r#"{"spec": {"scopes": ["BestEffort"], "hard": {"cpu": "1"}}}"#, &["spec.scopes: Invalid value: [\"BestEffort\"]: unsupported scope applied"]),
            (r#"{"spec": {"scopes": ["Terminating", "NotTerminating"]}}"#, &["spec.scopes: Invalid"]),
            (r#"{"spec": {"scopeSelector": {"matchExpressions": [{"scopeName": "PriorityClass", "operator": "In", "values": ["high"]}]}}}"#, &[]),
            (r#"{"spec": {"scopeSelector": {"matchExpressions": [{"scopeName": "BestEffort", "operator": "In"}]}}}"#, &["spec.scopeSelector.matchExpressions.operator: Invalid", "spec.scopeSelector.matchExpressions.values: Required"]),
        ]);
        assert_eq!(
            cases.warnings(r#"{"spec": {"hard": {"cpu": "2", "limits.cpu": "1"}}}"#),
            ["ResourceQuota cpu (2) should be less than limits.cpu (1)"]
        );
        let old = cases.created("{}");
        cases.check_updates(
            update,
            &old,
            &[(
                r#"{"spec": {"scopes": ["Terminating"]}}"#,
                &["spec.scopes: Invalid value: [\"Terminating\"]: field is immutable"],
            )],
        );
        cases.check_updates(
            update_status,
            &old,
            &[(
                r#"{"status": {"used": {"pods": "-1"}}}"#,
                &["status.used[pods]: Invalid"],
            )],
        );
        let counted = cases.updated(update_status, &old, r#"{"status": {"hard": {"pods": "2", "cpu": "1", "limits.cpu": "4"}, "used": {"pods": "1"}}}"#);
        assert_eq!(
            cases.cells(&counted),
            "a|cpu: 0/1, pods: 1/2|limits.cpu: 0/4|<unknown>"
        );
    }
}
