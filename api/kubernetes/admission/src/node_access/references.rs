//! The objects that a kubelet must read to run a pod or to mount a volume.

use eventstore::Key;
use serde_json::Value;
use std::collections::BTreeSet;
use types::json::text;
use types::pod::MIRROR_ANNOTATION;
use types::pod::references::{self, CLAIMS, RUNTIME_CLASSES, SECRETS};
use types::references::{Named, Role, VOLUMES};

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
    let mut named = types::references::of(VOLUMES, volume);
    named.retain(|it| it.field.role == Role::NodeCredentials);
    let key = |it: Named| {
        Key::new(
            SECRETS,
            it.namespace().unwrap_or(&claim.namespace),
            it.name(),
        )
    };
    let secrets = named.into_iter().map(key).collect();
    Some((claim, secrets))
}
