//! The indexes of the references between claims and volumes.

use super::{Claim, Volume};
use crate::world::{Index, World, resource};
use eventstore::{Key, Text};

/// Claims by `spec.volumeName`.
pub const CLAIMS_BY_VOLUME: Index = Index {
    resource: resource::PERSISTENT_VOLUME_CLAIMS,
    name: "volume",
    keys: |cached| {
        let name = Claim::read(cached).ok().map(|claim| claim.volume_name);
        Vec::from_iter(name.filter(|name| !name.is_empty()))
    },
};

/// Volumes by the `NAMESPACE/NAME` of `spec.claimRef`.
pub const VOLUMES_BY_CLAIM: Index = Index {
    resource: resource::PERSISTENT_VOLUMES,
    name: "claim",
    keys: |cached| {
        let reference = Volume::read(cached)
            .ok()
            .and_then(|volume| volume.claim_ref);
        Vec::from_iter(reference.map(|reference| path(&reference.key())))
    },
};

fn path(claim: &Key) -> Text {
    format!("{}/{}", claim.namespace, claim.name).into()
}

/// The claims whose `spec.volumeName` is this name.
pub fn claims_naming<'a>(world: &'a World, volume: &str) -> impl Iterator<Item = Claim> + use<'a> {
    let claims = world.lookup(&CLAIMS_BY_VOLUME, volume);
    claims.filter_map(|cached| Claim::read(cached).ok())
}

/// The volumes whose `spec.claimRef` has this claim's name, whatever its uid.
pub fn volumes_reserved_for<'a>(
    world: &'a World,
    claim: &Key,
) -> impl Iterator<Item = Volume> + use<'a> {
    let volumes = world.lookup(&VOLUMES_BY_CLAIM, &path(claim));
    volumes.filter_map(|cached| Volume::read(cached).ok())
}
