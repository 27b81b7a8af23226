//! The scheduler: binds each pending pod to a node. `profile` lists the `plugins`, and `framework` runs them for one round.
//!
//! A bind is one proposal that sets `spec.nodeName` and the PodScheduled condition. A pod that fits nowhere gets the reasons in that
//! condition, and is retried when a node or a bound pod changes, not on a timer.
//!
//! A bind cannot overcommit a node, because only binds take capacity. The scheduler's earlier binds are in the world (a round waits until
//! the previous one is folded, and apply rejects other terms), and those of this round are reserved. Binds through the API write the node's
//! `~binds` key. Each bind expects that key, the Node and the pod to be unchanged.

mod explain;
mod framework;
mod indexes;
mod node_info;
mod plugin;
mod plugins;
mod profile;

use crate::runtime::change::{self, absent, expect, unchanged, update_status};
use crate::runtime::events::record_event;
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers, Waiting};
use crate::world::{CachedObject, Delta, Index, Pod, TypedView, World, resource};
use eventstore::{Expected, Intent, Key, Time};
use framework::{Framework, Reasons};
use serde_json::{Value, json};
use std::sync::Arc;
use types::conditions::{self, Condition};
use types::events::{EventSpec, Severity};

pub use framework::{Candidate, Rejection, Trace};
pub use node_info::{BASIC_RESOURCES, NodeInfo};
pub use plugin::{Caching, Cycle, MAX_SCORE, Plugin, PreFilter, Unfit};
pub(crate) use plugins::first_toleration;
pub use profile::Profile;

/// Pods that name another scheduler are not ours.
pub const NAME: &str = "default-scheduler";

#[derive(Debug, Default)]
pub struct Scheduler {
    profile: Profile,
}

impl Scheduler {
    pub fn new(profile: Profile) -> Self {
        Self { profile }
    }

    /// Rechecks a bind that was decided in an earlier round. If the pod is still pending and the node passes all filters, reserves the
    /// node for the rest of this round and returns true.
    pub fn try_reserve(
        &self,
        world: &World,
        round: &mut RoundState,
        pod: &Key,
        node: &str,
    ) -> bool {
        let Some((cached, pod)) = world.pod(pod).filter(|(cached, _)| pending(cached)) else {
            return false;
        };
        let cycle = Cycle { world, cached, pod };
        let framework = self.framework(world, round);
        let Ok(node) = framework
            .nodes()
            .binary_search_by(|info| info.name.as_str().cmp(node))
        else {
            return false;
        };
        let fits = framework.fits(&cycle, node);
        if fits {
            framework.reserve(&cycle, node);
        }
        fits
    }

    fn framework<'a>(&self, world: &World, round: &'a mut RoundState) -> &'a mut Framework {
        round.get_or_insert_with(|| Framework::new(world, self.profile.instantiate()))
    }
}

/// Stands for every pod that waits for a node.
fn all_pending() -> Key {
    Key::new(resource::PODS, "", "*")
}

/// Stands for those of them that have pod affinity, anti-affinity or spread constraints.
fn all_constrained() -> Key {
    Key::new(resource::PODS, "", "*constrained")
}

impl Reconciler for Scheduler {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::PODS)
            .only(|cached, _| pending(cached))
            .watches(resource::PODS, |delta, _| {
                Vec::from_iter(helped_by_pod(delta))
            })
            .watches(resource::NODES, |_, _| vec![all_pending()])
            .when(|delta, _| !same_node(delta.before.as_ref(), delta.after.as_ref()))
            // Affinity terms select namespaces by label.
            .watches(resource::NAMESPACES, |_, _| vec![all_pending()])
            .when(|delta, _| delta.labels_changed())
    }

    fn indexes(&self) -> Vec<Index> {
        indexes::ALL.into()
    }

    fn expand(&self, world: &World, key: &Key) -> Option<Vec<Key>> {
        let all = *key == all_pending();
        (all || *key == all_constrained()).then(|| {
            indexes::unbound(world)
                .filter(|(cached, pod)| pending(cached) && (all || pod.topology.is_some()))
                .map(|(cached, _)| cached.object.key.clone())
                .collect()
        })
    }

    /// Higher priority first, then the older one.
    fn order(&self, world: &World, key: &Key) -> (i64, i64) {
        world.pod(key).map_or((0, 0), |(cached, pod)| {
            (-pod.priority, cached.object.stamps.created.ms())
        })
    }

    fn confirm(
        &self,
        world: &World,
        key: &Key,
        drafts: &[Draft],
        round: &mut RoundState,
        _: Time,
    ) -> bool {
        drafts.iter().all(|draft| match &draft.intent {
            Intent::Bind { node, .. } => self.try_reserve(world, round, key, node),
            _ => true,
        })
    }

    fn decide(&self, world: &World, key: &Key, round: &mut RoundState, now: Time) -> Decision {
        let Some((cached, pod)) = world.pod(key) else {
            return Decision::nothing();
        };
        if !pending(cached) {
            return Decision::nothing();
        }
        if !pod.gates.is_empty() {
            return Decision::wait(Waiting::Gated {
                gates: pod.gates.iter().map(ToString::to_string).collect(),
            });
        }
        let cycle = Cycle { world, cached, pod };
        let framework = self.framework(world, round);
        let nodes = framework.nodes().len();
        match framework.choose(&cycle) {
            Ok(choice) => {
                let node = &framework.nodes()[choice.node];
                let why = node.why(pod, choice.feasible, nodes);
                let draft = bind(world, cached, node, why, now);
                framework.reserve(&cycle, choice.node);
                Decision::propose(draft)
            }
            Err(reasons) => unschedulable(world, cached, pod, nodes, reasons, now),
        }
    }
}

