//! Dynamic resource allocation (KEP-4381), as the scheduler and the controllers share it: claims, the published devices, and the search
//! for an allocation.

pub mod allocation;
pub mod claim;
pub mod inventory;
pub mod search;
pub mod taint_rule;

use std::sync::Arc;

use eventstore::{Key, Text};
use types::pod::PodResourceClaim;

use crate::world::{CachedObject, Index, World, resource};
use claim::Claim;

pub const CLAIMS: &str = types::quota::RESOURCE_CLAIMS;
pub const CLASSES: &str = "resource.k8s.io/deviceclasses";
pub const SLICES: &str = crate::world::DeviceSlice::RESOURCE;
pub const TEMPLATES: &str = "resource.k8s.io/resourceclaimtemplates";

/// By the keys of their claims and templates.
pub const USERS: Index = Index {
    resource: resource::PODS,
    name: "by-resource-claim",
    keys: |pod| {
        let keys = entries(pod)
            .iter()
            .flat_map(|it| [claim_key(pod, it), template_key(pod, it)]);
        keys.flatten().map(|it| it.to_string().into()).collect()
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

/// By the extended resources that Kubernetes would serve from them (KEP-5004).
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
