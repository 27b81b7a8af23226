//! Storage capacity tracking (KEP-1472): where a CSI driver that publishes CSIStorageCapacity objects has room for a new volume.

use crate::storage::Claim;
use crate::world::{CachedObject, Index, World, resource};
use eventstore::{Key, Text};
use serde::Deserialize;
use std::collections::BTreeMap;
use types::quantity::Quantity;
use types::selector::LabelSelector;

pub(super) const BY_CLASS: Index = Index {
    resource: resource::CSI_STORAGE_CAPACITIES,
    name: "class",
    keys: |cached| {
        Vec::from_iter(Capacity::read(cached).map(|capacity| capacity.storage_class_name))
    },
};

/// The capacities of each class that the round has needed. None: the class's driver publishes none.
#[derive(Clone, Debug, Default)]
pub(super) struct Capacities(BTreeMap<Text, Option<Vec<Capacity>>>);

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Capacity {
    storage_class_name: Text,
    /// None selects no node.
    node_topology: Option<LabelSelector>,
    capacity: Option<Quantity>,
    maximum_volume_size: Option<Quantity>,
}

impl Capacity {
    fn read(cached: &CachedObject) -> Option<Self> {
        cached.decode(|json| serde_json::from_slice(json)).ok()
    }

    fn has_room(&self, size: i64, node: &CachedObject) -> bool {
        let limit = self.maximum_volume_size.as_ref().or(self.capacity.as_ref());
        let nodes = self.node_topology.as_ref();
        nodes.is_some_and(|nodes| nodes.matches(&node.meta.labels))
            && limit.is_some_and(|limit| limit.value() >= size)
    }
}

impl Capacities {
    pub fn load(&mut self, world: &World, class: &str, provisioner: &str) {
        self.0.entry(class.into()).or_insert_with(|| {
            let driver = world.get(&Key::new(resource::CSI_DRIVERS, "", provisioner))?;
            let published = world
                .lookup(&BY_CLASS, class)
                .filter_map(|cached| Capacity::read(cached));
            (driver.object.to_value()["spec"]["storageCapacity"] == true)
                .then(|| published.collect())
        });
    }

    /// The claim's class must have been loaded.
    pub fn has_room(&self, claim: &Claim, node: &CachedObject) -> bool {
        let published = self.0.get(claim.class_name()).and_then(Option::as_ref);
        published.is_none_or(|published| {
            published
                .iter()
                .any(|capacity| capacity.has_room(claim.size, node))
        })
    }
}