/// Whether it is this scheduler's to place: unbound, living, not finished.
fn pending(cached: &CachedObject) -> bool {
    match &cached.view {
        TypedView::Pod(pod) => pod.node.is_none() && pod.active(cached) && &*pod.scheduler == NAME,
        _ => false,
    }
}

/// Whether a node's change could not make a difference to any pod: its status is reported far more often than it changes.
fn same_node(before: Option<&Arc<CachedObject>>, after: Option<&Arc<CachedObject>>) -> bool {
    match (
        before.map(|cached| (&cached.view, &cached.meta.labels)),
        after.map(|cached| (&cached.view, &cached.meta.labels)),
    ) {
        (
            Some((TypedView::Node(before), labels_before)),
            Some((TypedView::Node(after), labels)),
        ) => {
            before.allocatable == after.allocatable
                && before.unschedulable == after.unschedulable
                && before.taints == after.taints
                && labels_before == labels
        }
        _ => false,
    }
}

/// The group of pending pods that another pod's change may make schedulable.
fn helped_by_pod(delta: &Delta) -> Option<Key> {
    let (before, after) = (delta.before.as_ref(), delta.after.as_ref());
    let relabelled = delta.labels_changed();
    // Anti-affinity terms compare with the labels of their own pod, and keep away pods that have no constraints themselves.
    let mut pods = delta.versions().filter_map(|cached| cached.pod());
    if leaves_room(before, after) || (relabelled && pods.any(|pod| !pod.anti_affinity().is_empty()))
    {
        return Some(all_pending());
    }
    (relabelled || placement(before) != placement(after)).then(all_constrained)
}

/// A bound pod went, finished, or asks for less than it did.
fn leaves_room(before: Option<&Arc<CachedObject>>, after: Option<&Arc<CachedObject>>) -> bool {
    let taken = |cached: Option<&Arc<CachedObject>>| match cached.map(|cached| &cached.view) {
        Some(TypedView::Pod(pod)) if pod.node.is_some() && !pod.finished() => {
            Some((pod.requests.clone(), pod.host_ports.clone()))
        }
        _ => None,
    };
    match (taken(before), taken(after)) {
        (Some(before), after) => after.as_ref() != Some(&before),
        (None, _) => false,
    }
}

/// The node of a bound pod, and whether it is living: what other pods' constraints count.
fn placement(cached: Option<&Arc<CachedObject>>) -> Option<(&str, bool)> {
    let cached = cached?;
    Some((
        cached.pod()?.node.as_deref()?,
        !cached.object.is_terminating(),
    ))
}

fn bind(world: &World, cached: &CachedObject, node: &NodeInfo, why: String, now: Time) -> Draft {
    let mut object = cached.object.to_value();
    object["spec"]["nodeName"] = json!(&*node.name);
    let bound = Condition::new("PodScheduled", "True", "", "");
    conditions::set(
        &mut object["status"],
        &bound,
        &json!({ "lastProbeTime": Value::Null }),
        now,
    );
    let binds = World::binds_key(&node.name);
    let binds = world.binds(&node.name).map_or_else(
        || absent(&binds),
        |revision| expect(binds.clone(), Expected::Revision(revision)),
    );
    let key = &cached.object.key;
    let message = format!(
        "Successfully assigned {}/{} to {}",
        key.namespace, key.name, node.name
    );
    let event = EventSpec {
        component: NAME,
        severity: Severity::Normal,
        reason: "Scheduled",
        message,
    };
    let mut writes = vec![change::bind(cached, object)];
    writes.extend(record_event(world, cached, &event, now));
    Draft {
        intent: Intent::Bind {
            node: node.name.clone(),
            reason: why.into(),
        },
        expectations: vec![
            unchanged(cached),
            expect(
                Key::new(resource::NODES, "", node.name.clone()),
                Expected::Revision(node.revision),
            ),
            binds,
        ],
        writes,
    }
}

fn unschedulable(
    world: &World,
    cached: &CachedObject,
    pod: &Pod,
    nodes: usize,
    reasons: Reasons,
    now: Time,
) -> Decision {
    let mut listed: Vec<String> = reasons
        .iter()
        .map(|(reason, count)| format!("{count} {reason}"))
        .collect();
    listed.sort();
    let message = match nodes {
        0 => "no nodes available to schedule pods".to_owned(),
        nodes => format!("0/{nodes} nodes are available: {}.", listed.join(", ")),
    };
    let waiting = Waiting::Unschedulable {
        nodes,
        reasons: reasons
            .into_iter()
            .map(|(reason, count)| (reason.into_owned(), count))
            .collect(),
    };
    let said = pod
        .scheduled
        .as_ref()
        .map(|(status, reason, message)| (status.as_str(), reason.as_str(), message.as_str()));
    if said == Some(("False", "Unschedulable", message.as_str())) {
        return Decision::wait(waiting);
    }
    let mut object = cached.object.to_value();
    let mut more = json!({ "lastProbeTime": Value::Null });
    if cached.meta.generation > 0 {
        more["observedGeneration"] = json!(cached.meta.generation);
    }
    let condition = Condition::new("PodScheduled", "False", "Unschedulable", message.clone());
    conditions::set(&mut object["status"], &condition, &more, now);
    let event = EventSpec {
        component: NAME,
        severity: Severity::Warning,
        reason: "FailedScheduling",
        message,
    };
    let mut writes = vec![update_status(cached, object)];
    writes.extend(record_event(world, cached, &event, now));
    Decision::propose(Draft {
        intent: Intent::Status,
        expectations: vec![unchanged(cached)],
        writes,
    })
    .waiting(waiting)
}
