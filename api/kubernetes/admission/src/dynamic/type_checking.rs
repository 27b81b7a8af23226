//! A ValidatingAdmissionPolicy's `status.typeChecking`: its validations, checked against the schemas of the kinds that its rules name.

use super::params::ParamKind;
use cel::admission::Compiler;
use kinds::catalog::Catalog;
use kinds::kind::Kind;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use types::json::{items, text};

/// The kinds that a policy is checked against, as in Kubernetes.
const MAX_KINDS: usize = 10;

/// The policy's new status. None if it has the status of its generation already.
pub fn checked_status(policy: &Value, catalog: &Catalog) -> Option<Value> {
    let (generation, mut status) = (&policy["metadata"]["generation"], policy["status"].clone());
    if generation.as_i64() <= status["observedGeneration"].as_i64() {
        return None;
    }
    status["observedGeneration"] = generation.clone();
    status["typeChecking"] = match warnings(&policy["spec"], catalog) {
        warnings if warnings.is_empty() => json!({}),
        warnings => json!({"expressionWarnings": warnings}),
    };
    Some(status)
}

fn warnings(spec: &Value, catalog: &Catalog) -> Vec<Value> {
    let param_kind = ParamKind::of(&spec["paramKind"]);
    let params = param_kind
        .as_ref()
        .and_then(|kind| kind.resolve(catalog).ok());
    let compilers = kinds(spec, catalog).into_iter().map(|(name, kind)| {
        let compiler = Compiler::new(param_kind.is_some(), true);
        let mut compiler = compiler.typed(kind.schema(), params.map(Kind::schema));
        for variable in items(&spec["variables"]) {
            // A variable with an error is of type dyn.
            let _ = compiler.add_variable(text(&variable["name"]), text(&variable["expression"]));
        }
        (name, compiler)
    });
    let compilers = Vec::from_iter(compilers);
    let mut warnings = Vec::new();
    for (index, validation) in items(&spec["validations"]).iter().enumerate() {
        for field in ["expression", "messageExpression"] {
            let source = text(&validation[field]);
            let compilers = compilers.iter().filter(|_| !source.is_empty());
            let problems = compilers.filter_map(|((group, version, kind), compiler)| {
                let problem = compiler.problem(source)?;
                Some(format!("{group}/{version}, Kind={kind}: {problem}\n"))
            });
            let warning = Vec::from_iter(problems).join("\n");
            if !warning.is_empty() {
                let path = format!("spec.validations[{index}].{field}");
                warnings.push(json!({"fieldRef": path, "warning": warning}));
            }
        }
    }
    warnings
}

/// By group, version and kind. Wildcards and subresources name none.
fn kinds<'a>(
    spec: &Value,
    catalog: &'a Catalog,
) -> BTreeMap<(&'a str, &'a str, &'a str), &'a Kind> {
    let rules = items(&spec["matchConstraints"]["resourceRules"]);
    let is_named = |kind: &&Kind| {
        rules.iter().any(|rule| {
            let lists = |field: &str, name: &str| items(&rule[field]).iter().any(|one| one == name);
            lists("apiGroups", &kind.group)
                && lists("apiVersions", kind.version())
                && lists("resources", &kind.plural)
        })
    };
    let named = catalog.served().iter().filter(is_named).take(MAX_KINDS);
    named
        .map(|kind| {
            (
                (kind.group.as_str(), kind.version(), kind.kind.as_str()),
                kind,
            )
        })
        .collect()
}
