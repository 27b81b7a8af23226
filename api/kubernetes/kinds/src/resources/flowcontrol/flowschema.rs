//! FlowSchema: assigns requests to a priority level, and divides them into flows.

use super::defaults::{EXEMPT, flow_schemas, mandatory};
use super::status::{prepare_create, prepare_update, validate_status};
use crate::kind::{Column, Hooks, KindRow, Subresource};
use crate::resources::checks::Findings;
use crate::table::{AGE, NAME, age, column, name};
use serde_json::{Value, json};
use types::error::FieldError;
use types::json::{ensure_map, items, set_default_zero, text};
use types::{conditions, names};

pub static KIND: KindRow = KindRow {
    group: "flowcontrol.apiserver.k8s.io",
    kind: "FlowSchema",
    plural: "flowschemas",
    singular: "flowschema",
    namespaced: false,
    subresources: &[Subresource::Status],
    schema: "io.k8s.api.flowcontrol.v1.FlowSchema",
    columns: COLUMNS,
    generation: true,
    hooks: Hooks {
        default,
        prepare_create,
        prepare_update,
        validate,
        validate_status,
        cells,
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

const COLUMNS: &[Column] = &[
    NAME,
    column(
        "PriorityLevel",
        "string",
        0,
        "The priority level of the requests that match.",
    ),
    column(
        "MatchingPrecedence",
        "string",
        0,
        "Of the schemas that match a request, the one with the lowest value applies.",
    ),
    column(
        "DistinguisherMethod",
        "string",
        0,
        "How the requests are divided into flows.",
    ),
    AGE,
    column(
        "MissingPL",
        "string",
        0,
        "Whether the priority level does not exist.",
    ),
];
const MAX_PRECEDENCE: i64 = 10_000;
const VERBS: &[&str] = &[
    "create",
    "delete",
    "deletecollection",
    "get",
    "list",
    "patch",
    "proxy",
    "update",
    "watch",
];
/// Each kind of subject, with the field that describes it.
const SUBJECTS: [(&str, &str); 3] = [
    ("ServiceAccount", "serviceAccount"),
    ("User", "user"),
    ("Group", "group"),
];

fn cells(object: &Value, now_ms: i64) -> Vec<Value> {
    let spec = &object["spec"];
    let dangling = conditions::find(&object["status"], "Dangling");
    vec![
        name(object),
        json!(text(&spec["priorityLevelConfiguration"]["name"])),
        json!(spec["matchingPrecedence"].as_i64().unwrap_or_default()),
        json!(
            spec["distinguisherMethod"]["type"]
                .as_str()
                .unwrap_or("<none>")
        ),
        age(object, now_ms),
        json!(dangling.map_or("?", |condition| text(&condition["status"]))),
    ]
}

fn default(object: &mut Value) {
    set_default_zero(ensure_map(&mut object["spec"]), "matchingPrecedence", 1_000);
}

fn validate(object: &Value) -> Vec<FieldError> {
    let (spec, name) = (&object["spec"], text(&object["metadata"]["name"]));
    let mut found = Findings::new();
    let precedence = spec["matchingPrecedence"].as_i64().unwrap_or_default();
    let problem = match precedence {
        ..=0 => Some("must be a positive value".to_owned()),
        1 if name != EXEMPT => {
            Some("only the schema named 'exempt' may have matchingPrecedence 1".to_owned())
        }
        1..=MAX_PRECEDENCE => None,
        _ => Some(format!("must not be greater than {MAX_PRECEDENCE}")),
    };
    if let Some(problem) = problem {
        found.invalid("spec.matchingPrecedence", precedence, problem);
    }
    let (method, methods) = (&spec["distinguisherMethod"], ["ByNamespace", "ByUser"]);
    if !method.is_null() && !methods.contains(&text(&method["type"])) {
        found.not_supported("spec.distinguisherMethod.type", method.clone(), &methods);
    }
    let path = "spec.priorityLevelConfiguration.name";
    match text(&spec["priorityLevelConfiguration"]["name"]) {
        "" => found.required(path, "must reference a priority level"),
        level => found.all(path, level, names::subdomain(level)),
    }
    for (path, rule) in indexed(spec, "spec", "rules") {
        validate_rule(rule, &path, &mut found);
    }
    if mandatory(flow_schemas, name).is_some_and(|fixed| fixed["spec"] != *spec) {
        found.invalid(
            "spec",
            spec.clone(),
            format!("spec of '{name}' must equal the fixed value"),
        );
    }
    found.0
}

/// The items of the list `field`, each with its path.
fn indexed<'a>(parent: &'a Value, path: &str, field: &str) -> Vec<(String, &'a Value)> {
    let list = items(&parent[field]).iter().enumerate();
    Vec::from_iter(list.map(|(index, item)| (format!("{path}.{field}[{index}]"), item)))
}

fn validate_rule(rule: &Value, path: &str, found: &mut Findings) {
    if items(&rule["subjects"]).is_empty() {
        found.required(
            format!("{path}.subjects"),
            "subjects must contain at least one value",
        );
    }
    for (path, subject) in indexed(rule, path, "subjects") {
        validate_subject(subject, &path, found);
    }
    let resources = indexed(rule, path, "resourceRules");
    let others = indexed(rule, path, "nonResourceRules");
    if resources.is_empty() && others.is_empty() {
        found.required(
            path,
            "at least one of resourceRules and nonResourceRules has to be non-empty",
        );
    }
    for (path, rule) in resources {
        validate_resource_rule(rule, &path, found);
    }
    for (path, rule) in others {
        validate_verbs(rule, &path, found);
        let required = Some("nonResourceURLs must contain at least one value");
        for (path, url) in explicit(
            rule,
            &path,
            "nonResourceURLs",
            "non-resource URLs",
            required,
            found,
        ) {
            if let Some(problem) = url_problem(text(url)) {
                found.invalid(path, url.clone(), problem);
            }
        }
    }
}

fn validate_resource_rule(rule: &Value, path: &str, found: &mut Findings) {
    validate_verbs(rule, path, found);
    let required = Some("resource rules must supply at least one api group");
    explicit(rule, path, "apiGroups", "api groups", required, found);
    let required = Some("resource rules must supply at least one resource");
    explicit(rule, path, "resources", "resources", required, found);
    let required = (rule["clusterScope"] != true)
        .then_some("resource rules that are not cluster scoped must supply at least one namespace");
    for (path, namespace) in explicit(rule, path, "namespaces", "namespaces", required, found) {
        for problem in names::label(text(namespace)) {
            let detail =
                format!("each member of this list must be '*' or a DNS-1123 label; {problem}");
            found.invalid(&path, namespace.clone(), detail);
        }
    }
}

fn validate_verbs(rule: &Value, path: &str, found: &mut Findings) {
    let required = Some("verbs must contain at least one value");
    let verbs = explicit(rule, path, "verbs", "verbs", required, found);
    if verbs.iter().any(|(_, verb)| !VERBS.contains(&text(verb))) {
        found.not_supported(format!("{path}.verbs"), rule["verbs"].clone(), VERBS);
    }
}

/// Checks a list in which `*` must stand alone, and returns its items unless it has a `*`.
fn explicit<'a>(
    rule: &'a Value,
    path: &str,
    field: &str,
    noun: &str,
    required: Option<&str>,
    found: &mut Findings,
) -> Vec<(String, &'a Value)> {
    let list = indexed(rule, path, field);
    if let Some(detail) = required.filter(|_| list.is_empty()) {
        found.required(format!("{path}.{field}"), detail);
    }
    if list.iter().all(|(_, item)| *item != "*") {
        return list;
    }
    if list.len() > 1 {
        let detail = format!("if '*' is present, must not specify other {noun}");
        found.invalid(format!("{path}.{field}"), rule[field].clone(), detail);
    }
    Vec::new()
}

