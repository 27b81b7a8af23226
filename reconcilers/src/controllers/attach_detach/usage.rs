//! Which pods on which nodes use a volume of a CSI driver, and the way back from a pod, a claim or a driver to the volume.

use super::attachment::{ATTACHMENTS_BY_VOLUME, Attachment};
use crate::storage::{Claim, Volume};
use crate::world::{CachedObject, Index, World, resource};
use eventstore::{Key, Text};
use std::collections::BTreeMap;
use std::sync::Arc;
use types::csi::{self, MANAGED_ANNOTATION};
use types::local_volume::PROVISIONER;

/// The PersistentVolumes of CSI drivers, by the name that a Node's status has for them.
pub(super) const VOLUMES_BY_HANDLE: Index = Index {
    resource: resource::PERSISTENT_VOLUMES,
    name: "csi-handle",
    keys: |cached| Vec::from_iter(Volume::read(cached).ok().as_ref().and_then(volume_name)),
};

pub(super) struct Usage {
    pub driver: Text,
    pub handle: Text,
    /// The name in a Node's status.
    pub name: Text,
    /// The PersistentVolumes that name this volume. Never empty, and nearly always one.
    pub volumes: Vec<Volume>,
    /// The pods that need it attached, by node.
    pub pods: BTreeMap<Text, Vec<Arc<CachedObject>>>,
}

impl Usage {
    pub fn of(world: &World, volume: &Volume) -> Option<Self> {
        let (source, name) = (volume.csi.as_ref()?, volume_name(volume)?);
        let volumes = world.lookup(&VOLUMES_BY_HANDLE, &name);
        let volumes: Vec<Volume> = volumes.filter_map(|it| Volume::read(it).ok()).collect();
        let driver = world.get(&Key::new(resource::CSI_DRIVERS, "", source.driver.clone()));
        let attaches = driver.is_none_or(|it| csi::requires_attachment(&it.object.to_value()));
        let mut pods: BTreeMap<Text, Vec<_>> = BTreeMap::new();
        let claims = volumes.iter().filter_map(|it| bound_claim(world, it));
        for claim in claims.filter(|_| attaches) {
            for (cached, pod) in world.pods_using(claim.key()) {
                let mut named = pod.claims.iter().filter(|it| it.name == claim.key().name);
                let may_use = named.any(|it| !it.ephemeral || claim.check_owner(cached).is_ok());
                let node = node_of(cached).filter(|node| may_use && is_managed(world, node));
                if let Some(node) = node {
                    pods.entry(node.clone()).or_default().push(cached.clone());
                }
            }
        }
        (!volumes.is_empty()).then(|| Self {
            driver: source.driver.clone(),
            handle: source.volume_handle.clone(),
            name,
            volumes,
            pods,
        })
    }

    pub fn attachments(&self, world: &World) -> Vec<Attachment> {
        let volumes = self.volumes.iter();
        volumes
            .flat_map(|volume| world.lookup(&ATTACHMENTS_BY_VOLUME, volume.name()))
            .filter_map(|cached| Attachment::read(cached))
            .filter(|attachment| attachment.is_for(&self.driver, &self.handle))
            .collect()
    }

    /// Whether only one node at a time may have it.
    pub fn is_exclusive(&self) -> bool {
        let mut volumes = self.volumes.iter();
        volumes.any(|volume| !volume.access_modes.allows_many_nodes())
    }
}

pub(super) fn volume_name(volume: &Volume) -> Option<Text> {
    let source = volume.csi.as_ref().filter(|it| it.driver != PROVISIONER)?;
    Some(csi::volume_name(&source.driver, &source.volume_handle).into())
}

fn bound_claim(world: &World, volume: &Volume) -> Option<Claim> {
    let claim = Claim::get(world, &volume.claim_ref.as_ref()?.key())?;
    let is_bound = claim.phase == "Bound" && claim.volume_name == *volume.name();
    (is_bound && volume.is_reserved_for(&claim)).then_some(claim)
}

fn is_managed(world: &World, node: &str) -> bool {
    let node = world.get(&Key::new(resource::NODES, "", node));
    node.is_some_and(|node| node.meta.annotation(MANAGED_ANNOTATION).is_some())
}

/// The node on which a pod needs its claims.
pub(super) fn node_of(cached: &CachedObject) -> Option<&Text> {
    let pod = cached.pod()?;
    let needs_claims = !pod.claims.is_empty() && !pod.finished();
    pod.node.as_ref().filter(|_| needs_claims)
}

/// The key that decides for this PersistentVolume's volume.
pub(super) fn decider(world: &World, volume: &CachedObject) -> Option<Key> {
    let name = volume_name(&Volume::read(volume).ok()?)?;
    let first = world.lookup(&VOLUMES_BY_HANDLE, &name).next()?;
    Some(first.object.key.clone())
}

pub(super) fn decider_of_claim(world: &World, claim: &CachedObject) -> Option<Key> {
    if world.indexed(&VOLUMES_BY_HANDLE) == 0 {
        return None;
    }
    decider(world, world.get(&Claim::read(claim).ok()?.volume_key()?)?)
}

pub(super) fn deciders_of_pod(world: &World, cached: &CachedObject) -> Vec<Key> {
    let claims = cached.pod().into_iter().flat_map(|pod| &pod.claims);
    claims
        .filter_map(|claim| decider_of_claim(world, world.get(&claim.key(&cached.object.key))?))
        .collect()
}

pub(super) fn deciders_of_driver(world: &World, driver: &str) -> Vec<Key> {
    let volumes = world.lookup_prefix(&VOLUMES_BY_HANDLE, &csi::volume_name(driver, ""));
    volumes.map(|(_, it)| it.object.key.clone()).collect()
}
