//! Checks `types::pod::references` against the Pod schema, so that a field which a new Kubernetes release adds cannot be overlooked.

use crate::{SchemaSet, Type};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use types::pod::Fields;
use types::pod::references::{
    self, CLAIMS, CONFIG_MAPS, RESOURCE_CLAIMS, RUNTIME_CLASSES, SECRETS, SERVICE_ACCOUNTS,
};

/// Sets every field. Each string is its own path.
fn fill(ty: &Type, path: String, paths: &mut Vec<String>) -> Value {
    match (ty, ty.schema()) {
        (Type::String, _) => {
            paths.push(path.clone());
            path.into()
        }
        (Type::List(item), _) => json!([fill(item, path, paths)]),
        (_, Some(schema)) => Value::from_iter(schema.fields().iter().map(|field| {
            let path = format!("{path}.{}", field.name);
            (field.name.clone(), fill(&field.ty, path, paths))
        })),
        _ => Value::Null,
    }
}

/// Judges by the field's name alone.
fn resource_named_at(path: &str) -> Option<&'static str> {
    // Kubernetes has removed this field, which repeated the claims that the pod names elsewhere.
    if path.starts_with("status.nodeAllocatableResourceClaimStatuses") {
        return None;
    }
    let path = path.to_lowercase();
    let words = [
        ("secret", SECRETS),
        ("configmap", CONFIG_MAPS),
        ("resourceclaimname", RESOURCE_CLAIMS),
        ("claimname", CLAIMS),
        ("serviceaccount", SERVICE_ACCOUNTS),
        ("runtimeclass", RUNTIME_CLASSES),
    ];
    let (_, resource) = words.into_iter().find(|(word, _)| path.contains(word))?;
    path.ends_with("name").then_some(resource)
}

#[test]
fn every_field_that_names_an_object_is_visited() {
    let schema = SchemaSet::builtin().of_kind("", "v1", "Pod").unwrap();
    let (mut pod, mut paths) = (json!({}), Vec::new());
    for part in ["spec", "status"] {
        pod[part] = fill(&schema.field(part).unwrap().ty, part.into(), &mut paths);
    }
    pod["status"]["resourceClaimStatuses"][0]["name"] = json!("spec.resourceClaims.name");
    let named = |path: String| Some((resource_named_at(&path)?, path));
    let mut expected = BTreeSet::from_iter(paths.into_iter().filter_map(named));
    expected.insert((CLAIMS, "p-spec.volumes.name".to_owned()));
    let found = references::all(&pod, "p").into_iter();
    let found = found.map(|(one, _)| (one.resource, one.name.to_string()));
    assert_eq!(BTreeSet::from_iter(found), expected);

    let masked = Fields::REFERENCES.select(pod.to_string().as_bytes());
    assert_eq!(
        references::sent_to_agent(&masked.unwrap(), "p"),
        references::sent_to_agent(&pod, "p")
    );
}
