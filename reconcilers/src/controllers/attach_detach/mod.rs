//! The attach and detach controller: a CSI volume has a VolumeAttachment for each node whose pods use it.
//!
//! A driver's external-attacher carries the attachments out. `node_status` lists the finished ones in the Node, and `detach` decides when
//! one may go. Only nodes with the annotation `MANAGED_ANNOTATION` take part, which an agent's node gets with its first driver.

mod attachment;
mod detach;
mod node_status;
mod usage;

pub use attachment::attachment_name;
pub use node_status::AttachedVolumes;

use crate::runtime::change::{Write, absent, create};
use crate::runtime::events::record_event_once;
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers, Waiting};
use crate::storage::Volume;
use crate::world::{CachedObject, Index, PODS_BY_CLAIM, World, resource};
use attachment::{ATTACHMENTS_BY_NODE, ATTACHMENTS_BY_VOLUME, Attachment};
use eventstore::{Intent, Key, Text, Time};
use serde_json::json;
use types::events::{EventSpec, Severity};
use usage::{Usage, VOLUMES_BY_HANDLE};

const NAME: &str = "attachdetach-controller";

/// Its keys are PersistentVolumes. Of several that name the same volume of a driver, the first decides for all.
pub struct AttachDetach;

impl Reconciler for AttachDetach {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::PERSISTENT_VOLUMES)
            .only(|cached, world| {
                usage::decider(world, cached).as_ref() == Some(&cached.object.key)
            })
            .watches(resource::PERSISTENT_VOLUMES, |delta, world| {
                let versions = delta.versions();
                versions
                    .filter_map(|cached| usage::decider(world, cached))
                    .collect()
            })
            .watches(resource::PERSISTENT_VOLUME_CLAIMS, |delta, world| {
                let versions = delta.versions();
                versions
                    .filter_map(|claim| usage::decider_of_claim(world, claim))
                    .collect()
            })
            .watches(resource::PODS, |delta, world| {
                let versions = delta.versions();
                versions
                    .flat_map(|pod| usage::deciders_of_pod(world, pod))
                    .collect()
            })
            .when(|delta, _| {
                let before = delta.before.as_deref().and_then(usage::node_of);
                before != delta.after.as_deref().and_then(usage::node_of)
            })
            .watches(resource::VOLUME_ATTACHMENTS, |delta, world| {
                let versions = delta.versions();
                versions
                    .filter_map(|cached| decider_of_attachment(world, cached))
                    .collect()
            })
            .watches(resource::CSI_DRIVERS, |delta, world| {
                usage::deciders_of_driver(world, &delta.key.name)
            })
            .watches(resource::NODES, |delta, world| {
                let node = &delta.key.name;
                let attachments = world.lookup(&ATTACHMENTS_BY_NODE, node);
                let pods = world.pods_on(node);
                attachments
                    .filter_map(|cached| decider_of_attachment(world, cached))
                    .chain(pods.flat_map(|(pod, _)| usage::deciders_of_pod(world, pod)))
                    .collect()
            })
            .when(|delta, _| {
                let before = delta.before.as_deref().and_then(detach::NodeState::read);
                before != delta.after.as_deref().and_then(detach::NodeState::read)
            })
    }

    fn indexes(&self) -> Vec<Index> {
        vec![
            PODS_BY_CLAIM,
            VOLUMES_BY_HANDLE,
            ATTACHMENTS_BY_VOLUME,
            ATTACHMENTS_BY_NODE,
        ]
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        let usage = Volume::get(world, key).and_then(|volume| Usage::of(world, &volume));
        let Some(usage) = usage.filter(|usage| usage.volumes[0].key() == key) else {
            return Decision::nothing();
        };
        let attachments = usage.attachments(world);
        let mut decision = Decision::nothing();
        for attachment in &attachments {
            let is_wanted = usage.pods.contains_key(&attachment.node);
            decision = detach::decide(world, attachment, &usage.name, is_wanted, now, decision);
        }
        let mut holders: Vec<&Text> = attachments.iter().map(|held| &held.node).collect();
        for (node, pods) in &usage.pods {
            let volume = usage.volumes[0].name();
            let why = match attachments.iter().find(|held| held.node == *node) {
                Some(held) if held.cached.object.is_terminating() => {
                    format!("the volume must be detached from {node} before it is attached again")
                }
                Some(held) if held.is_attached => continue,
                Some(Attachment {
                    attach_error: Some(error),
                    ..
                }) => {
                    let message =
                        format!("AttachVolume.Attach failed for volume \"{volume}\" : {error}");
                    let events = pods
                        .iter()
                        .map(|pod| warn(world, pod, message.clone(), now));
                    decision.drafts.extend(report(events.flatten().collect()));
                    format!("{} failed to attach it to {node}: {error}", usage.driver)
                }
                Some(_) => format!("{} has not attached it to {node} yet", usage.driver),
                None if usage.is_exclusive() && !holders.is_empty() => {
                    let events = pods.iter().map(|pod| {
                        let cause = multi_attach_cause(&usage, &holders, pod);
                        let message = format!("Multi-Attach error for volume \"{volume}\" {cause}");
                        warn(world, pod, message, now)
                    });
                    decision.drafts.extend(report(events.flatten().collect()));
                    format!("{node} waits until it is detached from {}", holders[0])
                }
                None => {
                    decision.drafts.extend(attach(world, &usage, node));
                    holders.push(node);
                    continue;
                }
            };
            decision.waiting.get_or_insert(Waiting::Attachment { why });
        }
        decision
    }
}

