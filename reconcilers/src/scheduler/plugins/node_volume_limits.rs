//! NodeVolumeLimits: a node has at most as many volumes of a CSI driver as its CSINode allows, and none of a driver that it lacks if
//! the CSIDriver has `preventPodSchedulingIfMissing`.

use crate::scheduler::node_info::NodeInfo;
use crate::scheduler::plugin::{Cycle, Helped, Plugin, PreFilter, Unfit, Wake};
use crate::storage::{Claim, Class, Volume};
use crate::world::{CachedObject, Delta, Index, Pod, World, resource};
use eventstore::{Key, Text};
use serde::Deserialize;
use std::collections::BTreeSet;
use types::csi;

const ATTACHMENTS_BY_NODE: Index = Index {
    resource: resource::VOLUME_ATTACHMENTS,
    name: "node",
    keys: |cached| Vec::from_iter(Attachment::read(cached).map(|attachment| attachment.node_name)),
};

/// A CSI driver, and the handle of one of its volumes.
type VolumeId = (Text, Text);

#[derive(Clone, Debug, Default)]
pub struct NodeVolumeLimits {
    /// The CSI volumes of the current pod.
    wanted: BTreeSet<VolumeId>,
    /// Those of their drivers that the node must have.
    required: BTreeSet<Text>,
}

#[derive(Deserialize)]
struct WithSpec<T> {
    spec: T,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct CsiNode {
    drivers: Option<Vec<Driver>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Driver {
    name: Text,
    allocatable: Allocatable,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Allocatable {
    count: Option<usize>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Attachment {
    attacher: Text,
    node_name: Text,
    source: AttachmentSource,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct AttachmentSource {
    persistent_volume_name: Text,
}

impl Attachment {
    fn read(cached: &CachedObject) -> Option<Self> {
        let decoded = cached.decode(|json| serde_json::from_slice::<WithSpec<Self>>(json));
        Some(decoded.ok()?.spec)
    }

    fn volume(self, world: &World) -> Option<VolumeId> {
        let key = Key::new(
            resource::PERSISTENT_VOLUMES,
            "",
            self.source.persistent_volume_name,
        );
        Some((self.attacher, Volume::get(world, &key)?.csi?.volume_handle))
    }
}

impl Plugin for NodeVolumeLimits {
    fn name(&self) -> &'static str {
        "NodeVolumeLimits"
    }

    fn concerns(&self, pod: &Pod) -> bool {
        !pod.claims.is_empty()
    }

    fn indexes(&self) -> Vec<Index> {
        vec![ATTACHMENTS_BY_NODE]
    }

    fn wakes(&self) -> Vec<Wake> {
        let wake = |resource, helps: fn(&Delta, &World) -> Helped| Wake { resource, helps };
        vec![
            wake(resource::CSI_NODES, |delta, _| {
                Helped::Node(delta.key.name.clone())
            }),
            wake(resource::CSI_DRIVERS, |_, _| Helped::Concerned),
            wake(resource::VOLUME_ATTACHMENTS, detached),
        ]
    }

    fn pre_filter(&mut self, cycle: &Cycle<'_>) -> PreFilter {
        let world = cycle.world;
        let has_any = |resource| world.list(resource, None).next().is_some();
        if cycle.pod.claims.is_empty()
            || !(has_any(resource::CSI_NODES) || has_any(resource::CSI_DRIVERS))
        {
            return PreFilter::Skip;
        }

        self.wanted = volumes_of(world, cycle.cached).collect();
        self.required = self.wanted.iter().map(|(name, _)| name.clone()).collect();
        self.required.retain(|name| must_be_installed(world, name));
        if self.wanted.is_empty() {
            PreFilter::Skip
        } else {
            PreFilter::Run
        }
    }

    fn filter(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> Result<(), Unfit> {
        let world = cycle.world;
        let drivers = drivers_of(world, &node.name);
        let is_missing = |name: &&Text| drivers.iter().all(|driver| driver.name != **name);
        if let Some(name) = self.required.iter().find(is_missing) {
            let reason = format!("{name} CSI driver is not installed on the node");
            return Err(Unfit::unresolvable(reason));
        }

        let limit_of = |driver: Driver| Some((driver.name, driver.allocatable.count?));
        let mut limits = Vec::from_iter(drivers.into_iter().filter_map(limit_of));
        limits.retain(|(driver, _)| self.wanted.iter().any(|(wanted, _)| wanted == driver));
        if limits.is_empty() {
            return Ok(());
        }
        // An upper bound, which saves decoding the claims and volumes of a node that is far from its limits.
        let attachments = || world.lookup(&ATTACHMENTS_BY_NODE, &node.name);
        let claims = node
            .pods(world)
            .filter_map(|cached| cached.pod())
            .map(|pod| pod.claims.len());
        let at_most = claims.sum::<usize>() + attachments().count() + self.wanted.len();
        if limits.iter().all(|(_, limit)| at_most <= *limit) {
            return Ok(());
        }
        let mut present: BTreeSet<VolumeId> = node
            .pods(world)
            .flat_map(|pod| volumes_of(world, pod))
            .collect();
        present.extend(attachments().filter_map(|cached| Attachment::read(cached)?.volume(world)));
        for (driver, limit) in limits {
            let of_driver = |id: &&VolumeId| id.0 == driver;
            let new = self.wanted.difference(&present).filter(of_driver).count();
            if new > 0 && new + present.iter().filter(of_driver).count() > limit {
                return Err(Unfit::because("node(s) exceed max volume count"));
            }
        }
        Ok(())
    }
}

fn detached(delta: &Delta, _: &World) -> Helped {
    let removed = delta.before.as_ref().filter(|_| delta.after.is_none());
    let attachment = removed.and_then(|cached| Attachment::read(cached));
    attachment.map_or(Helped::Nobody, |attachment| {
        Helped::Node(attachment.node_name)
    })
}

fn must_be_installed(world: &World, driver: &str) -> bool {
    let cached = world.get(&Key::new(resource::CSI_DRIVERS, "", driver));
    cached.is_some_and(|cached| csi::must_be_installed(&cached.object.to_value()))
}

/// The drivers that have registered on a node.
fn drivers_of(world: &World, node: &str) -> Vec<Driver> {
    let cached = world.get(&Key::new(resource::CSI_NODES, "", node));
    let decoded = cached.and_then(|cached| {
        cached
            .decode(|json| serde_json::from_slice::<WithSpec<CsiNode>>(json))
            .ok()
    });
    let drivers = decoded.and_then(|decoded| decoded.spec.drivers);
    drivers.unwrap_or_default()
}

/// A claim without a volume counts as one volume of its class's provisioner.
fn volumes_of<'a>(world: &'a World, pod: &'a CachedObject) -> impl Iterator<Item = VolumeId> + 'a {
    let claims = pod.pod().into_iter().flat_map(|pod| &pod.claims);
    claims.filter_map(|named| {
        let claim = Claim::get(world, &named.key(&pod.object.key))?;
        match claim.volume_key().and_then(|key| Volume::get(world, &key)) {
            Some(volume) => volume.csi.map(|csi| (csi.driver, csi.volume_handle)),
            None => Some((
                Class::get(world, claim.class_name())?.provisioner,
                claim.key().to_string().into(),
            )),
        }
    })
}
