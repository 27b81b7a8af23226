//! Counts of pods by topology domain, for the plugins that depend on where other pods run.
//!
//! A count is read from the world's `Placements` once a round, for all pods that need it. It then catches up with the round's own moves.

use crate::scheduler::cluster::Domains;
use crate::scheduler::node_info::NodeInfo;
use crate::scheduler::plugin::Cycle;
use crate::world::{CachedObject, NodeCount, PodSelector, PodTerm, World};
use eventstore::Text;
use std::collections::BTreeMap;
use std::sync::Arc;

/// All tallies are dropped when there are this many.
const MAX_TALLIES: usize = 512;

/// The pods that a tally counts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Counted {
    /// Those that all of these select.
    Selected(Vec<PodSelector>),
    /// Those that it selects, unless they are terminating.
    Living(PodSelector),
    /// Those that have this term.
    Having(Arc<PodTerm>),
}

impl Counted {
    pub fn count(&self, world: &World, pod: &CachedObject) -> i32 {
        match self {
            Self::Selected(all) => all.iter().all(|each| each.selects(world, pod)).into(),
            Self::Living(selector) => {
                (!pod.object.is_terminating() && selector.selects(world, pod)).into()
            }
            Self::Having(term) => term.count_in(pod) as i32,
        }
    }
}

/// The nodes whose pods are counted.
#[derive(Debug)]
pub struct Eligible {
    /// Unique within the plugin and the round.
    pub id: usize,
    pub nodes: Vec<bool>,
}

#[derive(Clone, Debug)]
pub struct Tally {
    counted: Counted,
    pub domains: Arc<Domains>,
    /// None means all.
    eligible: Option<Arc<Eligible>>,
    pub by_domain: Vec<i32>,
    pub total: i64,
    /// How many of the round's moves it includes.
    moves: usize,
}

impl Tally {
    /// The count in the node's domain, with the node's hypothetical pods. None if the node lacks the topology label.
    pub fn at(&self, world: &World, node: &NodeInfo) -> Option<i64> {
        let domain = self.domains.of_node[node.index]?;
        Some(i64::from(self.by_domain[domain as usize]) + self.assumed(world, node))
    }

    /// What the node's hypothetical pods add to its domain.
    pub fn assumed(&self, world: &World, node: &NodeInfo) -> i64 {
        if node.assumed().is_empty() || self.counting_domain(node.index).is_none() {
            return 0;
        }
        let assumed = node.assumed().iter();
        assumed
            .map(|(pod, sign)| sign * i64::from(self.counted.count(world, pod)))
            .sum()
    }

    /// The domain that the node's pods count in.
    pub fn counting_domain(&self, node: usize) -> Option<usize> {
        let domain = self.domains.of_node[node]? as usize;
        let eligible = self.eligible.as_ref();
        eligible.is_none_or(|it| it.nodes[node]).then_some(domain)
    }

    fn add(&mut self, node: usize, count: i32) {
        if let Some(domain) = self.counting_domain(node) {
            self.by_domain[domain] += count;
            self.total += i64::from(count);
        }
    }

    fn read(
        cycle: &Cycle<'_>,
        counted: &Counted,
        topology_key: &Text,
        eligible: Option<Arc<Eligible>>,
    ) -> Self {
        let (cluster, domains) = (cycle.cluster, cycle.cluster.domains(topology_key));
        let mut tally = Self {
            counted: counted.clone(),
            by_domain: vec![0; domains.count],
            total: 0,
            moves: cluster.moves().len(),
            domains,
            eligible,
        };
        let is_living = matches!(counted, Counted::Living(_));
        let add = |count: &NodeCount| {
            if let Some(node) = cluster.find(&count.node) {
                tally.add(node, if is_living { count.living } else { count.pods });
            }
        };
        let placements = cluster.placements();
        match counted {
            Counted::Selected(all) => placements.selected(cycle.world, all).for_each(add),
            Counted::Living(selector) => placements
                .selected(cycle.world, std::slice::from_ref(selector))
                .for_each(add),
            Counted::Having(term) => placements.having(term).iter().for_each(add),
        }
        tally
    }
}

#[derive(Clone, Debug, Default)]
pub struct Tallies {
    all: Vec<Tally>,
    numbers: BTreeMap<(Counted, Text, Option<usize>), usize>,
}

impl Tallies {
    /// Call it before the `select`s for a pod. It may invalidate earlier numbers.
    pub fn begin(&mut self) {
        if self.all.len() >= MAX_TALLIES {
            *self = Self::default();
        }
    }

    /// Brings a tally up to date, and returns its number.
    pub fn select(
        &mut self,
        cycle: &Cycle<'_>,
        counted: Counted,
        topology_key: &Text,
        eligible: Option<Arc<Eligible>>,
    ) -> usize {
        let id = eligible.as_ref().map(|eligible| eligible.id);
        let entry = self.numbers.entry((counted, topology_key.clone(), id));
        let number = *entry.or_insert_with_key(|(counted, _, _)| {
            let tally = Tally::read(cycle, counted, topology_key, eligible);
            self.all.push(tally);
            self.all.len() - 1
        });
        let tally = &mut self.all[number];
        for moved in &cycle.cluster.moves()[tally.moves..] {
            let count = tally.counted.count(cycle.world, &moved.pod);
            tally.add(moved.node, moved.sign * count);
        }
        tally.moves = cycle.cluster.moves().len();
        number
    }

    pub fn get(&self, number: usize) -> &Tally {
        &self.all[number]
    }
}
