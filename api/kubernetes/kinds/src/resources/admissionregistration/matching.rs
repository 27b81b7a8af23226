//! What the kinds of this group share: how they select requests (rules, selectors, match conditions), and most of their row.

use crate::kind::{Context, Hooks, KindRow};
use crate::resources::checks::Findings;
use crate::resources::selector::label_selector;
use crate::resources::strategy::count_generation;
use cel::admission::{Compiler, Role};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use types::json::{items, set_default, text};
use types::names;

const MAX_MATCH_CONDITIONS: usize = 64;
const OPERATIONS: [&str; 5] = ["*", "CONNECT", "CREATE", "DELETE", "UPDATE"];
pub(super) const FAILURE_POLICIES: &[&str] = &["Fail", "Ignore"];
pub(super) const MATCH_POLICIES: &[&str] = &["Equivalent", "Exact"];
pub(super) const REINVOCATION_POLICIES: &[&str] = &["IfNeeded", "Never"];

pub(super) const ROW: KindRow = KindRow {
    group: "admissionregistration.k8s.io",
    categories: &["api-extensions"],
    namespaced: false,
    unconditional_update: false,
    generation: true,
    ..KindRow::DEFAULT
};

pub(super) const HOOKS: Hooks = Hooks {
    prepare_update,
    warnings,
    ..Hooks::NONE
};

pub(super) fn prepare_update(old: &Value, new: &mut Value, _: &Context) {
    let changed = old["spec"] != new["spec"] || old["webhooks"] != new["webhooks"];
    count_generation(old, new, changed);
}

fn warnings(_: Option<&Value>, object: &Value) -> Vec<String> {
    let warning = "metadata.name: names ending with \".static.k8s.io\" are reserved for static manifest-based configurations \
        and cannot be managed via the API";
    let is_static = text(&object["metadata"]["name"]).ends_with(".static.k8s.io");
    is_static.then(|| warning.to_owned()).into_iter().collect()
}

/// For a webhook or a MatchResources.
pub(super) fn default(matcher: &mut Map<String, Value>) {
    set_default(matcher, "matchPolicy", "Equivalent");
    set_default(matcher, "namespaceSelector", json!({}));
    set_default(matcher, "objectSelector", json!({}));
    for key in ["rules", "resourceRules", "excludeResourceRules"] {
        let rules = matcher.get_mut(key).and_then(Value::as_array_mut);
        for rule in rules.into_iter().flatten().filter_map(Value::as_object_mut) {
            set_default(rule, "scope", "*");
        }
    }
}

/// A string out of a closed set, if it is present.
pub(super) fn supported(value: &Value, path: String, values: &[&str], found: &mut Findings) {
    if let Some(value) = value.as_str().filter(|value| !values.contains(value)) {
        found.not_supported(path, value, values);
    }
}

pub(super) fn selectors(matcher: &Value, path: &str, found: &mut Findings) {
    for key in ["namespaceSelector", "objectSelector"] {
        label_selector(&matcher[key], &format!("{path}.{key}"), found);
    }
}

/// A MatchResources.
pub(super) fn match_resources(matcher: &Value, path: &str, found: &mut Findings) {
    supported(
        &matcher["matchPolicy"],
        format!("{path}.matchPolicy"),
        MATCH_POLICIES,
        found,
    );
    selectors(matcher, path, found);
    for key in ["resourceRules", "excludeResourceRules"] {
        for (index, named) in items(&matcher[key]).iter().enumerate() {
            let path = format!("{path}.{key}[{index}]");
            let mut seen = BTreeSet::new();
            for (index, name) in items(&named["resourceNames"]).iter().map(text).enumerate() {
                let at = format!("{path}.resourceNames[{index}]");
                found.all(&at, name, names::path_segment(name, false));
                if !seen.insert(name) {
                    found.duplicate(at, name);
                }
            }
            rule(named, &path, found);
        }
    }
}

