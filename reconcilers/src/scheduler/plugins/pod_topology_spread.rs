//! PodTopologySpread: enforces the constraints with `DoNotSchedule`, and scores by those with `ScheduleAnyway`.
//! Source: Kubernetes' documentation, "Pod Topology Spread Constraints".

use super::counts::{Counted, Tallies, Tally};
use super::spread_constraints::{Constraint, Resolver};
use crate::scheduler::node_info::NodeInfo;
use crate::scheduler::plugin::{Caching, Cycle, Helped, MAX_SCORE, Plugin, PreFilter, Unfit, Wake};
use crate::scheduler::settings::is_configured;
use crate::world::{Delta, Index, Placements, Pod, World, resource, selector_index};

const SKEWED: &str = "node(s) didn't match pod topology spread constraints";
const UNLABELLED: &str =
    "node(s) didn't match pod topology spread constraints (missing required label)";
/// The raw score of a node that lacks a topology label.
const IGNORED: i64 = -1;
/// Weights are fixed-point numbers with this many fractional bits, because a floating-point logarithm may differ between machines.
const FRACTION_BITS: u32 = 16;

/// The lists describe the pod that is being scheduled.
#[derive(Clone, Debug, Default)]
pub struct PodTopologySpread {
    resolver: Resolver,
    filter_tallies: Tallies,
    limits: Vec<Limit>,
    score_tallies: Tallies,
    preferences: Vec<Preference>,
    needs_all_labels: bool,
}

/// A `DoNotSchedule` constraint.
#[derive(Clone, Debug)]
struct Limit {
    tally: usize,
    /// The most matching pods that a domain may have and still take this one.
    pods: i64,
    /// The domain with the fewest pods, and its own limit, which follows from the other domains. It matters when pods are assumed there.
    emptiest: Option<(usize, i64)>,
}

/// A `ScheduleAnyway` constraint.
#[derive(Clone, Debug)]
struct Preference {
    tally: usize,
    /// Of each matching pod. It grows with the number of domains, so that nodes weigh more than zones.
    weight: i64,
    max_skew: i64,
}

