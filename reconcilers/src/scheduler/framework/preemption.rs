//! DefaultPreemption: finds the node on which deleting pods of lower priority makes room at the least cost.
//! Source: Kubernetes' documentation, "Pod Priority and Preemption".

use super::budgets::{Budgets, Spent};
use super::failure::{Failure, Reasons, count};
use super::pipeline::{Pipeline, Prepared};
use crate::scheduler::node_info::{NodeInfo, pod_seed};
use crate::scheduler::plugin::{Cycle, Unfit};
use crate::world::{CachedObject, World};
use eventstore::Time;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use uuid::Uuid;

const NO_VICTIMS: &str = "No preemption victims found for incoming pod";
const NOT_HELPFUL: &str = "Preemption is not helpful for scheduling";

/// The preemptions of one round.
#[derive(Default)]
pub struct Preemptions {
    budgets: Budgets,
    /// The pods that the round deletes.
    doomed: BTreeSet<Uuid>,
    /// Where the next search for candidates starts. It moves by one node at a time, so that most dry runs are reused.
    start: Option<usize>,
    /// How many pods the dry runs have considered: a measure of the work done.
    pub considered: usize,
}

/// The pods that must leave one node.
pub struct DryRun {
    /// The most important first. Pods that are already terminating are not listed, and cost nothing.
    victims: Vec<Arc<CachedObject>>,
    cost: Cost,
}

/// Kubernetes' criteria for the choice of node, in order. Lower is better.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Cost {
    budget_violations: usize,
    highest_priority: Option<i64>,
    /// Each priority is shifted to be positive.
    priority_sum: i64,
    victims: usize,
    /// Of the most important victim.
    started: Reverse<Option<Time>>,
}

/// What a dry run reads.
#[derive(Clone, Copy)]
pub struct Attempt<'a> {
    pub pipeline: &'a Pipeline,
    pub cycle: &'a Cycle<'a>,
    pub prepared: &'a Prepared,
}

