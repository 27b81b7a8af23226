//! The scheduler's state during one round, and the scheduling cycle of one pod: filter, score and reserve, or else preempt.
//!
//! A search starts where the previous one ended, and the first of a round at a hash of its pod's uid. Nodes with equal total scores are
//! ordered by a hash of the node's name and the pod's uid.

mod budgets;
mod failure;
mod gang;
mod pipeline;
mod preemption;
mod trace;

pub use gang::{GangOutcome, Membership};
pub use trace::{Candidate, Rejection, Trace};

use super::cluster::Cluster;
use super::node_info::pod_seed;
use super::plugin::{Cycle, PreBind};
use super::profile::Profile;
use super::settings::Settings;
use crate::runtime::Waiting;
use crate::world::{CachedObject, Pod, World};
use eventstore::{Key, Text, Time};
use failure::{Failure, Failures, describe};
use gang::Gangs;
use pipeline::{Pipeline, Prepared};
use preemption::{Attempt, Preemptions};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Considering a pod as a victim costs about as much as filtering this many nodes.
const VISITS_PER_VICTIM: usize = 20;

pub struct Framework {
    cluster: Cluster,
    pipeline: Pipeline,
    profiles: BTreeMap<Text, Arc<Settings>>,
    failures: Failures,
    preemptions: Preemptions,
    /// Where the next search starts, before it is reduced to a node index.
    start: Option<u64>,
    gangs: Gangs,
    /// If set, the cycle of this pod leaves its trace here.
    pub traced: Option<(Key, Option<Trace>)>,
}

/// A pod that needs a node, with its profile.
pub struct Request<'a> {
    pub world: &'a World,
    pub cached: &'a Arc<CachedObject>,
    pub pod: &'a Pod,
    pub now: Time,
    settings: Arc<Settings>,
}

impl Request<'_> {
    fn cycle<'a>(&'a self, cluster: &'a Cluster) -> Cycle<'a> {
        Cycle {
            world: self.world,
            cached: self.cached,
            pod: self.pod,
            now: self.now,
            settings: &self.settings,
            cluster,
        }
    }
}

pub enum Outcome {
    Placed(Placement),
    Preempts(Preemption),
    /// Pods of lower priority are still terminating on the nominated node.
    Awaits(Waiting),
    Unschedulable(Unschedulable),
}

/// A node that is reserved for a pod until the round ends.
pub struct Placement {
    pub pod: Arc<CachedObject>,
    pub node: Arc<CachedObject>,
    /// For the log.
    pub why: String,
    pub pre_bind: PreBind,
    index: usize,
    plugins: Vec<usize>,
}

pub struct Preemption {
    pub node: Text,
    pub victims: Vec<Arc<CachedObject>>,
    /// The victims, and the pods of lower priority that were already terminating.
    pub leaving: usize,
    /// Pods of lower priority that lose their nomination for the node.
    pub displaced: Vec<Arc<CachedObject>>,
    /// For the preemptor's condition.
    pub message: String,
}

#[derive(Clone)]
pub struct Unschedulable {
    /// For the pod's condition.
    pub message: String,
    pub waiting: Waiting,
}

impl Framework {
    pub fn new(world: &World, table: &Profile) -> Self {
        Self {
            cluster: Cluster::new(world),
            pipeline: Pipeline::new(table.instantiate()),
            profiles: Settings::all(world, &table.weights()),
            failures: Failures::default(),
            preemptions: Preemptions::default(),
            start: None,
            gangs: Gangs::default(),
            traced: None,
        }
    }

