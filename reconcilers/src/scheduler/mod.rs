//! The scheduler: binds each pending pod to a node. `profile` lists the `plugins`, `settings` selects from them, and `framework` runs them.
//!
//! A bind is one proposal that sets `spec.nodeName` and the PodScheduled condition. A pod that fits nowhere preempts others, or gets the
//! reasons in that condition and is parked until `wake` finds that a change helps it.
//!
//! A bind cannot overcommit a node, because only binds take capacity. The scheduler's earlier binds are in the world (a round waits until
//! the previous one is folded, and apply rejects other terms), and those of this round are reserved. Binds through the API write the node's
//! `~binds` key. Each bind expects that key, the Node and the pod to be unchanged.

mod cluster;
mod drafts;
mod explain;
mod framework;
mod indexes;
mod node_info;
mod plugin;
mod plugins;
mod pod_group;
mod profile;
mod settings;
mod wake;

use crate::runtime::{Decision, Draft, Expansion, Reconciler, RoundState, Triggers, Waiting};
use crate::world::{CachedObject, Index, World};
use eventstore::{Key, Time};
use framework::{Framework, GangOutcome, Membership, Outcome, Request};
use indexes::queue_order;
use serde_json::Value;
use types::json::text;
use types::write::Operation;

pub use crate::devices::binding::awaited_conditions;
pub use framework::{Candidate, Rejection, Trace};
pub use node_info::NodeInfo;
pub use plugin::{Caching, Cycle, Helped, MAX_SCORE, Plugin, PreBind, PreFilter, Unfit, Wake};
pub use profile::Profile;
pub use settings::handles;

/// The reconciler's name, and the name of the default profile.
pub const NAME: &str = types::scheduler_config::DEFAULT_SCHEDULER;

/// A pod that another pod's draft binds is decided again after this time, in case that draft is rejected and its pod is gone.
const GROUP_RECHECK_MS: i64 = 1_000;

#[derive(Debug, Default)]
pub struct Scheduler {
    profile: Profile,
}

impl Scheduler {
    pub fn new(profile: Profile) -> Self {
        Self { profile }
    }

    /// Rechecks binds that were decided in an earlier round. If all pods are still pending and their nodes pass all filters, reserves the
    /// nodes for the rest of this round and returns true.
    pub fn try_reserve(
        &self,
        world: &World,
        round: &mut RoundState,
        binds: &[(&Key, &str)],
        now: Time,
    ) -> bool {
        self.reserve_if(world, round, binds, now, &|_| true)
    }

    fn reserve_if(
        &self,
        world: &World,
        round: &mut RoundState,
        binds: &[(&Key, &str)],
        now: Time,
        accepts: &dyn Fn(&PreBind) -> bool,
    ) -> bool {
        let framework = self.framework(world, round);
        let reserved = Vec::from_iter(binds.iter().map_while(|(pod, node)| {
            let request = framework.request(world, world.get(pod)?, now)?;
            Some((framework.try_reserve(&request, node)?, request))
        }));

        let is_reserved =
            reserved.len() == binds.len() && reserved.iter().all(|(it, _)| accepts(&it.pre_bind));
        if !is_reserved {
            for (placement, request) in reserved.iter().rev() {
                framework.unreserve(request, placement);
            }
        }
        is_reserved
    }

    fn framework<'a>(&self, world: &World, round: &'a mut RoundState) -> &'a mut Framework {
        round.get_or_insert_with(|| Framework::new(world, &self.profile))
    }
}

