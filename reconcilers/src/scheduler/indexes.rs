//! The scheduler's indexes of pods.

use crate::world::{CachedObject, Index, Pod, World, resource};
use eventstore::Text;
use std::sync::Arc;

pub const ALL: [Index; 2] = [UNBOUND, ANTI_AFFINE];

const UNBOUND: Index = Index {
    resource: resource::PODS,
    name: "unbound",
    keys: |cached| member_if(cached, |pod| pod.node.is_none()),
};

const ANTI_AFFINE: Index = Index {
    resource: resource::PODS,
    name: "anti-affine",
    keys: |cached| {
        member_if(cached, |pod| {
            pod.node.is_some() && !pod.anti_affinity().is_empty()
        })
    },
};

/// The pods without a node.
pub fn unbound(world: &World) -> impl Iterator<Item = (&Arc<CachedObject>, &Pod)> {
    members(world, &UNBOUND)
}

/// The bound pods with required anti-affinity, which every other pod must respect.
pub fn anti_affine(world: &World) -> impl Iterator<Item = (&Arc<CachedObject>, &Pod)> {
    members(world, &ANTI_AFFINE)
}

/// These indexes are plain sets: all members share the empty index key.
fn member_if(cached: &CachedObject, test: fn(&Pod) -> bool) -> Vec<Text> {
    Vec::from_iter(cached.pod().is_some_and(test).then(Text::default))
}

fn members<'a>(
    world: &'a World,
    index: &'a Index,
) -> impl Iterator<Item = (&'a Arc<CachedObject>, &'a Pod)> {
    let members = world.lookup(index, "");
    members.filter_map(|cached| Some((cached, cached.pod()?)))
}
