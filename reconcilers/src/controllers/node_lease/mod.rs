//! The heartbeat monitor for nodes without an agent's session, such as a kubelet's: a node whose Lease and status have both been silent
//! for the grace period gets the condition Ready=Unknown, which `node_health` turns into taints.
//!
//! A renewal wakes nothing. All nodes are checked on one timer, and the times that nodes write are never compared with a clock. A node
//! that has never had a Lease is not monitored.

mod record;

use super::node_health::{REPORTED, forget_reports, not_ready_event};
use crate::runtime::change::{absent, unchanged, update, update_status};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers, Waiting};
use crate::world::{CachedObject, Delta, World, resource};
use eventstore::{Intent, Key, Time};
use record::Record;
use serde_json::json;
use types::conditions::{self, Condition};
use types::json::{ensure_map, text};

pub const NAME: &str = "node-heartbeat-monitor";

const LEASE_NAMESPACE: &str = "kube-node-lease";
/// On a Node that has had a Lease, so that it stays monitored if the Lease is deleted.
const MONITORED: &str = "reckon.dev/heartbeat";

const CHECKS_PER_GRACE: i64 = 8;
const MIN_INTERVAL_MS: i64 = 1_000;
/// After this many intervals without a check the servers were unavailable, and every node gets a fresh grace period.
const MAX_MISSED_CHECKS: i64 = 3;
/// How many nodes one decision changes; more follow in the next.
const MAX_NODES: usize = 1_000;
/// Keeps the record within the size limit of annotations. Further nodes are watched once these are resolved.
const MAX_SUSPECTS: usize = 500;

#[derive(Debug)]
pub struct NodeLeases {
    pub node_grace_ms: i64,
}

/// When the number of ready monitored nodes last grew.
pub(super) fn last_return(world: &World, now: Time) -> Time {
    let time = Time::from_ms(Record::read(world).last_return);
    let stored = world.get(&record::key());
    stored.map_or(time, |stored| world.rebase(time, stored, now))
}

/// Whether the monitor has checks on record, which a new leader must invalidate by storing its configuration again.
pub fn monitors_heartbeats(world: &World) -> bool {
    world.get(&record::key()).is_some()
}

fn lease_key(node: &CachedObject) -> Key {
    let name = node.object.key.name.clone();
    Key::new(resource::LEASES, LEASE_NAMESPACE, name)
}

fn is_monitored(node: &CachedObject, world: &World) -> bool {
    world.session(&node.object.key.name).is_none()
        && (node.meta.annotation(MONITORED).is_some() || world.get(&lease_key(node)).is_some())
}

fn ready(node: &CachedObject) -> Option<&str> {
    node.node()?.ready.as_deref()
}

fn is_new_lease(delta: &Delta) -> bool {
    delta.before.is_none() && &*delta.key.namespace == LEASE_NAMESPACE
}

impl Reconciler for NodeLeases {
    fn name(&self) -> &'static str {
        NAME
    }

    fn high_priority(&self) -> bool {
        true
    }

    /// These only start the timer, which then runs for as long as a monitored node is alive.
    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::NODES)
            .only(is_monitored)
            .when(|delta, _| {
                delta.update().is_none_or(|(before, after)| {
                    ready(before) != ready(after)
                        || before.meta.annotation(MONITORED) != after.meta.annotation(MONITORED)
                })
            })
            .watches(resource::LEASES, |_, _| vec![record::key()])
            .when(|delta, _| is_new_lease(delta))
    }

    fn expand(&self, _: &World, key: &Key) -> Option<Vec<Key>> {
        (key.resource == resource::NODES).then(|| vec![record::key()])
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        if key.resource == resource::NODES {
            // Only `reckon why` asks about a single node.
            let silent = world.get(key).and_then(|node| ready(node)) == Some("Unknown");
            return Decision {
                waiting: silent.then_some(Waiting::Heartbeat),
                ..Decision::nothing()
            };
        }
        let interval_ms = (self.node_grace_ms / CHECKS_PER_GRACE).max(MIN_INTERVAL_MS);
        let mut record = Record::read(world);
        record.forget_if_interrupted(world, MAX_MISSED_CHECKS * interval_ms, now);
        let last = record.checks.last().map(|(at, _)| Time::from_ms(*at));
        match last.map(|last| last.plus_ms(interval_ms)) {
            Some(due) if due > now => Decision::nothing().requeue(due),
            _ => self.check(world, record, now.plus_ms(interval_ms), now),
        }
    }
}

