//! The protection of claims, volumes and volume attributes classes: a finalizer holds a deleted one until it is no longer in use.
//!
//! Admission adds the finalizer to new objects. These controllers remove it, and add it again if it is missing.

use crate::runtime::change::{unchanged, update};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers, Waiting};
use crate::storage::{Claim, Volume};
use crate::world::{CachedObject, Delta, Index, PODS_BY_CLAIM, World, resource};
use eventstore::{Intent, Key, Text, Time};
use serde_json::json;
use types::json::ensure_list;

#[derive(Clone, Copy, Debug)]
pub enum Protection {
    Claims,
    Volumes,
    AttributesClasses,
}

const CLAIMS_BY_ATTRIBUTES_CLASS: Index = Index {
    resource: resource::PERSISTENT_VOLUME_CLAIMS,
    name: "attributes-class",
    keys: |cached| {
        let Ok(claim) = Claim::read(cached) else {
            return Vec::new();
        };
        let names = claim
            .applied_attributes_classes
            .into_iter()
            .chain([claim.attributes_class]);
        names.filter(|name| !name.is_empty()).collect()
    },
};

const VOLUMES_BY_ATTRIBUTES_CLASS: Index = Index {
    resource: resource::PERSISTENT_VOLUMES,
    name: "attributes-class",
    keys: |cached| {
        let name = Volume::read(cached)
            .ok()
            .map(|volume| volume.attributes_class);
        Vec::from_iter(name.filter(|name| !name.is_empty()))
    },
};

impl Protection {
    fn resource(self) -> &'static str {
        match self {
            Self::Claims => resource::PERSISTENT_VOLUME_CLAIMS,
            Self::Volumes => resource::PERSISTENT_VOLUMES,
            Self::AttributesClasses => resource::VOLUME_ATTRIBUTES_CLASSES,
        }
    }

    fn finalizer(self) -> &'static str {
        match self {
            Self::Claims => "kubernetes.io/pvc-protection",
            Self::Volumes => "kubernetes.io/pv-protection",
            Self::AttributesClasses => "kubernetes.io/vac-protection",
        }
    }

    /// Whether the finalizer is missing, or holds a deleted object.
    fn has_work(self, cached: &CachedObject) -> bool {
        cached.object.is_terminating() == cached.meta.has_finalizer(self.finalizer())
    }

    /// One of the objects that use this one. The error is the text for `Waiting::Unreadable`.
    fn user(self, world: &World, cached: &CachedObject) -> Result<Option<String>, String> {
        Ok(match self {
            Self::Claims => pod_using(world, cached).map(|pod| format!("the pod {pod}")),
            Self::Volumes => {
                let volume = Volume::read(cached)?;
                let claim = volume.claim_ref.unwrap_or_default();
                (volume.phase == "Bound")
                    .then(|| format!("the claim {}/{}", claim.namespace, claim.name))
            }
            Self::AttributesClasses => {
                let first = |index| world.lookup(index, &cached.object.key.name).next();
                let user = first(&CLAIMS_BY_ATTRIBUTES_CLASS)
                    .or_else(|| first(&VOLUMES_BY_ATTRIBUTES_CLASS));
                user.map(|user| user.object.key.to_string())
            }
        })
    }
}

impl Reconciler for Protection {
    fn name(&self) -> &'static str {
        match self {
            Self::Claims => "pvc-protection-controller",
            Self::Volumes => "pv-protection-controller",
            Self::AttributesClasses => "vac-protection-controller",
        }
    }

    fn triggers(&self) -> Triggers {
        let this = *self;
        let triggers =
            Triggers::for_resource(self.resource()).only(move |cached, _| this.has_work(cached));
        match self {
            Self::Claims => triggers.watches(resource::PODS, deleted_claims_of_pod),
            Self::Volumes => triggers,
            Self::AttributesClasses => triggers
                .watches(
                    resource::PERSISTENT_VOLUME_CLAIMS,
                    deleted_attributes_classes,
                )
                .watches(resource::PERSISTENT_VOLUMES, deleted_attributes_classes),
        }
    }

    fn indexes(&self) -> Vec<Index> {
        match self {
            Self::Claims => vec![PODS_BY_CLAIM],
            Self::Volumes => Vec::new(),
            Self::AttributesClasses => {
                vec![CLAIMS_BY_ATTRIBUTES_CLASS, VOLUMES_BY_ATTRIBUTES_CLASS]
            }
        }
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, _: Time) -> Decision {
        let Some(cached) = world.get(key).filter(|cached| self.has_work(cached)) else {
            return Decision::nothing();
        };
        let mut object = cached.object.to_value();
        let finalizers = ensure_list(&mut object["metadata"]["finalizers"]);
        let intent = if cached.object.is_terminating() {
            match self.user(world, cached) {
                Ok(None) => finalizers.retain(|name| name != self.finalizer()),
                Ok(Some(by)) => return Decision::wait(Waiting::InUse { by }),
                Err(why) => return Decision::wait(Waiting::Unreadable { why }),
            }
            let reason = "it is no longer in use".into();
            Intent::Remove { reason }
        } else {
            finalizers.push(json!(self.finalizer()));
            let what = format!("add the finalizer {}", self.finalizer()).into();
            Intent::Reconcile { what }
        };
        Decision::propose(Draft {
            intent,
            expectations: vec![unchanged(cached)],
            writes: vec![update(cached, object)],
        })
    }
}

/// The name of a pod that holds the claim. A pod without a node does not, because the scheduler binds no pod with a deleted claim.
fn pod_using<'a>(world: &'a World, claim: &CachedObject) -> Option<&'a Text> {
    let key = &claim.object.key;
    let (user, _) = world.pods_using(key).find(|(cached, pod)| {
        // In a foreground deletion the pod waits for its ephemeral claim, which therefore must not wait for the pod's removal.
        let has_stopped = cached
            .object
            .stamps
            .deletion
            .is_some_and(|deletion| deletion.grace_s == 0);
        let is_owner = claim.meta.controller_uid() == Some(cached.object.uid());
        let mut named = pod.claims.iter().filter(|named| named.name == key.name);
        pod.node.is_some() && named.any(|named| !named.ephemeral || is_owner && !has_stopped)
    })?;
    Some(&user.object.key.name)
}

fn deleted_claims_of_pod(delta: &Delta, world: &World) -> Vec<Key> {
    let pod = delta.before.as_ref().and_then(|cached| cached.pod());
    let claims = pod.into_iter().flat_map(|pod| &pod.claims);
    claims
        .map(|claim| claim.key(&delta.key))
        .filter(|key| {
            world
                .get(key)
                .is_some_and(|claim| claim.object.is_terminating())
        })
        .collect()
}

/// A cluster has few attributes classes, so listing them is cheaper than decoding the changed claim or volume.
fn deleted_attributes_classes(_: &Delta, world: &World) -> Vec<Key> {
    let classes = world.list(resource::VOLUME_ATTRIBUTES_CLASSES, None);
    classes
        .filter(|class| class.object.is_terminating())
        .map(|class| class.object.key.clone())
        .collect()
}
