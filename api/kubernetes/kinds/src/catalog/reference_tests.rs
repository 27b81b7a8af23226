//! Checks `types::references` against the schemas, so that a wrong path fails, and a new field cannot be overlooked.

use std::collections::BTreeSet;

use schema::{Schema, Type};
use types::references::{BUILT_IN, BY_KIND, PODS, Role};

use super::Catalog;

/// Deeper than any reference. The schema of a schema has no end.
const MAX_DEPTH: usize = 9;

/// The paths of the strings below a type.
fn strings(ty: &Type, path: &str, found: &mut BTreeSet<String>) {
    match (ty, ty.schema()) {
        (Type::String, _) => drop(found.insert(path.to_owned())),
        (Type::List(item), _) => strings(item, path, found),
        (_, Some(schema)) if path.split('.').count() < MAX_DEPTH && !path.ends_with("V3Schema") => {
            for field in schema.fields() {
                strings(&field.ty, &format!("{path}.{}", field.name), found);
            }
        }
        _ => {}
    }
}

fn spec_strings(schema: &Schema) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    if let Some(spec) = schema.field("spec") {
        strings(&spec.ty, "spec", &mut found);
    }
    found
}

fn name_paths(path: &str) -> [String; 3] {
    ["", ".name", ".secretName"].map(|field| format!("{path}{field}"))
}

#[test]
fn every_declared_field_names_an_object() {
    let catalog = Catalog::builtin();
    for field in BUILT_IN {
        let paths = spec_strings(catalog.by_resource(field.holder).unwrap().schema());
        assert!(
            name_paths(field.path).iter().any(|it| paths.contains(it)),
            "{field:?}"
        );
        assert!(
            field.target == BY_KIND || catalog.by_resource(field.target).is_some(),
            "{field:?}"
        );
    }
}

#[test]
fn every_class_and_secret_is_declared() {
    let mut undeclared = Vec::new();
    for kind in Catalog::builtin().stored() {
        let resource = kind.resource();
        let fields = BUILT_IN.iter().filter(|field| field.holder == &*resource);
        let declared = BTreeSet::from_iter(fields.flat_map(|field| name_paths(field.path)));
        for path in spec_strings(kind.schema()) {
            let lower = path.to_lowercase();
            // `pod::references` has a pod's Secrets.
            let is_secret = resource != PODS
                && (lower.ends_with("secretname") || lower.ends_with("secretref.name"));
            let is_copy = lower.contains("template.spec.") && path.contains(".template.")
                || path.contains(".status.")
                || path.contains(".inlineVolumeSpec.");
            if (is_secret || path.ends_with("ClassName")) && !is_copy && !declared.contains(&path) {
                undeclared.push(format!("{resource}: {path}"));
            }
        }
    }
    assert_eq!(undeclared, [""; 0]);
}

/// A new row with this role would give nodes another Secret.
#[test]
fn nodes_get_only_the_credentials_for_mounting() {
    let granted = BUILT_IN
        .iter()
        .filter(|field| field.role == Role::NodeCredentials);
    let paths = Vec::from_iter(granted.map(|field| field.path.trim_start_matches("spec.")));
    assert_eq!(
        paths.join(" "),
        "csi.nodeExpandSecretRef csi.nodePublishSecretRef csi.nodeStageSecretRef azureFile cephfs.secretRef cinder.secretRef \
         flexVolume.secretRef iscsi.secretRef rbd.secretRef scaleIO.secretRef storageos.secretRef"
    );
}