fn decider_of_attachment(world: &World, cached: &CachedObject) -> Option<Key> {
    usage::decider(world, world.get(&Attachment::read(cached)?.volume_key())?)
}

/// None if the name is taken by an attachment that names a deleted PersistentVolume of the same volume.
fn attach(world: &World, usage: &Usage, node: &str) -> Option<Draft> {
    let name = attachment_name(&usage.driver, &usage.handle, node);
    let key = Key::new(resource::VOLUME_ATTACHMENTS, "", name.as_str());
    let source = json!({"persistentVolumeName": usage.volumes[0].name().as_str()});
    let object = json!({
        "kind": "VolumeAttachment", "apiVersion": "storage.k8s.io/v1", "metadata": {"name": name},
        "spec": {"attacher": usage.driver.as_str(), "source": source, "nodeName": node},
    });
    world.get(&key).is_none().then(|| Draft {
        intent: Intent::Reconcile {
            what: format!("attach the volume to {node}").into(),
        },
        expectations: vec![absent(&key)],
        writes: vec![create(&key, object)],
    })
}

/// Pods of other namespaces are only counted, because the reader may not see them.
fn multi_attach_cause(usage: &Usage, holders: &[&Text], pod: &CachedObject) -> String {
    let users = holders.iter().filter_map(|node| usage.pods.get(*node));
    let (own, others): (Vec<&Key>, Vec<&Key>) = users
        .flatten()
        .map(|user| &user.object.key)
        .partition(|user| user.namespace == pod.object.key.namespace);
    let names: Vec<&str> = own.iter().map(|user| user.name.as_str()).collect();
    let (names, others) = (names.join(", "), others.len());
    match (names.is_empty(), others) {
        (true, 0) => {
            "Volume is already exclusively attached to one node and can't be attached to another"
                .to_owned()
        }
        (true, _) => format!("Volume is already used by {others} pod(s) in different namespaces"),
        (false, 0) => format!("Volume is already used by pod(s) {names}"),
        (false, _) => format!(
            "Volume is already used by pod(s) {names} and {others} pod(s) in different namespaces"
        ),
    }
}

fn warn(world: &World, pod: &CachedObject, message: String, now: Time) -> Option<Write> {
    let event = EventSpec {
        component: NAME,
        severity: Severity::Warning,
        reason: "FailedAttachVolume",
        message,
    };
    record_event_once(world, pod, &event, now)
}

fn report(events: Vec<Write>) -> Option<Draft> {
    (!events.is_empty()).then(|| Draft {
        intent: Intent::Reconcile {
            what: "report that the volume cannot be attached".into(),
        },
        expectations: Vec::new(),
        writes: events,
    })
}