impl Preemptions {
    /// How many pods of lower priority are terminating on the node.
    pub fn leaving(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> usize {
        let lower = lower_priority(cycle, node);
        lower.filter(|pod| self.is_leaving(pod)).count()
    }

    /// The best node and its victims, or why there is none.
    pub fn choose(
        &mut self,
        attempt: Attempt<'_>,
        failure: &mut Failure,
    ) -> Result<(usize, Vec<Arc<CachedObject>>), Reasons> {
        if let Some(reasons) = &failure.no_victims {
            return Err(reasons.clone());
        }
        let mut candidates = self.candidates(attempt, failure);
        // A kept dry run is too cheap if its budgets have been used since, so the best is repeated. Costs only rise, so this ends.
        while let Some(best) = candidates.iter().copied().min() {
            candidates.retain(|candidate| *candidate != best);
            let (cost, order, position) = best;
            let row = &mut failure.rows[position];
            let repeated = self.dry_run(attempt, row.node);
            match &repeated {
                Ok(run) if run.cost <= cost => {
                    self.start = self.start.map(|start| start.wrapping_add(1));
                    return Ok((row.node, run.victims.clone()));
                }
                Ok(run) => candidates.push((run.cost, order, position)),
                Err(_) => {}
            }
            row.dry_run = Some(Box::new(repeated));
        }
        let (mut reasons, mut tried) = (Reasons::new(), 0);
        for row in &failure.rows {
            if let Some(Err(unfit)) = row.dry_run.as_deref() {
                count(&mut reasons, unfit, 1);
                tried += 1;
            }
        }
        let others = attempt.cycle.cluster.nodes().len() - tried;
        count(&mut reasons, &Unfit::unresolvable(NOT_HELPFUL), others);
        failure.no_victims = Some(reasons.clone());
        Err(reasons)
    }

    pub fn doom(&mut self, world: &World, victims: &[Arc<CachedObject>]) {
        for victim in victims {
            self.doomed.insert(victim.object.uid());
            self.budgets.disrupt(world, victim);
        }
    }

    /// (cost, order found, row) of a sample of the nodes where preemption helps. If any violates no budget, the sample includes one.
    fn candidates(
        &mut self,
        attempt: Attempt<'_>,
        failure: &mut Failure,
    ) -> Vec<(Cost, usize, usize)> {
        let resolvable = failure.rejections.iter();
        let resolvable = resolvable.filter(|(unfit, _)| unfit.resolvable);
        let potential: usize = resolvable.map(|(_, rows)| rows).sum();
        if potential == 0 {
            return Vec::new();
        }
        let args = &attempt.cycle.args().preemption;
        let wanted = potential.saturating_mul(args.min_candidate_nodes_percentage) / 100;
        let wanted = wanted.max(args.min_candidate_nodes_absolute);
        let seed = pod_seed(attempt.cycle.cached) as usize;
        let start = *self.start.get_or_insert(seed) % failure.rows.len();
        let (mut candidates, mut has_harmless) = (Vec::new(), false);
        for position in (start..failure.rows.len()).chain(0..start) {
            let row = &mut failure.rows[position];
            if !failure.rejections[row.rejection].0.resolvable {
                continue;
            }
            let node = row.node;
            let dry_run = || Box::new(self.dry_run(attempt, node));
            if let Ok(run) = &**row.dry_run.get_or_insert_with(dry_run) {
                has_harmless |= run.cost.budget_violations == 0;
                candidates.push((run.cost, candidates.len(), position));
                if has_harmless && candidates.len() >= wanted {
                    break;
                }
            }
        }
        candidates
    }

    /// Removes all pods of lower priority, then puts back as many as fit: first those that a budget protects, and the most important first.
    /// A pod of lower priority that waits for its devices only loses its nomination, which costs nothing.
    fn dry_run(&mut self, attempt: Attempt<'_>, node: usize) -> Result<DryRun, Unfit> {
        let cycle = attempt.cycle;
        let real = &cycle.cluster.nodes()[node];
        let mut lower = Vec::from_iter(lower_priority(cycle, real));
        self.considered += lower.len();
        let is_displaced = |other: &Arc<CachedObject>| {
            cycle.cluster.awaits_devices(other)
                && (other.pod()).is_some_and(|it| it.priority < cycle.pod.priority)
        };
        if lower.is_empty() && !real.nominated.iter().any(is_displaced) {
            return Err(Unfit::unresolvable(NO_VICTIMS));
        }
        let check = |node: &NodeInfo| attempt.pipeline.check(cycle, attempt.prepared, node);
        let mut node = real.clone();
        node.nominated.retain(|other| !is_displaced(other));
        for pod in &lower {
            node.assume(pod, -1);
        }
        check(&node).map_err(|(_, unfit)| unfit)?;
        lower.retain(|pod| !self.is_leaving(pod));
        lower.sort_by_key(|pod| importance(pod));
        let mut spent = Spent::new();
        let mut lower = Vec::from_iter(
            (lower.into_iter())
                .map(|pod| (self.budgets.violates(cycle.world, pod, &mut spent), pod)),
        );
        lower.sort_by_key(|(violates, _)| !violates);
        let (mut victims, mut budget_violations) = (Vec::new(), 0);
        for (violates, pod) in lower {
            node.assume(pod, 1);
            if check(&node).is_err() {
                node.assume(pod, -1);
                victims.push(pod.clone());
                budget_violations += usize::from(violates);
            }
        }
        victims.sort_by_key(|pod| importance(pod));
        let cost = Cost::of(&victims, budget_violations);
        Ok(DryRun { victims, cost })
    }

    fn is_leaving(&self, pod: &CachedObject) -> bool {
        pod.object.is_terminating() || self.doomed.contains(&pod.object.uid())
    }
}

impl Cost {
    fn of(victims: &[Arc<CachedObject>], budget_violations: usize) -> Self {
        let first = victims.first().map(|pod| importance(pod));
        let priorities = victims.iter().map(|pod| importance(pod).0.0);
        Self {
            budget_violations,
            highest_priority: first.map(|(priority, _)| priority.0),
            priority_sum: priorities.map(|priority| priority + (1 << 31)).sum(),
            victims: victims.len(),
            started: Reverse(first.map(|(_, started)| started)),
        }
    }
}

/// The bound pods that the pod may preempt.
fn lower_priority<'a>(
    cycle: &Cycle<'a>,
    node: &'a NodeInfo,
) -> impl Iterator<Item = &'a Arc<CachedObject>> + use<'a> {
    let (world, priority) = (cycle.world, cycle.pod.priority);
    let pods = (node.used.has_priority_below(priority)).then(|| world.pods_on(&node.name));
    pods.into_iter()
        .flatten()
        .filter(move |(_, pod)| pod.priority < priority && !pod.finished())
        .map(|(cached, _)| cached)
}

/// Sorts the most important pod first: by priority, then by the time since its bind.
fn importance(cached: &CachedObject) -> (Reverse<i64>, Time) {
    let (pod, created) = (cached.pod(), cached.object.stamps.created);
    let started = pod.and_then(|pod| pod.scheduled_since).unwrap_or(created);
    (Reverse(pod.map_or(0, |pod| pod.priority)), started)
}