impl Plugin for PodTopologySpread {
    fn name(&self) -> &'static str {
        "PodTopologySpread"
    }

    fn caching(&self) -> Caching {
        Caching::PerWorkload
    }

    fn pre_filter(&mut self, cycle: &Cycle<'_>) -> PreFilter {
        self.filter_tallies.begin();
        self.limits.clear();
        for constraint in self.resolver.constraints(cycle, true).list {
            let number = select(&mut self.filter_tallies, cycle, &constraint);
            let own = constraint.selector.selects(cycle.world, cycle.cached);
            let tally = self.filter_tallies.get(number);
            self.limits
                .push(Limit::new(number, tally, &constraint, own));
        }
        if self.limits.is_empty() {
            return PreFilter::Skip;
        }
        PreFilter::Run
    }

    fn filter(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> Result<(), Unfit> {
        for limit in &self.limits {
            let tally = self.filter_tallies.get(limit.tally);
            let Some(count) = tally.at(cycle.world, node) else {
                return Err(Unfit::unresolvable(UNLABELLED));
            };
            let most = match limit.emptiest {
                Some((domain, own)) if tally.counting_domain(node.index) == Some(domain) => own,
                _ => limit.pods,
            };
            if count > most {
                return Err(Unfit::because(SKEWED));
            }
        }
        Ok(())
    }

    fn pre_score(&mut self, cycle: &Cycle<'_>, feasible: &[&NodeInfo]) -> bool {
        let constraints = self.resolver.constraints(cycle, false);
        self.needs_all_labels = constraints.needs_all_labels;
        self.score_tallies.begin();
        self.preferences = Vec::from_iter(constraints.list.iter().map(|constraint| Preference {
            tally: select(&mut self.score_tallies, cycle, constraint),
            weight: 0,
            max_skew: constraint.max_skew,
        }));
        for position in 0..self.preferences.len() {
            let tally = self.score_tallies.get(self.preferences[position].tally);
            // The nodes without the label count as one more domain.
            let mut seen = vec![false; tally.domains.count + 1];
            let mut domains = 0;
            for node in feasible.iter().filter(|node| !self.is_ignored(node)) {
                let domain = tally.domains.of_node[node.index].map_or(0, |it| it as usize + 1);
                domains += u32::from(!std::mem::replace(&mut seen[domain], true));
            }
            self.preferences[position].weight = natural_logarithm(domains + 2);
        }
        !self.preferences.is_empty()
    }

    fn score(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> i64 {
        if self.is_ignored(node) {
            return IGNORED;
        }
        let scores = self.preferences.iter().filter_map(|preference| {
            let tally = self.score_tallies.get(preference.tally);
            let base = (preference.max_skew - 1).max(0) << FRACTION_BITS;
            Some(tally.at(cycle.world, node)? * preference.weight + base)
        });
        (scores.sum::<i64>() + (1 << (FRACTION_BITS - 1))) >> FRACTION_BITS
    }

    fn normalize(&self, scores: &mut [i64]) {
        let ranked = || scores.iter().copied().filter(|score| *score != IGNORED);
        let (lowest, highest) = (ranked().min().unwrap_or(0), ranked().max().unwrap_or(0));
        for score in scores {
            *score = match *score {
                IGNORED => 0,
                raw if raw == lowest => MAX_SCORE,
                raw => MAX_SCORE * (highest + lowest - raw) / highest,
            };
        }
    }

    fn wakes(&self) -> Vec<Wake> {
        let wake = |resource, helps| Wake { resource, helps };
        vec![
            wake(
                resource::PODS,
                helped_by_pod as fn(&Delta, &World) -> Helped,
            ),
            wake(resource::SERVICES, helped_by_service),
        ]
    }

    fn concerns(&self, pod: &Pod) -> bool {
        let topology = pod.topology.as_ref();
        topology.is_some_and(|topology| !topology.spread.is_empty())
    }

    fn indexes(&self) -> Vec<Index> {
        vec![selector_index::SERVICES]
    }
}

impl PodTopologySpread {
    fn is_ignored(&self, node: &NodeInfo) -> bool {
        self.needs_all_labels
            && self.preferences.iter().any(|preference| {
                let domains = &self.score_tallies.get(preference.tally).domains;
                domains.of_node[node.index].is_none()
            })
    }
}

impl Limit {
    /// `own`: whether the constraint counts the pod itself.
    fn new(number: usize, tally: &Tally, constraint: &Constraint, own: bool) -> Self {
        let mut is_eligible = vec![constraint.eligible.is_none(); tally.domains.count];
        if constraint.eligible.is_some() {
            let nodes = 0..tally.domains.of_node.len();
            for domain in nodes.filter_map(|node| tally.counting_domain(node)) {
                is_eligible[domain] = true;
            }
        }
        let (mut least, mut second, mut emptiest, mut domains) = (i32::MAX, i32::MAX, None, 0);
        for (domain, (count, is_eligible)) in tally.by_domain.iter().zip(is_eligible).enumerate() {
            domains += usize::from(is_eligible);
            if is_eligible && *count < least {
                (second, least, emptiest) = (least, *count, Some(domain));
            } else if is_eligible && *count < second {
                second = *count;
            }
        }
        if domains < constraint.min_domains.max(1) {
            (least, emptiest) = (0, None);
        }
        let above = |count: i32| i64::from(count) + constraint.max_skew - i64::from(own);
        Self {
            tally: number,
            pods: above(least),
            emptiest: emptiest.map(|domain| (domain, above(second))),
        }
    }
}

fn select(tallies: &mut Tallies, cycle: &Cycle<'_>, constraint: &Constraint) -> usize {
    let mut selector = constraint.selector.clone();
    // As in Kubernetes, an empty selector counts no pod.
    if selector.labels.is_empty() {
        selector.namespaces.clear();
    }
    let (key, eligible) = (&constraint.topology_key, constraint.eligible.clone());
    tallies.select(cycle, Counted::Living(selector), key, eligible)
}

/// A configured default constraint may reject a pod that has none itself.
fn helped_by_pod(delta: &Delta, world: &World) -> Helped {
    if Placements::alike(delta.before.as_deref(), delta.after.as_deref()) {
        Helped::Nobody
    } else if is_configured(world) {
        Helped::All
    } else {
        Helped::Concerned
    }
}

fn helped_by_service(_: &Delta, world: &World) -> Helped {
    if is_configured(world) {
        Helped::All
    } else {
        Helped::Nobody
    }
}

/// Of a positive number, with `FRACTION_BITS`. Each squaring of the mantissa gives one bit of the binary logarithm.
fn natural_logarithm(number: u32) -> i64 {
    const LN_2: u64 = 45_426;
    const ONE: u64 = 1 << 30;
    let mut log2 = u64::from(number.ilog2());
    let mut mantissa = (u64::from(number) * ONE) >> log2;
    for _ in 0..FRACTION_BITS {
        mantissa = mantissa * mantissa / ONE;
        let bit = u64::from(mantissa >= 2 * ONE);
        (log2, mantissa) = (2 * log2 + bit, mantissa >> bit);
    }
    ((log2 * LN_2) >> FRACTION_BITS) as i64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fixed_point_logarithm_is_close() {
        for number in [1, 2, 3, 5, 502, 5_002, 1_000_000] {
            let fixed = natural_logarithm(number) as f64 / f64::from(1 << FRACTION_BITS);
            assert!((fixed - f64::from(number).ln()).abs() < 1e-3, "{number}");
        }
    }
}
