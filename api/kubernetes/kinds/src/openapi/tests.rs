//! The documents as a whole.

use super::format::META;
use crate::catalog::Catalog;
use crate::testing::example::widgets;
use serde_json::Value;
use std::collections::BTreeSet;
use types::json::{ensure_map, entries, text};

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

/// kube-apiserver's v2 document, or `None` if the test is to be skipped.
fn reference() -> Option<Value> {
    let path = prerequisites::reference("kube-reference-1.38/openapi-v2.json.gz")?;
    let unpacked = flate2::read::GzDecoder::new(std::fs::File::open(path).unwrap());
    Some(parse(std::io::read_to_string(unpacked).unwrap().as_bytes()))
}

#[test]
fn definitions_are_those_of_kubernetes() {
    const KINDS: &str = "x-kubernetes-group-version-kind";
    let Some(mut expected) = reference() else {
        return;
    };
    let mut found = parse(&Catalog::builtin().openapi().v2());
    let is_removed = |it: &Value| text(&it["description"]).starts_with("Kubernetes has removed");
    let (expected, found) = (
        ensure_map(&mut expected["definitions"]),
        ensure_map(&mut found["definitions"]),
    );

    // Only the deprecated `/watch/` paths refer to this one.
    expected.shift_remove(&format!("{META}.WatchEvent"));
    // Kubernetes lists these options once for each group.
    let options = format!("{META}.DeleteOptions");
    expected[&options][KINDS] = found[&options][KINDS].clone();
    found.retain(|_, schema| !is_removed(schema));

    assert_eq!(
        BTreeSet::from_iter(found.keys()),
        BTreeSet::from_iter(expected.keys())
    );
    for (name, schema) in found {
        if let Some(Value::Object(properties)) = schema.get_mut("properties") {
            properties.retain(|_, property| !is_removed(property));
        }
        assert_eq!(*schema, expected[name.as_str()], "{name}");
    }
}

#[test]
fn paths_are_those_of_kubernetes() {
    let Some(expected) = reference() else {
        return;
    };
    let found = parse(&Catalog::builtin().openapi().v2());
    let paths = |document: &Value| {
        let all = entries(&document["paths"]).map(|(path, _)| path.clone());
        // Reckon does not describe the deprecated form of a watch, or the paths below a proxy.
        BTreeSet::from_iter(
            all.filter(|path| !path.contains("/watch/") && !path.ends_with("{path}")),
        )
    };

    let (found, expected) = (paths(&found), paths(&expected));
    let differing = Vec::from_iter(found.symmetric_difference(&expected));
    assert!(differing.is_empty(), "{differing:#?}");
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