    /// None unless the pod needs a node, has no scheduling gate, and names one of the profiles.
    pub fn request<'a>(
        &self,
        world: &'a World,
        cached: &'a Arc<CachedObject>,
        now: Time,
    ) -> Option<Request<'a>> {
        let pod = super::indexes::unbound(cached).filter(|pod| pod.gates.is_empty())?;
        Some(Request {
            settings: self.profiles.get(&pod.scheduler)?.clone(),
            world,
            cached,
            pod,
            now,
        })
    }

    pub fn node_count(&self) -> usize {
        self.cluster.nodes().len()
    }

    /// The work done, as a number of filtered nodes.
    pub fn visits(&self) -> usize {
        self.pipeline.visits + self.preemptions.considered * VISITS_PER_VICTIM
    }

    pub fn schedule(&mut self, request: &Request<'_>, may_preempt: bool) -> Outcome {
        let cycle = request.cycle(&self.cluster);
        let prepared = self.pipeline.prepare(&cycle);
        let nominated = self.cluster.nominated_node(request.cached);
        let avoided = nominated.filter(|_| self.pipeline.nomination_failed(&prepared));
        let preferred = nominated
            .filter(|node| avoided.is_none() && self.pipeline.fits(&cycle, &prepared, *node));
        let start = self.start.unwrap_or_else(|| pod_seed(request.cached));
        let start = (start % self.node_count().max(1) as u64) as usize;
        if let Some((key, trace)) = &mut self.traced
            && *key == request.cached.object.key
        {
            *trace = Some(self.pipeline.trace(&cycle, &prepared, start, preferred));
        }
        if let Some(node) = preferred {
            let why = "the nominated node fits";
            return Outcome::Placed(self.reserve(request, prepared, node, why));
        }
        // A shared failure counts this pod's nomination, and the pod itself does not. So that node is filtered again before and after.
        nominated.inspect(|node| self.cluster.touch(*node));
        let cycle = request.cycle(&self.cluster);
        let mut failure = match self.failures.take(&mut self.pipeline, &cycle, &prepared) {
            Some(known) => known,
            None => match self.choose(request, &prepared, start, avoided) {
                Some((node, why)) => {
                    return Outcome::Placed(self.reserve(request, prepared, node, &why));
                }
                None => Failure::new(&mut self.pipeline, &request.cycle(&self.cluster), &prepared),
            },
        };
        let outcome = self.post_filter(request, &prepared, &mut failure, may_preempt);
        self.failures.keep(&self.pipeline, &prepared, failure);
        match outcome {
            Outcome::Unschedulable(_) => self.cluster.nominate(request.cached, None),
            _ => drop(nominated.inspect(|node| self.cluster.touch(*node))),
        }
        outcome
    }

    /// Reserves the named node if the pod passes all filters there.
    pub fn try_reserve(&mut self, request: &Request<'_>, node: &str) -> Option<Placement> {
        let cycle = request.cycle(&self.cluster);
        let prepared = self.pipeline.prepare(&cycle);
        let node = self.cluster.find(node)?;
        let fits = self.pipeline.fits(&cycle, &prepared, node);
        fits.then(|| self.reserve(request, prepared, node, "it still fits"))
    }

    pub fn unreserve(&mut self, request: &Request<'_>, placement: &Placement) {
        self.cluster.unplace(request.cached, placement.index);
        let cycle = request.cycle(&self.cluster);
        let node = &self.cluster.nodes()[placement.index];
        for number in placement.plugins.iter().rev() {
            self.pipeline.plugin_mut(*number).unreserve(&cycle, node);
        }
    }

    /// The best node, and how many were feasible in words. The avoided node ranks last.
    fn choose(
        &mut self,
        request: &Request<'_>,
        prepared: &Prepared,
        start: usize,
        avoided: Option<usize>,
    ) -> Option<(usize, String)> {
        let (cycle, nodes) = (request.cycle(&self.cluster), self.cluster.nodes());
        let search = self.pipeline.search(&cycle, prepared, start);
        let feasible = Vec::from_iter(search.feasible.iter().map(|index| &nodes[*index]));
        let totals = match feasible.len() {
            0 | 1 => vec![0],
            _ => self.pipeline.score(&cycle, &feasible, |_| {}),
        };
        let seed = pod_seed(request.cached);
        let ranked = feasible.iter().zip(totals);
        let (_, _, _, best) = ranked
            .map(|(node, total)| {
                (
                    Some(node.index) != avoided,
                    total,
                    node.tie_break(seed),
                    node.index,
                )
            })
            .max()?;
        self.start = Some((start + search.examined) as u64);
        let (fitting, examined) = (feasible.len(), search.examined);
        let why = match nodes.len() {
            all if all == examined => format!("{fitting} of {all} nodes fit"),
            all => format!("{fitting} of {examined} nodes fit, in a sample of all {all}"),
        };
        Some((best, why))
    }

    fn reserve(
        &mut self,
        request: &Request<'_>,
        prepared: Prepared,
        index: usize,
        why: &str,
    ) -> Placement {
        let node = &self.cluster.nodes()[index];
        let why = format!("{why}; {}", node.load_with(request.pod));
        let cycle = request.cycle(&self.cluster);
        let pre_bind = self.pipeline.pre_bind(&cycle, &prepared, node);
        self.cluster.place(request.cached, index);
        let (cycle, node) = (request.cycle(&self.cluster), &self.cluster.nodes()[index]);
        for number in &prepared.active {
            self.pipeline.plugin_mut(*number).reserve(&cycle, node);
        }
        Placement {
            pod: request.cached.clone(),
            node: node.cached.clone(),
            why,
            pre_bind,
            index,
            plugins: prepared.active,
        }
    }

    /// Preempts for a pod that fits nowhere, or says why that does not help.
    fn post_filter(
        &mut self,
        request: &Request<'_>,
        prepared: &Prepared,
        failure: &mut Failure,
        may_preempt: bool,
    ) -> Outcome {
        let (cycle, nodes) = (request.cycle(&self.cluster), self.node_count());
        let reasons = failure.reasons(prepared, nodes);
        let message = match &prepared.rejected {
            _ if nodes == 0 => "no nodes available to schedule pods".to_owned(),
            Some(unfit) => format!(
                "0/{nodes} nodes are available: {}.",
                unfit.reasons.join(", ")
            ),
            None => describe(nodes, &reasons),
        };
        let unschedulable = |message| {
            let reasons = reasons
                .iter()
                .map(|(text, nodes)| (text.to_string(), *nodes));
            let reasons = reasons.collect();
            let waiting = Waiting::Unschedulable { nodes, reasons };
            Outcome::Unschedulable(Unschedulable { message, waiting })
        };
        if nodes == 0 || !may_preempt || !request.settings.preempts {
            return unschedulable(message);
        }
        if request.pod.never_preempts {
            let why = "not eligible due to preemptionPolicy=Never.";
            return unschedulable(format!("{message} preemption: {why}"));
        }
        let nominated = self.cluster.nominated_node(request.cached);
        if let Some(node) = nominated.filter(|node| failure.is_resolvable(*node))
            && let node = &self.cluster.nodes()[node]
            && let victims @ 1.. = self.preemptions.leaving(&cycle, node)
        {
            let node = node.name.to_string();
            return Outcome::Awaits(Waiting::Preemption { node, victims });
        }
        let attempt = Attempt {
            pipeline: &self.pipeline,
            cycle: &cycle,
            prepared,
        };
        let (node, victims) = match self.preemptions.choose(attempt, failure) {
            Ok(chosen) => chosen,
            Err(why) => {
                return unschedulable(format!("{message} preemption: {}", describe(nodes, &why)));
            }
        };
        self.preemptions.doom(request.world, &victims);
        let leaving = (self.preemptions).leaving(&cycle, &self.cluster.nodes()[node]);
        self.cluster.nominate(request.cached, Some(node));
        Outcome::Preempts(Preemption {
            displaced: self.cluster.displace_nominated(node, request.pod.priority),
            node: self.cluster.nodes()[node].name.clone(),
            victims,
            leaving,
            message,
        })
    }
}
