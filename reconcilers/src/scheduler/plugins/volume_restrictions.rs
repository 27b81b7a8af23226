//! VolumeRestrictions: a ReadWriteOncePod claim has one pod in the cluster, and pods on a node share a network disk only to read it.

use super::volume_binding::waiting_pods;
use crate::scheduler::node_info::NodeInfo;
use crate::scheduler::plugin::{Cycle, Helped, Plugin, PreFilter, Unfit, Wake};
use crate::storage::{AccessModes, Claim};
use crate::world::{
    CachedObject, Delta, DiskKind, Index, InlineDisk, PODS_BY_CLAIM, Pod, World, resource,
};
use eventstore::Key;
use std::collections::BTreeMap;

const CLAIM_IN_USE: &str = "node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already in-use by another pod";

#[derive(Clone, Debug, Default)]
pub struct VolumeRestrictions {
    /// The ReadWriteOncePod claims of the current pod.
    exclusive: Vec<Key>,
    /// How often other pods use those claims.
    uses: i64,
    /// The pod to which the round has given each ReadWriteOncePod claim.
    reserved: BTreeMap<Key, Key>,
}

impl Plugin for VolumeRestrictions {
    fn name(&self) -> &'static str {
        "VolumeRestrictions"
    }

    fn concerns(&self, pod: &Pod) -> bool {
        !pod.claims.is_empty() || !pod.disks.is_empty()
    }

    fn indexes(&self) -> Vec<Index> {
        vec![PODS_BY_CLAIM]
    }

    fn wakes(&self) -> Vec<Wake> {
        vec![Wake {
            resource: resource::PODS,
            helps: claims_freed,
        }]
    }

    fn pre_filter(&mut self, cycle: &Cycle<'_>) -> PreFilter {
        let (world, own) = (cycle.world, &cycle.cached.object.key);
        let is_exclusive = |key: &Key| {
            Claim::get(world, key).is_some_and(|claim| {
                claim
                    .access_modes
                    .contains(AccessModes::READ_WRITE_ONCE_POD)
            })
        };
        self.exclusive = cycle
            .pod
            .claims
            .iter()
            .map(|named| named.key(own))
            .filter(is_exclusive)
            .collect();
        if self.exclusive.is_empty() && cycle.pod.disks.is_empty() {
            return PreFilter::Skip;
        }
        let uses = self.exclusive.iter().map(|claim| {
            let bound = world.pods_using(claim).filter(|(_, pod)| holds_claims(pod));
            bound.count() as i64 + i64::from(self.reserved.get(claim).is_some_and(|pod| pod != own))
        });
        self.uses = uses.sum();
        PreFilter::Run
    }

    fn filter(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> Result<(), Unfit> {
        for disk in &cycle.pod.disks {
            let pods = node.pods(cycle.world).filter_map(|cached| cached.pod());
            if pods
                .flat_map(|pod| &pod.disks)
                .any(|other| conflicts(disk, other))
            {
                return Err(Unfit::because("node(s) had no available disk"));
            }
        }
        let assumed = node
            .assumed()
            .iter()
            .map(|(pod, sign)| sign * self.uses_of(pod));
        if self.uses + assumed.sum::<i64>() > 0 {
            return Err(Unfit::because(CLAIM_IN_USE));
        }
        Ok(())
    }

    fn reserve(&mut self, cycle: &Cycle<'_>, _: &NodeInfo) {
        let pod = &cycle.cached.object.key;
        self.reserved.extend(
            self.exclusive
                .iter()
                .map(|claim| (claim.clone(), pod.clone())),
        );
    }

    fn unreserve(&mut self, cycle: &Cycle<'_>, _: &NodeInfo) {
        for named in &cycle.pod.claims {
            self.reserved.remove(&named.key(&cycle.cached.object.key));
        }
    }
}

impl VolumeRestrictions {
    /// How many of the current pod's exclusive claims another pod uses.
    fn uses_of(&self, other: &CachedObject) -> i64 {
        let claims = other.pod().into_iter().flat_map(|pod| &pod.claims);
        claims
            .filter(|named| self.exclusive.contains(&named.key(&other.object.key)))
            .count() as i64
    }
}

fn holds_claims(pod: &Pod) -> bool {
    pod.node.is_some() && !pod.finished()
}

/// A pod that ends frees its claims for every node, and not only for its own. So does one that is deleted while it waits for a volume.
fn claims_freed(delta: &Delta, world: &World) -> Helped {
    let Some(before) = delta.before.as_ref().and_then(|cached| cached.pod()) else {
        return Helped::Nobody;
    };
    let after = delta.after.as_ref().and_then(|cached| cached.pod());
    if before.claims.is_empty() || before.finished() || after.is_some_and(|after| !after.finished())
    {
        return Helped::Nobody;
    }
    let claims = before.claims.iter().map(|named| named.key(&delta.key));
    Helped::Pods(
        claims
            .flat_map(|claim| waiting_pods(world, &claim))
            .collect(),
    )
}

fn conflicts(one: &InlineDisk, other: &InlineDisk) -> bool {
    let (a, b) = (&one.disk, &other.disk);
    let is_written = !(a.read_only && b.read_only);
    one.kind == other.kind
        && a.id == b.id
        && match one.kind {
            DiskKind::AwsElasticBlockStore => true,
            DiskKind::GcePersistentDisk | DiskKind::Iscsi => is_written,
            DiskKind::Rbd => {
                is_written
                    && a.pool == b.pool
                    && a.monitors
                        .iter()
                        .any(|monitor| b.monitors.contains(monitor))
            }
        }
}
