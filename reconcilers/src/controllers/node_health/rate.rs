//! The eviction rate: the nodes of a zone that are not ready get their NoExecute taints one at a time, in the order of their failure.
//!
//! The queue and the time of the last eviction are read from the taints' `timeAdded`, so a new leader continues at the same rate.

use super::taints::{NO_EXECUTE, NO_SCHEDULE, is_health_taint};
use crate::runtime::{Decision, RoundState, Waiting};
use crate::world::{CachedObject, Node, Taint, World, resource};
use eventstore::{Key, Text, Time};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use types::json::ensure_map;

/// On a node that has not been ready since evictions were paused. Its pods get a fresh grace period afterwards.
const PAUSED: &str = "reckon.dev/evictions-paused";

/// When a node that is not ready gets its NoExecute taint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Turn {
    /// It has the taint, or gets it now.
    Now,
    /// It is the next of its zone.
    At(Time),
    /// This many nodes of its zone come first.
    After(usize),
    Paused,
}

impl Turn {
    /// Only the next node has a timer. Its taint wakes the one after it.
    pub(super) fn decision(self) -> Decision {
        match self {
            Self::Now => Decision::nothing(),
            Self::At(at) => Decision::wait(Waiting::Grace { until: at }).requeue(at),
            Self::After(ahead) => Decision::wait(Waiting::EvictionRate { ahead }),
            Self::Paused => Decision::wait(Waiting::EvictionsPaused),
        }
    }
}

struct Queue {
    /// The nodes that wait for their taint, each with the number of nodes before it.
    positions: BTreeMap<Text, usize>,
    last_eviction: Option<Time>,
}

/// The queues that this round has read, by zone.
#[derive(Default)]
struct Queues(BTreeMap<(Text, Text), Queue>);

impl Queue {
    fn read(world: &World, zone: &(Text, Text), now: Time) -> Self {
        let (mut waiting, mut last_eviction) = (Vec::new(), None);
        // Stored times are whole seconds, and a node must keep its position when it gets its first taint.
        let this_second = Time::from_s(now.s());
        for name in world.readiness().unready_in(zone) {
            let Some((cached, node)) = world.node(name) else {
                continue;
            };
            match health_taint(node, NO_EXECUTE) {
                Some(taint) => {
                    let added = taint.time_added.map(|at| world.rebase(at, cached, now));
                    last_eviction = last_eviction.max(added.filter(|at| *at <= now));
                }
                None => {
                    let failed = failed_at(cached, node).map(|at| world.rebase(at, cached, now));
                    waiting.push((failed.unwrap_or(this_second), name));
                }
            }
        }
        waiting.sort();
        let names = waiting.into_iter().map(|(_, name)| name.clone());
        Self {
            positions: names.zip(0..).collect(),
            last_eviction,
        }
    }
}

fn health_taint<'a>(node: &'a Node, effect: &str) -> Option<&'a Taint> {
    let mut taints = node.taints.iter();
    taints.find(|taint| is_health_taint(taint) && &*taint.effect == effect)
}

/// None until the node has its NoSchedule taint. The taint that a Node is created with has no time.
fn failed_at(cached: &CachedObject, node: &Node) -> Option<Time> {
    let taint = health_taint(node, NO_SCHEDULE)?;
    let created = Time::from_s(cached.object.stamps.created.s());
    Some(taint.time_added.unwrap_or(created))
}

/// The turn of a node that is not ready.
pub(super) fn turn(world: &World, round: &mut RoundState, node: &Text, now: Time) -> Turn {
    let Some(zone) = world.readiness().zone_of(node) else {
        return Turn::Now;
    };
    let Some(interval_ms) = world.readiness().eviction_interval_ms(zone) else {
        return Turn::Paused;
    };
    let Queues(queues) = round.get_or_insert_with(Queues::default);
    let queue = queues.entry(zone.clone());
    let queue = queue.or_insert_with(|| Queue::read(world, zone, now));
    let next = queue.last_eviction.map(|last| last.plus_ms(interval_ms));
    match (queue.positions.get(node), next) {
        (Some(0), Some(next)) if next > now => Turn::At(next),
        (None | Some(0), _) => Turn::Now,
        (Some(ahead), _) => Turn::After(*ahead),
    }
}

/// The nodes whose taints may have to change: in a paused zone those that do not show the pause yet, and elsewhere the next one.
pub(super) fn affected(world: &World) -> Vec<Key> {
    let readiness = world.readiness();
    let mut names = Vec::new();
    for zone in readiness.unhealthy_zones() {
        let nodes = readiness.unready_in(zone);
        let nodes = nodes.filter_map(|name| Some((name, world.node(name)?)));
        if readiness.eviction_interval_ms(zone).is_none() {
            let unmarked = nodes.filter(|(_, (cached, node))| {
                !was_paused(cached) || health_taint(node, NO_EXECUTE).is_some()
            });
            names.extend(unmarked.map(|(name, _)| name));
            continue;
        }
        let waiting = nodes.filter(|(_, (_, node))| health_taint(node, NO_EXECUTE).is_none());
        let next = waiting.min_by_key(|(_, (cached, node))| {
            let failed = failed_at(cached, node);
            (failed.is_none(), failed)
        });
        names.extend(next.map(|(name, _)| name));
    }
    let key = |name: &Text| Key::new(resource::NODES, "", name.clone());
    names.into_iter().map(key).collect()
}

pub fn was_paused(node: &CachedObject) -> bool {
    node.meta.annotation(PAUSED).is_some()
}

pub(super) fn is_marked_paused(node: &Value) -> bool {
    node["metadata"]["annotations"][PAUSED].is_string()
}

/// Annotates a node whose eviction is paused, until it is ready again (`turn` is None).
pub(super) fn remember_pause(node: &mut Value, turn: Option<Turn>) {
    match (turn, is_marked_paused(node)) {
        (Some(Turn::Paused), false) => {
            ensure_map(&mut node["metadata"]["annotations"]).insert(PAUSED.into(), json!("true"));
        }
        (None, true) => {
            let annotations = ensure_map(&mut node["metadata"]["annotations"]);
            annotations.shift_remove(PAUSED);
            if annotations.is_empty() {
                ensure_map(&mut node["metadata"]).shift_remove("annotations");
            }
        }
        _ => {}
    }
}
