//! Which nodes of each zone are ready, and how fast the pods of the others may therefore be evicted.
//!
//! The thresholds are the defaults of Kubernetes' node lifecycle controller.

use super::CachedObject;
use eventstore::{Session, Text};
use imbl::{OrdMap, OrdSet};

/// A node with this label counts neither as ready nor as not ready.
const EXCLUDE_LABEL: &str = "node.kubernetes.io/exclude-disruption";
/// A zone is partially disrupted if at least this share, and this number, of its nodes are not ready.
const DISRUPTED_PERCENT: usize = 55;
const DISRUPTED_NODES: usize = 3;
/// A partially disrupted zone of at most this many nodes evicts nothing.
const SMALL_ZONE_NODES: usize = 50;
const NORMAL_INTERVAL_MS: i64 = 10_000;
const REDUCED_INTERVAL_MS: i64 = 100_000;

/// (region, zone). Nodes without these labels are one zone.
type ZoneKey = (Text, Text);

/// A node that has never reported its condition Ready is in no zone.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeReadiness {
    nodes: OrdMap<Text, Member>,
    zones: OrdMap<ZoneKey, Zone>,
    /// The ready and the unready nodes that count, in all zones.
    total: Counts,
}

#[derive(Clone, Debug, PartialEq)]
struct Member {
    zone: ZoneKey,
    ready: bool,
    counts: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Zone {
    counts: Counts,
    /// Includes the nodes that do not count.
    unready: OrdSet<Text>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Counts {
    ready: usize,
    unready: usize,
}

impl Counts {
    fn add(&mut self, member: &Member, amount: isize) {
        let count = if member.ready {
            &mut self.ready
        } else {
            &mut self.unready
        };
        if member.counts {
            *count = count.saturating_add_signed(amount);
        }
    }

    fn fully_disrupted(self) -> bool {
        self.ready == 0 && self.unready > 0
    }

    fn partially_disrupted(self) -> bool {
        self.ready > 0
            && self.unready >= DISRUPTED_NODES
            && self.unready * 100 >= (self.ready + self.unready) * DISRUPTED_PERCENT
    }
}

impl Member {
    /// A lost session counts at once, before the Node's conditions say so.
    fn of(cached: &CachedObject, session: Option<&Session>) -> Option<Self> {
        let lost = session.is_some_and(|session| session.lost.is_some());
        let ready = match (lost, cached.node()?.ready.as_deref()) {
            (false, None) => return None,
            (false, Some(status)) => status == "True",
            (true, _) => false,
        };
        let labels = &cached.meta.labels;
        let label = |names: [&str; 2]| {
            let value = names.into_iter().find_map(|name| labels.get(name));
            value.cloned().unwrap_or_default()
        };
        let region = label([
            "failure-domain.beta.kubernetes.io/region",
            "topology.kubernetes.io/region",
        ]);
        let zone = label([
            "failure-domain.beta.kubernetes.io/zone",
            "topology.kubernetes.io/zone",
        ]);
        Some(Self {
            zone: (region, zone),
            ready,
            counts: !labels.contains_key(EXCLUDE_LABEL),
        })
    }
}

impl NodeReadiness {
    pub(super) fn update(
        &mut self,
        name: &Text,
        cached: Option<&CachedObject>,
        session: Option<&Session>,
    ) {
        let member = cached.and_then(|cached| Member::of(cached, session));
        if self.nodes.get(name) == member.as_ref() {
            return;
        }
        if let Some(before) = self.nodes.remove(name) {
            self.count(name, &before, -1);
        }
        if let Some(member) = member {
            self.count(name, &member, 1);
            self.nodes.insert(name.clone(), member);
        }
    }

    fn count(&mut self, name: &Text, member: &Member, amount: isize) {
        self.total.add(member, amount);
        let zone = self.zones.entry(member.zone.clone()).or_default();
        zone.counts.add(member, amount);
        if amount > 0 && !member.ready {
            zone.unready.insert(name.clone());
        } else {
            zone.unready.remove(name);
        }
        if *zone == Zone::default() {
            self.zones.remove(&member.zone);
        }
    }

    pub fn zone_of(&self, node: &str) -> Option<&ZoneKey> {
        self.nodes.get(node).map(|member| &member.zone)
    }

    /// The zones that have a node that is not ready.
    pub fn unhealthy_zones(&self) -> impl Iterator<Item = &ZoneKey> {
        let zones = self.zones.iter();
        zones.filter_map(|(key, zone)| (!zone.unready.is_empty()).then_some(key))
    }

    pub fn unready_in(&self, zone: &ZoneKey) -> impl Iterator<Item = &Text> + use<'_> {
        let zone = self.zones.get(zone);
        zone.into_iter().flat_map(|zone| &zone.unready)
    }

    /// The time between the evictions of two nodes of a zone. None while so many nodes are not ready that the fault is more likely
    /// between them and the servers: all nodes of the cluster, or most but not all of a small zone.
    pub fn eviction_interval_ms(&self, zone: &ZoneKey) -> Option<i64> {
        let zone = self.zones.get(zone).map(|zone| zone.counts);
        let zone = zone.unwrap_or_default();
        if self.total.fully_disrupted() {
            None
        } else if zone.partially_disrupted() {
            (zone.ready + zone.unready > SMALL_ZONE_NODES).then_some(REDUCED_INTERVAL_MS)
        } else {
            Some(NORMAL_INTERVAL_MS)
        }
    }

    /// Whether nothing is evicted for this node's health.
    pub fn evictions_paused(&self, node: &str) -> bool {
        let zone = self.zone_of(node);
        zone.is_some_and(|zone| self.eviction_interval_ms(zone).is_none())
    }

    /// The ready nodes that count.
    pub fn ready(&self) -> impl Iterator<Item = &Text> {
        let nodes = self.nodes.iter();
        nodes.filter_map(|(name, member)| (member.ready && member.counts).then_some(name))
    }
}