/// A deletion has no object to mutate.
pub(super) fn mutating_operations(matcher: &Value, path: &str, found: &mut Findings) {
    let rules = items(&matcher["resourceRules"]).iter();
    for operation in rules.flat_map(|rule| items(&rule["operations"])) {
        let path = format!("{path}.resourceRules.operations");
        supported(
            operation,
            path,
            &["*", "CONNECT", "CREATE", "UPDATE"],
            found,
        );
    }
}

/// A RuleWithOperations.
pub(super) fn rule(rule: &Value, path: &str, found: &mut Findings) {
    for (key, plural) in [
        ("operations", "operations"),
        ("apiGroups", "API groups"),
        ("apiVersions", "API versions"),
    ] {
        let (values, at) = (items(&rule[key]), format!("{path}.{key}"));
        if values.is_empty() {
            found.required(&at, "");
        }
        if values.len() > 1 && values.iter().any(|value| value == "*") {
            found.invalid(
                &at,
                values,
                format!("if '*' is present, must not specify other {plural}"),
            );
        }
        for (index, value) in values.iter().enumerate() {
            match key {
                "operations" => supported(value, format!("{at}[{index}]"), &OPERATIONS, found),
                "apiVersions" if value == "" => found.required(format!("{at}[{index}]"), ""),
                _ => {}
            }
        }
    }
    resources(
        items(&rule["resources"]),
        &format!("{path}.resources"),
        found,
    );
    supported(
        &rule["scope"],
        format!("{path}.scope"),
        &["*", "Cluster", "Namespaced"],
        found,
    );
}

/// No entry may be covered by a wildcard before it.
fn resources(resources: &[Value], path: &str, found: &mut Findings) {
    if resources.is_empty() {
        found.required(path, "");
    }
    let mut seen = BTreeSet::new();
    for (index, entry) in resources.iter().map(text).enumerate() {
        let at = format!("{path}[{index}]");
        if entry.is_empty() {
            found.required(&at, "");
        }
        if let Some((resource, subresource)) = entry.split_once('/') {
            for wildcard in [format!("{resource}/*"), format!("*/{subresource}")] {
                if seen.contains(wildcard.as_str()) {
                    found.invalid(
                        &at,
                        entry,
                        format!("if '{wildcard}' is present, must not specify {entry}"),
                    );
                }
            }
        }
        seen.insert(entry);
    }
    if resources.len() > 1 && seen.contains("*/*") {
        found.invalid(
            path,
            resources,
            "if '*/*' is present, must not specify other resources",
        );
    }
    // Kubernetes looks only at the last entry without a subresource, and so accepts `["pods", "*"]`.
    let mut plain = resources.iter().map(text);
    let last = plain.rfind(|entry| !entry.is_empty() && !entry.contains('/'));
    if seen.contains("*") && last != Some("*") {
        found.invalid(
            path,
            resources,
            "if '*' is present, must not specify other resources without subresources",
        );
    }
}

pub(super) fn match_conditions(
    conditions: &Value,
    path: &str,
    has_params: bool,
    found: &mut Findings,
) {
    let conditions = items(conditions);
    if conditions.len() > MAX_MATCH_CONDITIONS {
        found.too_many(path, conditions.len(), MAX_MATCH_CONDITIONS);
    }
    let compiler = Compiler::new(has_params, false);
    let mut seen = BTreeSet::new();
    for (index, condition) in conditions.iter().enumerate() {
        let at = |field: &str| format!("{path}[{index}].{field}");
        let source = text(&condition["expression"]).trim();
        expression(
            &compiler,
            source,
            Role::Condition,
            at("expression"),
            "",
            found,
        );
        match text(&condition["name"]) {
            "" => found.required(at("name"), ""),
            name => {
                found.all(&at("name"), name, names::qualified_name(name));
                if !seen.insert(name) {
                    found.duplicate(at("name"), name);
                }
            }
        }
    }
}

/// A required expression. `missing` is the detail if it is blank.
pub(super) fn expression(
    compiler: &Compiler,
    source: &str,
    role: Role,
    path: String,
    missing: &str,
    found: &mut Findings,
) {
    if source.trim().is_empty() {
        found.required(path, missing);
    } else if let Err(detail) = compiler.compile(source, role) {
        found.invalid(path, source, detail);
    }
}
