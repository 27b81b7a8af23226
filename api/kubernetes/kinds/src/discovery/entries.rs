//! How one kind appears in the discovery documents.

use crate::kind::{Kind, VirtualKind};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};

pub(super) fn aggregated_resource(kind: &Kind) -> Value {
    let mut resource = json!({
        "resource": kind.plural,
        "responseKind": response_kind("", "", &kind.kind),
        "scope": scope(kind.namespaced),
        "singularResource": kind.singular,
        "verbs": kind.verbs,
    });
    insert_names(&mut resource, kind);
    let mut subresources: Vec<Value> = kind
        .subresources()
        .iter()
        .map(|subresource| {
            let (group, version, name) = subresource
                .other_kind(&kind.kind)
                .unwrap_or(("", "", &kind.kind));
            // An own group's version is not repeated: Kubernetes leaves it empty, and so do the core group's kinds.
            let version = if group.is_empty() { "" } else { version };
            json!({
                "subresource": subresource.name(),
                "responseKind": response_kind(group, version, name),
                "verbs": subresource.verbs(),
            })
        })
        .collect();
    if !subresources.is_empty() {
        subresources.sort_by(|a, b| a["subresource"].as_str().cmp(&b["subresource"].as_str()));
        resource["subresources"] = Value::Array(subresources);
    }
    resource
}

pub(super) fn aggregated_virtual(kind: &VirtualKind) -> Value {
    json!({
        "resource": kind.plural,
        "responseKind": response_kind("", "", kind.kind),
        "scope": scope(kind.namespaced),
        "singularResource": kind.singular,
        "verbs": ["create"],
    })
}

fn response_kind(group: &str, version: &str, kind: &str) -> Value {
    json!({"group": group, "version": version, "kind": kind})
}

fn scope(namespaced: bool) -> &'static str {
    if namespaced { "Namespaced" } else { "Cluster" }
}

/// The entries of a kind in an `APIResourceList`: its own, then one for each subresource.
pub(super) fn stored_resources(kind: &Kind) -> impl Iterator<Item = Value> {
    let mut own = json!({
        "name": kind.plural,
        "singularName": kind.singular,
        "namespaced": kind.namespaced,
        "kind": kind.kind,
        "verbs": kind.verbs,
    });
    insert_names(&mut own, kind);
    if kind.allows("create") {
        own["storageVersionHash"] = json!(storage_version_hash(&kind.storage()));
    }
    let subresources = kind.subresources().iter().map(move |subresource| {
        let mut line = Map::new();
        line.insert(
            "name".to_owned(),
            json!(format!("{}/{}", kind.plural, subresource.name())),
        );
        line.insert("singularName".to_owned(), json!(""));
        line.insert("namespaced".to_owned(), json!(kind.namespaced));
        let (group, version, name) = subresource
            .other_kind(&kind.kind)
            .unwrap_or(("", "", &kind.kind));
        if !group.is_empty() {
            line.insert("group".to_owned(), json!(group));
            line.insert("version".to_owned(), json!(version));
        }
        line.insert("kind".to_owned(), json!(name));
        line.insert("verbs".to_owned(), json!(subresource.verbs()));
        Value::Object(line)
    });
    std::iter::once(own).chain(subresources)
}

pub(super) fn virtual_resource(kind: &VirtualKind) -> Value {
    json!({
        "name": kind.plural,
        "singularName": kind.singular,
        "namespaced": kind.namespaced,
        "kind": kind.kind,
        "verbs": ["create"],
    })
}

fn insert_names(resource: &mut Value, kind: &Kind) {
    if !kind.short_names.is_empty() {
        resource["shortNames"] = json!(kind.short_names);
    }
    if !kind.categories.is_empty() {
        resource["categories"] = json!(kind.categories);
    }
}

/// The first 8 bytes of SHA-256 over `group/version/Kind` of the storage version. Clients use it to see that the storage version changed.
fn storage_version_hash(kind: &Kind) -> String {
    // Kubernetes stores these in a version that it does not serve by default.
    let version = match (kind.group.as_str(), kind.kind.as_str()) {
        ("apiextensions.k8s.io" | "storagemigration.k8s.io", _)
        | ("certificates.k8s.io", "ClusterTrustBundle" | "PodCertificateRequest") => "v1beta1",
        ("resource.k8s.io", "DeviceTaintRule") => "v1beta2",
        _ => &kind.storage_version,
    };
    let digest = Sha256::digest(format!("{}/{version}/{}", kind.group, kind.kind));
    STANDARD.encode(&digest[..8])
}
