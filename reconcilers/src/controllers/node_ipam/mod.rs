//! Node IPAM: gives each Node without a pod CIDR a /24 or /64 of each cluster CIDR, keeps the CIDRs that Nodes bring, and reports overlaps.
//!
//! No range is allocated twice: decisions of one round draw from one `FreeCidrs`, a round sees the result of all earlier rounds, and
//! apply rejects the proposals of a deposed leader. A CIDR that a client sets at the same moment is reported as a collision.

mod free;
mod overlap;

use crate::runtime::change::{unchanged, update};
use crate::runtime::events::record_event_once;
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers, Waiting};
use crate::world::{CachedObject, Delta, Index, World, resource};
use eventstore::{Intent, Key, Time};
use ipnet::IpNet;
use overlap::{CidrHolder, overlapping};
use serde_json::json;
use types::events::{EventSpec, Severity, subject_name};
use types::json::{ensure_map, items, text};
use types::write::Operation;

use free::FreeCidrs;

pub const NAME: &str = "node-ipam-controller";

/// How many overlapping CIDRs one decision compares, so that many nodes with the same CIDR do not cost quadratic time.
const MAX_OVERLAPS: usize = 16;

#[derive(Debug)]
pub struct NodeIpam {
    /// At most one of each IP family. Empty: nothing is allocated.
    pub cluster_cidrs: Vec<IpNet>,
    pub service_cidrs: Vec<IpNet>,
}

impl NodeIpam {
    fn free(&self, world: &World) -> FreeCidrs {
        FreeCidrs::read(world, &self.cluster_cidrs, &self.service_cidrs)
    }
}

fn node_key(name: &str) -> Key {
    Key::new(resource::NODES, "", name)
}

/// Stands for every Node without a pod CIDR.
fn all_unallocated() -> Key {
    node_key("*")
}

impl Reconciler for NodeIpam {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::NODES)
            .when(|delta, _| addresses_changed(delta))
            .watches(resource::NODES, competing_nodes)
            .when(|delta, _| addresses_changed(delta))
            .watches(resource::SERVICE_CIDRS, |_, _| vec![all_unallocated()])
            .when(|delta, _| delta.after.is_none())
            // A warning that still applies is recorded again when its Event expires.
            .watches(resource::EVENTS, |delta, world| {
                let node = subject_name(&delta.key.name).and_then(|name| world.node(name));
                Vec::from_iter(node.map(|(cached, _)| cached.object.key.clone()))
            })
            .when(|delta, _| delta.after.is_none())
    }

    fn indexes(&self) -> Vec<Index> {
        vec![overlap::BY_POD_CIDR]
    }

    fn expand(&self, world: &World, key: &Key) -> Option<Vec<Key>> {
        (*key == all_unallocated()).then(|| {
            let waiting = world.nodes().filter(|(_, node)| node.pod_cidrs.is_empty());
            waiting
                .map(|(cached, _)| cached.object.key.clone())
                .collect()
        })
    }

    /// The node that has waited longest gets the last free range.
    fn order(&self, world: &World, key: &Key) -> (i64, i64) {
        let created = world.get(key).map(|cached| cached.object.stamps.created);
        (created.map_or(0, Time::ms), 0)
    }

    /// Later rounds did not see a delayed allocation, so they may have given its range to another node.
    fn confirm(
        &self,
        world: &World,
        _: &Key,
        drafts: &[Draft],
        round: &mut RoundState,
        _: Time,
    ) -> bool {
        let mut cidrs = drafts.iter().flat_map(assigned_cidrs);
        cidrs.all(|cidr| round.get_or_insert_with(|| self.free(world)).reserve(cidr))
    }

    fn decide(&self, world: &World, key: &Key, round: &mut RoundState, now: Time) -> Decision {
        let Some((cached, node)) = world.node(&key.name) else {
            return Decision::nothing();
        };
        if !node.pod_cidrs.is_empty() {
            return match collision(world, cached) {
                Some(message) => warn(world, cached, "PodCIDRCollision", message, now),
                None => Decision::nothing(),
            };
        }
        if self.cluster_cidrs.is_empty() || cached.object.is_terminating() {
            return Decision::nothing();
        }
        match round.get_or_insert_with(|| self.free(world)).allocate() {
            Ok(cidrs) => Decision::propose(assign(cached, &cidrs)),
            Err(cluster) => {
                let message = format!(
                    "The cluster CIDR {cluster} has no free /{} for this node. Delete unused nodes or start the servers with a wider --cluster-cidr.",
                    free::node_prefix(cluster)
                );
                warn(world, cached, "CIDRNotAvailable", message, now).waiting(Waiting::PodCidr)
            }
        }
    }
}

