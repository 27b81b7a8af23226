//! The documents as a whole.

use crate::catalog::Catalog;
use crate::testing::example::widgets;
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::Read;
use types::json::{entries, text};

fn parse(bytes: &[u8]) -> Value {
    serde_json::from_slice(bytes).unwrap()
}

fn find<'a>(value: &'a Value, name: &str, found: &mut Vec<&'a str>) {
    match value {
        Value::Array(items) => items.iter().for_each(|item| find(item, name, found)),
        Value::Object(map) => {
            found.extend(map.get(name).and_then(Value::as_str));
            map.values().for_each(|inner| find(inner, name, found));
        }
        _ => {}
    }
}

fn assert_consistent(document: &Value) {
    assert!(!document["paths"].to_string().contains(r#""parameters":[]"#));
    let (mut references, mut ids) = (Vec::new(), Vec::new());
    find(document, "$ref", &mut references);
    for reference in references {
        assert!(document.pointer(&reference[1..]).is_some(), "{reference}");
    }
    find(&document["paths"], "operationId", &mut ids);
    let mut seen = BTreeSet::new();
    assert_eq!(ids.into_iter().find(|id| !seen.insert(*id)), None);
}

/// kubectl looks at one PATCH of a kind, chosen at random. If that lacks `fieldValidation`, it validates by stricter rules of its own.
#[test]
fn every_patch_of_a_served_kind_offers_field_validation() {
    let catalog = Catalog::builtin();
    let v3 = parse(&catalog.openapi().v3("api/v1").unwrap());
    for document in [parse(&catalog.openapi().v2()), v3] {
        let mut without = BTreeSet::new();
        for (_, item) in entries(&document["paths"]) {
            let (patch, mut names) = (&item["patch"], Vec::new());
            find(&patch["parameters"], "name", &mut names);
            if patch.is_object() && !names.contains(&"fieldValidation") {
                without.insert(text(&patch["x-kubernetes-group-version-kind"]["kind"]));
            }
        }
        let proxies = ["NodeProxyOptions", "PodProxyOptions", "ServiceProxyOptions"];
        assert_eq!(without, proxies.into());
    }
}

#[test]
fn every_served_kind_is_described_in_both_versions() {
    let catalog = Catalog::builtin();
    let v2 = parse(&catalog.openapi().v2());
    assert_consistent(&v2);
    let mut described = BTreeSet::new();
    for (name, _) in entries(&parse(&catalog.openapi().v3_index())["paths"]) {
        let v3 = parse(&catalog.openapi().v3(name).unwrap());
        assert_consistent(&v3);
        for (name, schema) in entries(&v3["components"]["schemas"]) {
            assert_eq!(
                schema["description"], v2["definitions"][name]["description"],
                "{name}"
            );
            described.extend((!text(&schema["description"]).is_empty()).then(|| name.clone()));
        }
    }
    let served = catalog
        .served()
        .iter()
        .map(|kind| kind.schema().name.as_str());
    for name in served.chain(["io.k8s.api.authorization.v1.SelfSubjectAccessReview"]) {
        assert!(described.contains(name), "{name}");
    }
}

#[test]
fn descriptions_are_those_of_kubernetes() {
    let Some(path) = prerequisites::reference("kube-reference/openapi-v2.json.gz") else {
        return;
    };
    let file = std::fs::File::open(path).unwrap();
    let mut bytes = Vec::new();
    flate2::read::GzDecoder::new(file)
        .read_to_end(&mut bytes)
        .unwrap();
    let (expected, found) = (parse(&bytes), parse(&Catalog::builtin().openapi().v2()));
    for (name, schema) in entries(&found["definitions"]) {
        // k8s-openapi does not describe lists, so their texts are Reckon's own.
        if name.ends_with("List") && schema["properties"]["items"].is_object() {
            continue;
        }
        let expected = &expected["definitions"][name];
        let newer = include_str!("../../../schema/src/data/newer_than_reference.txt")
            .lines()
            .find_map(|it| it.strip_prefix(name)?.strip_prefix(' '));
        let is_newer =
            |field: &str| newer.is_some_and(|it| it.split(' ').any(|it| it == field || it == "*"));
        assert!(
            is_newer(".") || schema["description"] == expected["description"],
            "{name}"
        );
        for (field, property) in entries(&schema["properties"]).filter(|it| !is_newer(it.0)) {
            // kube-apiserver appends a list of the values of `enum`, which k8s-openapi lacks.
            let expected = text(&expected["properties"][field]["description"]);
            let expected = expected.split("Possible enum values:").next().unwrap();
            assert_eq!(
                text(&property["description"]).trim_end(),
                expected.trim_end(),
                "{name} {field}"
            );
        }
    }
}

#[test]
fn every_schema_and_nearly_every_field_is_described() {
    let v2 = parse(&Catalog::builtin().openapi().v2());
    let (mut fields, mut missing) = (0, Vec::new());
    for (name, schema) in entries(&v2["definitions"]) {
        let mut found = Vec::new();
        find(schema, "description", &mut found);
        assert!(!found.is_empty(), "{name}");
        for (field, property) in entries(&schema["properties"]) {
            fields += 1;
            if text(&property["description"]).is_empty() {
                missing.push(format!("{name}.{field}"));
            }
        }
    }
    // Kubernetes leaves some fields undescribed, most of them in JSONSchemaProps.
    assert!(missing.len() * 30 < fields, "of {fields}: {missing:?}");
}

#[test]
fn a_change_renders_only_its_own_group_versions() {
    let (own, other) = ("apis/example.com/v1", "apis/coordination.k8s.io/v1");
    let first = Catalog::builtin().with_resource(widgets()).unwrap();
    let mut changed = widgets();
    changed.namespaced = false;
    let second = Catalog::builtin().with_resource(changed).unwrap();
    let rendered = [own, other].map(|name| first.openapi().v3(name).unwrap());
    second.reuse_openapi(&first);
    let (first, second) = (first.openapi(), second.openapi());
    assert_eq!(second.v3(other).unwrap().as_ptr(), rendered[1].as_ptr());
    assert_eq!(second.v3_hash(other), first.v3_hash(other));
    assert_ne!(second.v3(own).unwrap(), rendered[0]);
    assert_ne!(second.v3_hash(own), first.v3_hash(own));
    assert_ne!(second.v2_hash(), first.v2_hash());
}