impl Reconciler for Scheduler {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        self.wake_triggers()
    }

    fn indexes(&self) -> Vec<Index> {
        let declared = self.profile.instantiate().flat_map(|each| each.indexes());
        indexes::ALL.into_iter().chain(declared).collect()
    }

    fn expand_and_pause(&self, world: &World, key: &Key) -> Option<Expansion> {
        self.wake(world, key)
    }

    fn order(&self, world: &World, key: &Key) -> (i64, i64) {
        world.get(key).map_or((0, 0), |cached| queue_order(cached))
    }

    fn confirm(
        &self,
        world: &World,
        key: &Key,
        drafts: &[Draft],
        round: &mut RoundState,
        now: Time,
    ) -> bool {
        let writes = drafts.iter().flat_map(|draft| &draft.writes);
        let is_claim = |write: &&(Key, Operation)| write.0.resource == crate::devices::CLAIMS;
        let allocates = writes.clone().any(|it| is_claim(&it));
        let binds = Vec::from_iter(
            writes
                .clone()
                .filter_map(|(key, operation)| match operation {
                    Operation::Bind(pod) => Some((key, text(&pod["spec"]["nodeName"]))),
                    Operation::Status(pod) if allocates => {
                        Some((key, pod["status"]["nominatedNodeName"].as_str()?))
                    }
                    _ => None,
                }),
        );

        // Another pod may have got the draft's devices meanwhile.
        let has_same_devices = |fresh: &PreBind| {
            fresh.writes.iter().filter(is_claim).all(|it| {
                let mut own = writes.clone().filter(|own| own.0 == it.0);
                own.any(|own| without_timestamp(&own.1) == without_timestamp(&it.1))
            })
        };

        // A pod that waits on its nominated node is not written again.
        let nominated = world
            .pod(key)
            .and_then(|(_, it)| Some((key, it.nominated.as_deref()?)));
        let binds = if binds.is_empty() && allocates {
            Vec::from_iter(nominated)
        } else {
            binds
        };

        if binds.is_empty() {
            !allocates
        } else {
            self.reserve_if(world, round, &binds, now, &has_same_devices)
        }
    }

    fn decide(&self, world: &World, key: &Key, round: &mut RoundState, now: Time) -> Decision {
        let Some((cached, pod)) = world.pod(key).filter(|(pod, _)| is_pending(pod, world)) else {
            return Decision::nothing();
        };
        if !pod.gates.is_empty() {
            return Decision::wait(Waiting::Gated {
                gates: pod.gates.iter().map(ToString::to_string).collect(),
            });
        }
        if let Some(why) = awaited_claim(world, cached) {
            return Decision::wait(Waiting::ResourceClaim { why });
        }

        let framework = self.framework(world, round);
        let Some(request) = framework.request(world, cached, now) else {
            return Decision::nothing();
        };
        if let Some(outcome) = framework.schedule_group(&request) {
            return decide_member(&request, outcome);
        }
        match framework.schedule(&request, true) {
            Outcome::Placed(placement) => drafts::place(&request, vec![placement], None),
            Outcome::Preempts(preemption) => drafts::preempt(&request, preemption),
            Outcome::Awaits(waiting) => Decision::wait(waiting),
            Outcome::Unschedulable(failed) => drafts::unschedulable(&request, failed),
        }
    }
}

/// A write of a claim, without the time at which its allocation was decided.
fn without_timestamp(operation: &Operation) -> Operation {
    let mut operation = operation.clone();
    if let Operation::Status(claim) = &mut operation
        && let Some(Value::Object(allocation)) = claim.pointer_mut("/status/allocation")
    {
        allocation.shift_remove(crate::devices::allocation::TIMESTAMP);
    }
    operation
}

fn decide_member(request: &Request<'_>, outcome: GangOutcome) -> Decision {
    let is_first = !outcome.placements.is_empty();
    let mut decision = drafts::place(
        request,
        outcome.placements,
        pod_group::group_of(request.cached),
    );

    match outcome.membership {
        Membership::Placed if is_first => decision,
        Membership::Placed => decision.requeue(request.now.plus_ms(GROUP_RECHECK_MS)),
        Membership::Unschedulable(failed) => {
            let own = drafts::unschedulable(request, failed);
            decision.drafts.extend(own.drafts);
            decision.waiting = own.waiting;
            decision
        }
    }
}

/// The pod's status is about to name its claims, and a failure written now would conflict with that. If the template does not exist,
/// another controller may still do so.
fn awaited_claim(world: &World, pod: &CachedObject) -> Option<String> {
    let unmade = crate::devices::entries(pod)
        .iter()
        .filter(|it| it.resource_claim_name.is_none());
    let templates = Vec::from_iter(unmade.filter_map(|it| crate::devices::template_key(pod, it)));

    Some(match templates.iter().find(|it| world.get(it).is_none()) {
        Some(missing) => format!("the ResourceClaimTemplate {} does not exist", missing.name),
        None => format!(
            "its ResourceClaim has not been made from the template {} yet",
            templates.first()?.name
        ),
    })
}

/// Whether the pod needs a node from this scheduler.
fn is_pending(cached: &CachedObject, world: &World) -> bool {
    indexes::unbound(cached).is_some_and(|pod| handles(world, &pod.scheduler))
}

/// The queue of kube-scheduler that a pending pod would be in.
pub fn queue_of(cached: &CachedObject, world: &World) -> Option<&'static str> {
    let pod = cached.pod().filter(|_| is_pending(cached, world))?;
    if !pod.gates.is_empty() {
        Some("gated")
    } else if indexes::is_parked(cached) {
        Some("unschedulable")
    } else {
        Some("active")
    }
}
