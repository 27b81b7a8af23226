//! The volumes of a pod that matter to controllers and the scheduler: its claims, and the network disks that it names directly.

use super::{CachedObject, Index, Pod, World, resource};
use eventstore::{Key, Text};
use std::sync::Arc;
use types::pod::{Disk, PodSpec};

/// A PersistentVolumeClaim that a pod uses, in the pod's namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodClaim {
    pub name: Text,
    /// The claim of a generic ephemeral volume, named `POD-VOLUME`. The pod uses it only if it is the claim's controlling owner.
    pub ephemeral: bool,
}

impl PodClaim {
    pub fn key(&self, pod: &Key) -> Key {
        let namespace = pod.namespace.clone();
        Key::new(
            resource::PERSISTENT_VOLUME_CLAIMS,
            namespace,
            self.name.clone(),
        )
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InlineDisk {
    pub kind: DiskKind,
    pub disk: Disk,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskKind {
    GcePersistentDisk,
    AwsElasticBlockStore,
    Iscsi,
    Rbd,
}

/// Pods by `NAMESPACE/CLAIM`. A reconciler that calls `World::pods_using` declares it.
pub const PODS_BY_CLAIM: Index = Index {
    resource: resource::PODS,
    name: "claim",
    keys: |cached| {
        let claims = cached.pod().into_iter().flat_map(|pod| &pod.claims);
        let namespace = &cached.object.key.namespace;
        claims
            .map(|claim| format!("{namespace}/{}", claim.name).into())
            .collect()
    },
};

impl World {
    /// The pods that name a claim, in any phase. Needs `PODS_BY_CLAIM`.
    pub fn pods_using<'a>(
        &'a self,
        claim: &Key,
    ) -> impl Iterator<Item = (&'a Arc<CachedObject>, &'a Pod)> + use<'a> {
        self.lookup(
            &PODS_BY_CLAIM,
            &format!("{}/{}", claim.namespace, claim.name),
        )
        .filter_map(|cached| Some((cached, cached.pod()?)))
    }
}

pub(super) fn claims(pod_name: &str, spec: &PodSpec) -> Box<[PodClaim]> {
    let mut claims: Vec<PodClaim> = Vec::new();
    for volume in &spec.volumes {
        if let Some(name) = volume.claim_name(pod_name)
            && claims.iter().all(|claim| claim.name != name)
        {
            claims.push(PodClaim {
                name: name.into(),
                ephemeral: volume.ephemeral.is_some(),
            });
        }
    }
    claims.into()
}

pub(super) fn disks(spec: &PodSpec) -> Vec<InlineDisk> {
    let sources = spec.volumes.iter().flat_map(|volume| {
        [
            (DiskKind::GcePersistentDisk, &volume.gce_persistent_disk),
            (
                DiskKind::AwsElasticBlockStore,
                &volume.aws_elastic_block_store,
            ),
            (DiskKind::Iscsi, &volume.iscsi),
            (DiskKind::Rbd, &volume.rbd),
        ]
    });
    let disks = sources.filter_map(|(kind, disk)| {
        let disk = disk.as_deref()?.clone();
        Some(InlineDisk { kind, disk })
    });
    disks.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn indexes_pods_by_named_and_ephemeral_claims() {
        let key = Key::new(resource::PODS, "shop", "db-0");
        let pod = json!({"metadata": {"name": "db-0"}, "spec": {"volumes": [
            {"name": "data", "persistentVolumeClaim": {"claimName": "orders"}},
            {"name": "again", "persistentVolumeClaim": {"claimName": "orders", "readOnly": true}},
            {"name": "scratch", "ephemeral": {"volumeClaimTemplate": {"spec": {}}}},
            {"name": "config", "configMap": {"name": "db"}},
        ]}});
        let world = World::of(&[(key.clone(), pod)], &[PODS_BY_CLAIM]);
        let claims = &world.pod(&key).unwrap().1.claims;
        let listed: Vec<_> = claims
            .iter()
            .map(|claim| (&*claim.name, claim.ephemeral))
            .collect();
        assert_eq!(listed, [("orders", false), ("db-0-scratch", true)]);
        for claim in claims {
            assert_eq!(world.pods_using(&claim.key(&key)).count(), 1);
        }
        let elsewhere = Key::new(resource::PERSISTENT_VOLUME_CLAIMS, "other", "orders");
        assert_eq!(world.pods_using(&elsewhere).count(), 0);
    }
}
