//! Finds every selector in the schemas of the built-in kinds, and requires a client's malformed one to be refused.

use super::recorded::{context, decoded};
use super::{client_rules, strategy};
use crate::catalog::Catalog;
use crate::kind::{Context, Kind};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use types::json::{entries, items, text};

const SCHEMAS: &str = include_str!("../../../schema/src/data/schemas.json");

/// Kubernetes accepts these too, so manifests may have them. None of them decides which objects a controller owns.
const ACCEPTED: [&str; 3] = [
    "metric.selector",
    "nodeAffinity.preferredDuringSchedulingIgnoredDuringExecution[].preference",
    "allowedTopologies[]",
];

/// These are refused whatever their value.
const FORBIDDEN: [&str; 2] = [
    "spec.jobTemplate.spec.selector",
    "spec.source.inlineVolumeSpec.nodeAffinity",
];

/// One selector of a kind, with a well-formed value and with a stray space in that value.
struct Place {
    path: String,
    well_formed: Value,
    malformed: Value,
}

impl Place {
    fn new(selector: impl Fn(&str) -> Value) -> Self {
        Self {
            path: String::new(),
            well_formed: selector("a"),
            malformed: selector("a "),
        }
    }

    fn inside(self, step: &str, wrap: impl Fn(Value) -> Value) -> Self {
        Self {
            path: format!("{step}{}", self.path),
            well_formed: wrap(self.well_formed),
            malformed: wrap(self.malformed),
        }
    }
}

fn places(schemas: &Value, schema: &Value, field: &str) -> Vec<Place> {
    let reference = text(&schema["ref"]);
    let expressions = |value: &str| json!([{"key": "a", "operator": "In", "values": [value]}]);
    match reference.rsplit('.').next().unwrap_or_default() {
        "" => {}
        "LabelSelector" => {
            return vec![
                Place::new(|value| json!({"matchLabels": {"a": value}})),
                Place::new(|value| json!({"matchExpressions": expressions(value)})),
            ];
        }
        "NodeSelectorTerm" => {
            return vec![Place::new(
                |it| json!({"matchExpressions": expressions(it)}),
            )];
        }
        "TopologySelectorTerm" => {
            let term = |it: &str| json!({"matchLabelExpressions": [{"key": "a", "values": [it]}]});
            return vec![Place::new(term)];
        }
        // It contains itself.
        "JSONSchemaProps" => return Vec::new(),
        _ => return places(schemas, &schemas[reference], field),
    }
    if !schema["values"].is_null() && matches!(field, "selector" | "nodeSelector") {
        return vec![Place::new(|value| json!({"a": value}))];
    }
    if !schema["items"].is_null() {
        let found = places(schemas, &schema["items"], field).into_iter();
        return Vec::from_iter(found.map(|it| it.inside("[]", |item| json!([item]))));
    }

    let mut found = Vec::new();
    for (name, schema) in entries(&schema["fields"]).filter(|(name, _)| *name != "status") {
        for place in places(schemas, schema, name) {
            found.push(place.inside(&format!(".{name}"), |value| with_companions(name, value)));
        }
    }
    found
}

/// The object with this field, and with those without which the field is not validated.
fn with_companions(field: &str, mut value: Value) -> Value {
    if field == "clusterTrustBundle" {
        value["signerName"] = json!("example.com/a");
    }
    match field {
        "devices" => json!({field: value, "perDeviceNodeSelection": true}),
        _ => json!({field: value}),
    }
}

/// Each cause of the refusal, without the value that it quotes.
fn causes(kind: &Kind, mut object: Value) -> BTreeSet<String> {
    object["metadata"] = json!({"name": "a", "namespace": "a"});
    let context = Context {
        client_rules: Some(client_rules::validate),
        ..context()
    };
    let Err(refusal) = strategy::create(kind, &mut decoded(kind, object), &context) else {
        return BTreeSet::new();
    };
    let describe = |cause: &Value| format!("{} {}", cause["field"], cause["reason"]);
    BTreeSet::from_iter(items(&refusal.details["causes"]).iter().map(describe))
}

#[test]
fn every_kind_refuses_a_malformed_selector() {
    let schemas: Value = serde_json::from_str(SCHEMAS).unwrap();
    let catalog = Catalog::builtin();
    let mut refused = 0;
    let mut accepted = Vec::new();
    for kind in catalog.served() {
        let gvk = json!([kind.group, kind.version(), kind.kind]);
        let Some((_, schema)) = entries(&schemas).find(|(_, it)| it["gvk"] == gvk) else {
            continue;
        };
        for place in places(&schemas, schema, "") {
            let known = causes(kind, place.well_formed);
            let found = causes(kind, place.malformed);
            let mut forbidden = FORBIDDEN
                .iter()
                .filter(|it| place.path[1..].starts_with(*it));
            let is_forbidden = forbidden.any(|field| found.iter().any(|it| it.contains(field)));
            if is_forbidden || !found.is_subset(&known) {
                refused += 1;
            } else if !ACCEPTED.iter().any(|it| place.path.ends_with(it)) {
                accepted.push(format!("{}{}", kind.kind, place.path));
            }
        }
    }

    assert_eq!(accepted, Vec::<String>::new());
    assert!(refused > 250, "only {refused} selectors were found");
}