fn url_problem(url: &str) -> Option<&'static str> {
    let problems = [
        (url.is_empty(), "must not be empty"),
        (!url.starts_with('/'), "must start with slash"),
        (url.contains(' '), "must not contain white-space"),
        (url.contains("//"), "must not contain double slash"),
        (
            url.trim_suffix("/*").contains('*'),
            "wildcard can only do suffix matching",
        ),
    ];
    let mut problems = problems.into_iter();
    problems.find_map(|(holds, problem)| holds.then_some(problem))
}

fn validate_subject(subject: &Value, path: &str, found: &mut Findings) {
    let kind = text(&subject["kind"]);
    let Some((_, field)) = SUBJECTS.iter().find(|(own, _)| *own == kind) else {
        return found.not_supported(
            format!("{path}.kind"),
            kind,
            &["Group", "ServiceAccount", "User"],
        );
    };
    let (own, own_path) = (&subject[field], format!("{path}.{field}"));
    if own.is_null() {
        found.required(
            own_path,
            format!("{field} is required when subject kind is '{kind}'"),
        );
    } else {
        let (is_account, name_path) = (kind == "ServiceAccount", format!("{own_path}.name"));
        match text(&own["name"]) {
            "" => found.required(name_path, ""),
            name if is_account && name != "*" => {
                found.all(&name_path, name, names::subdomain(name))
            }
            _ => {}
        }
        let path = format!("{own_path}.namespace");
        match text(&own["namespace"]) {
            _ if !is_account => {}
            "" => found.required(path, "must specify namespace for service account"),
            namespace => found.all(&path, namespace, names::label(namespace)),
        }
    }
    for (other, field) in SUBJECTS {
        if other != kind && !subject[field].is_null() {
            let detail = format!("{field} is forbidden when subject kind is not '{other}'");
            found.forbidden(format!("{path}.{field}"), detail);
        }
    }
}