/// The ranges that a draft of `assign` gives to its node.
fn assigned_cidrs(draft: &Draft) -> Vec<IpNet> {
    let Some((_, Operation::Update(node))) = draft.writes.first() else {
        return Vec::new();
    };
    let cidrs = items(&node["spec"]["podCIDRs"]).iter();
    cidrs.filter_map(|cidr| text(cidr).parse().ok()).collect()
}

/// Most changes of a Node are to its conditions, which do not matter here.
fn addresses_changed(delta: &Delta) -> bool {
    let update = delta.update();
    let nodes = update.and_then(|(before, after)| before.node().zip(after.node()));
    nodes.is_none_or(|(before, after)| {
        before.pod_cidrs != after.pod_cidrs
            || before.internal_ips != after.internal_ips
            || before.external_ips != after.external_ips
    })
}

/// The nodes whose CIDRs overlap the changed node's, and those that wait for a range, which it may have freed.
fn competing_nodes(delta: &Delta, world: &World) -> Vec<Key> {
    delta
        .versions()
        .flat_map(|cached| CidrHolder::of(cached))
        .flat_map(|held| overlapping(world, held.cidr))
        .map(|other| node_key(&other.node))
        .chain(delta.before.is_some().then(all_unallocated))
        .collect()
}

fn assign(cached: &CachedObject, cidrs: &[IpNet]) -> Draft {
    let cidrs = Vec::from_iter(cidrs.iter().map(IpNet::to_string));
    let mut object = cached.object.to_value();
    let spec = ensure_map(&mut object["spec"]);
    spec.insert("podCIDR".into(), json!(cidrs.first()));
    spec.insert("podCIDRs".into(), json!(cidrs));
    Draft {
        intent: Intent::Reconcile {
            what: format!("assign the pod CIDR {}", cidrs.join(",")).into(),
        },
        expectations: vec![unchanged(cached)],
        writes: vec![update(cached, object)],
    }
}

/// Describes the overlap with the other node that has the highest precedence, if there is one.
fn collision(world: &World, cached: &CachedObject) -> Option<String> {
    CidrHolder::of(cached).find_map(|own| {
        let others = overlapping(world, own.cidr);
        let other = others
            .filter(|other| other.node != own.node)
            .take(MAX_OVERLAPS)
            .min_by(|a, b| a.precedence().cmp(&b.precedence()))?;
        let (winner, loser) = if own.precedence() < other.precedence() {
            (&own.node, &other.node)
        } else {
            (&other.node, &own.node)
        };
        Some(format!(
            "Pod CIDR {} overlaps {} of node {}. Traffic goes to {winner}; remove node {loser} and join it again to give it a new range.",
            own.cidr, other.cidr, other.node
        ))
    })
}

fn warn(
    world: &World,
    cached: &CachedObject,
    reason: &str,
    message: String,
    now: Time,
) -> Decision {
    let event = EventSpec {
        component: NAME,
        severity: Severity::Warning,
        reason,
        message,
    };
    record_event_once(world, cached, &event, now).map_or_else(Decision::nothing, |event| {
        Decision::propose(Draft {
            intent: Intent::Reconcile {
                what: format!("report {reason}").into(),
            },
            expectations: Vec::new(),
            writes: vec![event],
        })
    })
}
