//! The objects that a Kustomization or a HelmRelease reads: its source, which has its repository, and a release's `valuesFrom`.

use eventstore::Key;
use serde_json::Value;
use types::json::{entries, items, text};

use super::is_release;
use crate::adapter::Lookup;
use crate::manager::Manager;
use crate::source::{Source, SourceKind};

/// The kinds of such objects, with their resources.
const INPUTS: [(&str, &str); 7] = [
    ("Bucket", "source.toolkit.fluxcd.io/buckets"),
    ("GitRepository", "source.toolkit.fluxcd.io/gitrepositories"),
    ("HelmChart", "source.toolkit.fluxcd.io/helmcharts"),
    (
        "HelmRepository",
        "source.toolkit.fluxcd.io/helmrepositories",
    ),
    ("OCIRepository", "source.toolkit.fluxcd.io/ocirepositories"),
    ("ConfigMap", "configmaps"),
    ("Secret", "secrets"),
];
/// The fields of a source's spec that say what is fetched, and not when or with which credentials.
const CONTENT_FIELDS: [&str; 13] = [
    "bucketName",
    "chart",
    "endpoint",
    "ignore",
    "include",
    "layerSelector",
    "prefix",
    "recurseSubmodules",
    "ref",
    "sparseCheckout",
    "url",
    "valuesFiles",
    "version",
];

/// None if no manager reads objects of this resource.
pub(crate) fn input_kind(resource: &str) -> Option<&'static str> {
    let found = INPUTS.iter().find(|(_, known)| *known == resource);
    found.map(|(kind, _)| *kind)
}

/// The part of an input that decides what a manager applies. Of an encrypted Secret, that is its ciphertext.
pub(crate) fn content(input: &Value) -> Value {
    let copy = |(name, value): (&String, &Value)| (name.clone(), value.clone());
    if input["spec"].is_object() {
        let fields = entries(&input["spec"]);
        let fields = fields.filter(|(name, _)| CONTENT_FIELDS.contains(&name.as_str()));
        return fields.map(copy).collect();
    }

    let fields = entries(input).filter(|(name, _)| *name != "metadata");
    fields.map(copy).collect()
}

pub(super) fn inputs(manager: &Manager) -> Vec<Key> {
    let values = items(&manager.spec()["valuesFrom"]);
    let references = std::iter::once(reference(manager)).chain(values);
    references.filter_map(|it| key(manager, it)).collect()
}

/// Whether a Kustomization's source has fetched another revision than the one that it tried last.
pub(super) fn has_moved_on(kustomization: &Manager, lookup: Lookup) -> bool {
    let source = source(kustomization, lookup);
    let fetched = &source["status"]["artifact"]["revision"];
    fetched.is_string() && *fetched != kustomization.status()["lastAttemptedRevision"]
}

/// The manager's source at a revision from its status. None if the revision is empty.
pub(super) fn at(manager: &Manager, revision: &str, lookup: Lookup) -> Option<Source> {
    if revision.is_empty() {
        return None;
    }

    let spec = manager.spec();
    let source = source(manager, lookup);
    let url = text(&source["spec"]["url"]);
    if is_release(manager) {
        let chart = text(&spec["chart"]["spec"]["chart"]);
        return Some(Source::new(SourceKind::Chart, url, chart, revision));
    }

    let path = text(&spec["path"]);
    if spec["sourceRef"]["kind"] != "GitRepository" {
        return Some(Source::new(SourceKind::Artifact, url, path, revision));
    }

    // `main@sha1:HASH`, and before Flux 2.0 `main/HASH`.
    let hash = revision.rsplit([':', '/']).next().unwrap_or(revision);
    Some(Source::new(SourceKind::Git, url, path, hash))
}

/// Null if it is not in the cluster.
fn source(manager: &Manager, lookup: Lookup) -> Value {
    let key = key(manager, reference(manager));
    key.and_then(|it| lookup(&it)).unwrap_or_default()
}

fn reference(manager: &Manager) -> &Value {
    let spec = manager.spec();
    if !is_release(manager) {
        return &spec["sourceRef"];
    }

    let chart = &spec["chart"]["spec"];
    if chart.is_object() {
        return &chart["sourceRef"];
    }
    &spec["chartRef"]
}

fn key(manager: &Manager, reference: &Value) -> Option<Key> {
    let (_, resource) = INPUTS.iter().find(|(kind, _)| reference["kind"] == *kind)?;
    let namespace = reference["namespace"].as_str();
    let namespace = namespace.unwrap_or(&manager.key.namespace);
    Some(Key::new(*resource, namespace, text(&reference["name"])))
}
