//! The Job controller: runs pods until enough of them have succeeded, or until the Job fails.
//!
//! Each pod has a finalizer until it is counted. One draft counts it in the Job's status and removes that finalizer, so no pod is counted
//! twice or lost, and `status.uncountedTerminatedPods` stays empty. Follows KEP-2307, 2214, 3329, 3850, 3939, 3998 and 4368.

mod backoff;
mod failure_policy;
pub mod finished;
mod indexes;
mod pod;
mod progress;
mod run;
mod scale;
mod status;
mod template;
pub mod tracking;
pub mod ttl;

use crate::controllers::claim::Ownership;
use crate::controllers::owned_pods::failure;
use crate::runtime::{Decision, Draft, Reconciler, Refusal, RoundState, Triggers, Waiting};
use crate::world::{CachedObject, Index, World, resource};
use eventstore::{Key, Time};
use progress::{Progress, Verdict};
use run::Run;
use scale::Scaling;
use status::StatusWriter;
use types::decode;
use types::selector::LabelSelector;

pub const NAME: &str = "job-controller";

/// The value of `spec.managedBy` that stands for this controller.
const BUILT_IN: &str = "kubernetes.io/job-controller";

const PODS: Ownership = Ownership {
    owners: resource::JOBS,
    dependents: resource::PODS,
    adoptable: |cached| cached.pod().is_some() && !cached.object.is_terminating(),
};

#[derive(Debug)]
pub struct Jobs;

impl Reconciler for Jobs {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::JOBS)
            .owns(resource::PODS)
            .watches(resource::PODS, |delta, world| PODS.adopters(delta, world))
    }

    fn indexes(&self) -> Vec<Index> {
        PODS.indexes()
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        let Some(job) = world.get(key) else {
            return Decision::nothing();
        };
        decide_job(world, job, true, now)
            .unwrap_or_else(|why| Decision::wait(Waiting::Unreadable { why }))
    }

    /// The status, which is the last draft, counts the pods as created or deleted.
    fn stops_at_refusal(&self) -> bool {
        true
    }

    /// Finished pods must still be counted while others cannot be created or deleted.
    fn refused(&self, world: &World, key: &Key, refusal: &Refusal, now: Time) -> Vec<Draft> {
        let job = world.get(key).filter(|_| failure::cause(refusal).is_some());
        let counted = job.and_then(|job| decide_job(world, job, false, now).ok());
        let mut drafts = counted.unwrap_or_default().drafts;
        drafts.extend(failure::warning(NAME, world, key, refusal, now));
        drafts
    }
}

/// Without `may_scale`, no pod is created or deleted.
fn decide_job(
    world: &World,
    job: &CachedObject,
    may_scale: bool,
    now: Time,
) -> Result<Decision, String> {
    let decoded = job.decode(decode::job)?;
    let spec = decoded.spec.ok_or("missing field `spec`")?;
    let status = decoded.status.unwrap_or_default();
    let is_finished = finished::condition(&status).is_some();
    if let Some(controller) = spec.managed_by.clone().filter(|name| name != BUILT_IN) {
        return Ok(Decision {
            waiting: (!is_finished).then_some(Waiting::ManagedBy { controller }),
            ..Decision::default()
        });
    }
    let only = |drafts| Decision {
        drafts,
        ..Decision::default()
    };
    if is_finished {
        return Ok(only(tracking::release(world, job, |_| true)));
    }
    let selector = spec.selector.as_ref().ok_or("missing field `selector`")?;
    let selector = LabelSelector::try_from(selector).map_err(|error| error.to_string())?;
    let mut claim = PODS.claim(world, job, &selector);
    tracking::follow_ownership(job, &mut claim.drafts);
    // A terminating pod keeps its owner when its labels change, and would never be counted.
    claim.drafts.extend(tracking::release(world, job, |pod| {
        pod.object.is_terminating() && !selector.matches(&pod.meta.labels)
    }));
    if !claim.drafts.is_empty() {
        // Ownership must be settled before the pods are counted.
        return Ok(only(claim.drafts));
    }
    let run = Run::new(world, job, &spec, &status, &claim.held, now);
    Ok(reconcile(&run, may_scale))
}

fn reconcile(run: &Run, may_scale: bool) -> Decision {
    let progress = Progress::of(run);
    let mut status = StatusWriter::new(run, &progress);
    let deadline = run.deadline(status.start_time());
    let mut verdict = progress.verdict(run, deadline);
    let mut decision = Decision::nothing();
    if verdict.is_none() && !run.job.object.is_terminating() {
        if may_scale {
            let scaling = Scaling::plan(run, &progress);
            status.scaled(&scaling);
            decision.drafts = scaling.drafts;
            decision.requeue_at = scaling.retry_at;
            decision.waiting = scaling.allowance.waiting();
        }
        if progress.has_enough(run) && status.active() == 0 {
            verdict = Some(Verdict::completions_reached());
        } else if run.is_suspended() {
            status.suspend();
        }
    }
    status.count_pods(verdict.as_ref(), may_scale);
    if let Some(verdict) = &verdict {
        let is_finished = status.conclude(verdict);
        let left = status.active() + status.terminating();
        decision.waiting = (!is_finished).then_some(Waiting::TerminatingPods { left });
    } else {
        decision.waiting.get_or_insert(match decision.requeue_at {
            _ if run.is_suspended() => Waiting::Suspended,
            Some(until) => Waiting::PodFailureDelay { until },
            None => Waiting::Completions {
                succeeded: progress.succeeded,
                wanted: run.completions().unwrap_or(1),
                active: status.active(),
            },
        });
        if let Some(deadline) = deadline {
            decision = decision.requeue(deadline);
        }
    }
    decision.drafts.extend(status.into_draft());
    decision
}