impl NodeLeases {
    fn check(&self, world: &World, mut record: Record, next: Time, now: Time) -> Decision {
        let grace_start = now.plus_ms(-self.node_grace_ms);
        let expired = record.revision_at(grace_start);
        let is_old = |cached: &CachedObject| Some(cached.object.revision()) <= expired;
        let suspects = std::mem::take(&mut record.suspects);
        let (mut decision, mut alive, mut ready_nodes) = (Decision::nothing(), 0, 0);
        for (node, _) in world.nodes() {
            if !is_monitored(node, world) || ready(node) == Some("Unknown") {
                continue;
            }
            if decision.drafts.len() >= MAX_NODES {
                return decision.requeue(now);
            }
            let silent = match world.get(&lease_key(node)) {
                Some(lease) if !is_old(lease) => false,
                Some(_) if is_old(node) => true,
                // Somebody else may have written the Node, or the Lease may have been deleted just now.
                _ => {
                    let (name, heartbeat) = (&*node.object.key.name, heartbeat(node));
                    let known = suspects.get(name).filter(|(seen, _)| *seen == heartbeat);
                    let since = known.map_or(now.ms(), |(_, since)| *since);
                    if since > grace_start.ms() && record.suspects.len() < MAX_SUSPECTS {
                        record.suspects.insert(name.to_owned(), (heartbeat, since));
                    }
                    since <= grace_start.ms()
                }
            };
            if silent {
                decision.drafts.push(mark_unknown(world, node, now));
                continue;
            }
            alive += 1;
            ready_nodes += usize::from(ready(node) == Some("True"));
            if node.meta.annotation(MONITORED).is_none() {
                decision.drafts.push(mark_monitored(node));
            }
        }
        if alive == 0 {
            decision.drafts.extend(Record::remove(world));
            return decision;
        }
        if ready_nodes > record.ready {
            record.last_return = now.ms();
        }
        record.ready = ready_nodes;
        record.add_check(world, grace_start, now);
        decision.drafts.push(record.store(world, now));
        decision.requeue(next)
    }
}

fn heartbeat(node: &CachedObject) -> String {
    let object = node.object.to_value();
    let ready = conditions::find(&object["status"], "Ready");
    ready.map_or_default(|ready| text(&ready["lastHeartbeatTime"]).to_owned())
}

fn mark_monitored(node: &CachedObject) -> Draft {
    let mut object = node.object.to_value();
    ensure_map(&mut object["metadata"]["annotations"]).insert(MONITORED.into(), json!("lease"));
    Draft {
        intent: Intent::Reconcile {
            what: format!("monitor the Lease of {}", node.object.key.name).into(),
        },
        expectations: vec![unchanged(node)],
        writes: vec![update(node, object)],
    }
}

fn mark_unknown(world: &World, node: &CachedObject, now: Time) -> Draft {
    let mut object = node.object.to_value();
    let created = json!({ "lastHeartbeatTime": node.object.stamps.created.to_string() });
    for name in REPORTED {
        if conditions::find(&object["status"], name).is_none() {
            let message = "Kubelet never posted node status.";
            let unknown = Condition::new(name, "Unknown", "NodeStatusNeverUpdated", message);
            conditions::set(&mut object["status"], &unknown, &created, now);
        }
    }
    forget_reports(&mut object, now);
    let mut writes = vec![update_status(node, object)];
    if ready(node) == Some("True") {
        writes.extend(not_ready_event(world, node, now));
    }
    let key = lease_key(node);
    let lease = world.get(&key);
    let not_renewed = lease.map_or_else(|| absent(&key), |lease| unchanged(lease));
    Draft {
        intent: Intent::Reconcile {
            what: format!("the heartbeats of {} have stopped", key.name).into(),
        },
        expectations: vec![unchanged(node), not_renewed],
        writes,
    }
}
