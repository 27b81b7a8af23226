//! The changes of storage objects that can help a waiting pod.

use crate::scheduler::plugin::{Helped, Wake};
use crate::storage::{Volume, claims_naming};
use crate::world::{Delta, World, resource};
use eventstore::Key;

pub(super) fn all() -> Vec<Wake> {
    let wake = |resource, helps: fn(&Delta, &World) -> Helped| Wake { resource, helps };
    vec![
        wake(resource::PERSISTENT_VOLUME_CLAIMS, claim_changed),
        wake(resource::PERSISTENT_VOLUMES, volume_changed),
        wake(resource::STORAGE_CLASSES, |_, _| Helped::Concerned),
        wake(resource::CSI_DRIVERS, |_, _| Helped::Concerned),
        wake(resource::CSI_STORAGE_CAPACITIES, |_, _| Helped::Concerned),
    ]
}

/// The pods without a node that use the claim.
pub fn waiting_pods<'a>(world: &'a World, claim: &Key) -> impl Iterator<Item = Key> + use<'a> {
    let pods = world
        .pods_using(claim)
        .filter(|(_, pod)| pod.node.is_none());
    pods.map(|(cached, _)| cached.object.key.clone())
}

fn claim_changed(delta: &Delta, world: &World) -> Helped {
    Helped::Pods(waiting_pods(world, &delta.key).collect())
}

/// A free volume may help any pod with a claim. Another helps only the pods of its claim, for example through its zone labels.
fn volume_changed(delta: &Delta, world: &World) -> Helped {
    match delta.after.as_ref().map(|cached| Volume::read(cached)) {
        Some(Ok(volume)) if volume.claim_ref.is_none() => Helped::Concerned,
        _ => {
            let claims = claims_naming(world, &delta.key.name);
            Helped::Pods(
                claims
                    .flat_map(|claim| waiting_pods(world, claim.key()))
                    .collect(),
            )
        }
    }
}
