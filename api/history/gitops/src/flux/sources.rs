//! Finds the repository of a Kustomization or a HelmRelease, which is in an object of the source-controller.

use eventstore::Key;
use serde_json::Value;
use types::json::text;

use super::is_release;
use crate::adapter::Lookup;
use crate::manager::Manager;
use crate::source::{Source, SourceKind};

/// The manager's source at a revision from its status. None if the revision is empty.
pub(super) fn at(manager: &Manager, revision: &str, lookup: Lookup) -> Option<Source> {
    if revision.is_empty() {
        return None;
    }

    let spec = manager.spec();
    if is_release(manager) {
        let chart = &spec["chart"]["spec"];
        let reference = if chart.is_object() {
            &chart["sourceRef"]
        } else {
            &spec["chartRef"]
        };
        let url = url(manager, reference, lookup);
        return Some(Source::new(
            SourceKind::Chart,
            &url,
            text(&chart["chart"]),
            revision,
        ));
    }

    let url = url(manager, &spec["sourceRef"], lookup);
    let path = text(&spec["path"]);
    if spec["sourceRef"]["kind"] != "GitRepository" {
        return Some(Source::new(SourceKind::Artifact, &url, path, revision));
    }

    // `main@sha1:HASH`, and before Flux 2.0 `main/HASH`.
    let hash = revision.rsplit([':', '/']).next().unwrap_or(revision);
    Some(Source::new(SourceKind::Git, &url, path, hash))
}

/// Empty if the source is not in the cluster, or has no URL.
fn url(manager: &Manager, reference: &Value, lookup: Lookup) -> String {
    let plural = match text(&reference["kind"]) {
        "GitRepository" => "gitrepositories",
        "OCIRepository" => "ocirepositories",
        "HelmRepository" => "helmrepositories",
        _ => return String::new(),
    };
    let namespace = reference["namespace"]
        .as_str()
        .unwrap_or(&manager.key.namespace);
    let resource = format!("source.toolkit.fluxcd.io/{plural}");

    let source = lookup(&Key::new(resource, namespace, text(&reference["name"])));
    source.map_or_default(|it| text(&it["spec"]["url"]).to_owned())
}
