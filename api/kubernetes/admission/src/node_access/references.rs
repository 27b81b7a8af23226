//! The objects that a kubelet must read to run a pod or to mount a volume.

use eventstore::Key;
use serde_json::Value;
use std::collections::BTreeSet;
use types::json::{entries, text};
use types::pod::MIRROR_ANNOTATION;
use types::pod::references::{self, CLAIMS, RUNTIME_CLASSES, SECRETS};

/// Nothing for a mirror pod, because a node creates those itself and could name any Secret.
pub(super) fn of_pod(key: &Key, pod: &Value) -> BTreeSet<Key> {
    if !pod["metadata"]["annotations"][MIRROR_ANNOTATION].is_null() {
        return BTreeSet::new();
    }
    let all = references::all(pod, &key.name).into_iter();
    // Every node may read every RuntimeClass.
    all.filter(|(one, _)| one.resource != RUNTIME_CLASSES)
        .map(|(one, _)| Key::new(one.resource, key.namespace.clone(), one.name))
        .collect()
}

/// The claim of a bound PersistentVolume, and its Secrets except those for a CSI controller.
pub(super) fn of_volume(volume: &Value) -> Option<(Key, Vec<Key>)> {
    let claim = volume["spec"].get("claimRef")?;
    let claim = Key::new(CLAIMS, text(&claim["namespace"]), text(&claim["name"]));
    let mut secrets = Vec::new();
    let mut add = |namespace: &Value, name: &Value| {
        let namespace = match text(namespace) {
            "" => claim.namespace.clone(),
            own => own.into(),
        };
        if !text(name).is_empty() {
            secrets.push(Key::new(SECRETS, namespace, text(name)));
        }
    };
    for (_, source) in entries(&volume["spec"]) {
        add(&source["secretNamespace"], &source["secretName"]);
        for field in [
            "secretRef",
            "nodePublishSecretRef",
            "nodeStageSecretRef",
            "nodeExpandSecretRef",
        ] {
            add(&source[field]["namespace"], &source[field]["name"]);
        }
    }
    Some((claim, secrets))
}
