//! Dynamic resource allocation (KEP-4381), as the scheduler and the controllers share it: claims, the published devices, and the search
//! for an allocation.

pub mod allocation;
pub mod binding;
pub mod choice;
pub mod claim;
mod device;
pub mod extended;
pub mod inventory;
pub mod search;
mod supply;
pub mod taint_rule;

use std::sync::Arc;

use eventstore::{Digest, Key, Text};
use types::names::generated_suffix;
use types::pod::PodResourceClaim;

use crate::world::{CachedObject, Index, World, resource};
use claim::Claim;

pub const CLAIMS: &str = types::quota::RESOURCE_CLAIMS;
pub const CLASSES: &str = "resource.k8s.io/deviceclasses";
pub const SLICES: &str = crate::world::DeviceSlice::RESOURCE;
pub const TEMPLATES: &str = "resource.k8s.io/resourceclaimtemplates";

/// With its suffix, a generated name fits a label.
const MAX_PREFIX_BYTES: usize = 57;

/// By the keys of their claims and templates.
pub const USERS: Index = Index {
    resource: resource::PODS,
    name: "by-resource-claim",
    keys: |pod| {
        let templates = entries(pod).iter().filter_map(|it| template_key(pod, it));
        let keys = claim_keys(pod).chain(templates);
        keys.map(|it| it.to_string().into()).collect()
    },
};

/// By the id of each allocated device. With admin access, which leaves the device free, the id is followed by ` admin`.
pub const HOLDERS: Index = Index {
    resource: CLAIMS,
    name: "by-device",
    keys: |cached| {
        let claim = Claim::read(cached).unwrap_or_default();
        claim
            .results()
            .iter()
            .map(|it| {
                if it.admin_access {
                    format!("{} admin", it.id()).into()
                } else {
                    it.id()
                }
            })
            .collect()
    },
};

/// By the extended resources that they provide (KEP-5004).
pub const EXTENDED: Index = Index {
    resource: CLASSES,
    name: "by-extended-resource",
    keys: |class| {
        let implicit = format!(
            "deviceclass.resource.kubernetes.io/{}",
            class.object.key.name
        );
        class.object.to_value()["spec"]["extendedResourceName"]
            .as_str()
            .into_iter()
            .chain([&*implicit])
            .map(Text::from)
            .collect()
    },
};

/// Whether partitions, shares, binding conditions and extended resources are allocated. Until the log's level allows that, every
/// decision is the one of release 0.6, so that an upgrade can be rolled back and that release's rounds can be replayed.
pub fn has_all_features(world: &World) -> bool {
    world.level >= eventstore::VERSION_KUBERNETES_1_38
}

pub fn device_id(driver: &str, pool: &str, device: &str) -> Text {
    format!("{driver}/{pool}/{device}").into()
}

pub fn entries(pod: &CachedObject) -> &[PodResourceClaim] {
    pod.pod().map_or(&[], |it| &it.resource_claims)
}

/// None while it has not been made from its template.
pub fn claim_key(pod: &CachedObject, entry: &PodResourceClaim) -> Option<Key> {
    Some(Key::new(
        CLAIMS,
        pod.object.key.namespace.clone(),
        entry.resource_claim_name.clone()?,
    ))
}

/// The claims that the pod's spec and status name, including the one for its extended resources.
pub fn claim_keys(pod: &CachedObject) -> impl Iterator<Item = Key> {
    let extended = pod.pod().and_then(|it| it.extended_claim.as_ref());
    let extended = extended.map(|it| {
        let namespace = pod.object.key.namespace.clone();
        Key::new(CLAIMS, namespace, it.resource_claim_name.clone())
    });
    let declared = entries(pod).iter().filter_map(|it| claim_key(pod, it));
    declared.chain(extended)
}

/// An unused key for a claim that is made for the pod. `entry` is the middle of its name.
pub fn free_claim_key(world: &World, pod: &CachedObject, entry: &str) -> Key {
    let prefix = format!("{}-{entry}", pod.object.key.name);
    let prefix = prefix[..prefix.floor_char_boundary(MAX_PREFIX_BYTES)].trim_end_matches('.');
    let mut keys = (0u64..).map(|attempt| {
        let digest = Digest::of(&[
            pod.object.uid().as_bytes(),
            entry.as_bytes(),
            &attempt.to_le_bytes(),
        ]);
        let suffix = generated_suffix(digest.0);
        Key::new(
            CLAIMS,
            pod.object.key.namespace.clone(),
            format!("{prefix}-{suffix}"),
        )
    });
    keys.find(|it| world.get(it).is_none())
        .expect("the attempts do not end")
}

pub fn template_key(pod: &CachedObject, entry: &PodResourceClaim) -> Option<Key> {
    Some(Key::new(
        TEMPLATES,
        pod.object.key.namespace.clone(),
        entry.resource_claim_template_name.clone()?,
    ))
}

/// The pods that name a claim or a template.
pub fn users<'a>(
    world: &'a World,
    key: &Key,
) -> impl Iterator<Item = &'a Arc<CachedObject>> + use<'a> {
    world.lookup(&USERS, &key.to_string())
}

pub fn is_made_for(claim: &CachedObject, pod: &CachedObject) -> bool {
    claim
        .meta
        .owners
        .iter()
        .any(|it| it.controller && it.uid == Some(pod.object.uid()))
}
