//! Keeps a Node's `status.volumesAttached` equal to its finished VolumeAttachments, and tells the pods of a newly attached volume.

use super::attachment::{ATTACHMENTS_BY_NODE, ATTACHMENTS_BY_VOLUME, Attachment};
use super::usage::{self, Usage, VOLUMES_BY_HANDLE};
use crate::runtime::change::{unchanged, update_status};
use crate::runtime::events::record_event;
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers};
use crate::storage::Volume;
use crate::world::{CachedObject, Index, PODS_BY_CLAIM, World, resource};
use eventstore::{Intent, Key, Text, Time};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use types::csi::{MANAGED_ANNOTATION, VOLUME_NAME_PREFIX};
use types::events::{EventSpec, Severity};
use types::json::{ensure_map, items, text};

pub struct AttachedVolumes;

impl Reconciler for AttachedVolumes {
    fn name(&self) -> &'static str {
        "attached-volumes-controller"
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::NODES)
            .only(|cached, _| is_managed(cached))
            .watches(resource::VOLUME_ATTACHMENTS, |delta, _| {
                delta.versions().filter_map(|it| node_key(it)).collect()
            })
            .watches(resource::PERSISTENT_VOLUMES, |delta, world| {
                let attachments = world.lookup(&ATTACHMENTS_BY_VOLUME, &delta.key.name);
                attachments.filter_map(|it| node_key(it)).collect()
            })
            .when(|delta, _| delta.update().is_none())
    }

    fn indexes(&self) -> Vec<Index> {
        vec![
            PODS_BY_CLAIM,
            VOLUMES_BY_HANDLE,
            ATTACHMENTS_BY_NODE,
            ATTACHMENTS_BY_VOLUME,
        ]
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        let Some(cached) = world.get(key).filter(|cached| is_managed(cached)) else {
            return Decision::nothing();
        };
        let attached = attached_to(world, &key.name);
        let mut node = cached.object.to_value();
        let (listed, mut list): (Vec<Value>, Vec<Value>) =
            items(&node["status"]["volumesAttached"])
                .iter()
                .cloned()
                .partition(|entry| text(&entry["name"]).starts_with(VOLUME_NAME_PREFIX));
        let listed: BTreeSet<&str> = listed.iter().map(|entry| text(&entry["name"])).collect();
        if listed.iter().copied().eq(attached.keys().map(Text::as_str)) {
            return Decision::nothing();
        }
        let names = attached.keys();
        list.extend(names.map(|name| json!({"name": name.as_str(), "devicePath": ""})));
        let status = ensure_map(&mut node["status"]);
        if list.is_empty() {
            status.shift_remove("volumesAttached");
        } else {
            status.insert("volumesAttached".to_owned(), list.into());
        }
        let mut writes = vec![update_status(cached, node)];
        for (name, volume) in &attached {
            let usage = Usage::of(world, volume).filter(|_| !listed.contains(name.as_str()));
            let pods = usage.and_then(|mut usage| usage.pods.remove(&key.name));
            let event = EventSpec {
                component: "attachdetach-controller",
                severity: Severity::Normal,
                reason: "SuccessfulAttachVolume",
                message: format!(
                    "AttachVolume.Attach succeeded for volume \"{}\" ",
                    volume.name()
                ),
            };
            let pods = pods.iter().flatten();
            writes.extend(pods.filter_map(|pod| record_event(world, pod, &event, now)));
        }
        Decision::propose(Draft {
            intent: Intent::Status,
            expectations: vec![unchanged(cached)],
            writes,
        })
    }
}

fn is_managed(node: &CachedObject) -> bool {
    node.node().is_some() && node.meta.annotation(MANAGED_ANNOTATION).is_some()
}

fn node_key(attachment: &CachedObject) -> Option<Key> {
    let node = Attachment::read(attachment)?.node;
    Some(Key::new(resource::NODES, "", node))
}

/// By the name in a Node's status.
fn attached_to(world: &World, node: &str) -> BTreeMap<Text, Volume> {
    let attachments = world.lookup(&ATTACHMENTS_BY_NODE, node);
    attachments
        .filter(|cached| !cached.object.is_terminating())
        .filter_map(|cached| Attachment::read(cached).filter(|it| it.is_attached))
        .filter_map(|attachment| {
            let volume = Volume::get(world, &attachment.volume_key())?;
            let (name, source) = (usage::volume_name(&volume)?, volume.csi.as_ref()?);
            let is_ours = attachment.is_for(&source.driver, &source.volume_handle);
            is_ours.then_some((name, volume))
        })
        .collect()
}
