//! The CronJob controller: creates a Job for the latest scheduled time that has not been served, and keeps a history of finished ones.
//!
//! A decision is one draft. The Job and `status.lastScheduleTime` are written together, so a time is served once, whichever leader does it.

mod jobs;
mod plan;
mod start;

mod timetable;

use crate::runtime::{Decision, Draft, Reconciler, Refusal, RoundState, Triggers, Verb, Waiting};
use crate::world::{World, resource};
use eventstore::{Key, Time};
use plan::Plan;

pub const NAME: &str = "cronjob-controller";

#[derive(Debug)]
pub struct CronJobs;

impl Reconciler for CronJobs {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::CRON_JOBS).owns(resource::JOBS)
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        let Some(cron_job) = world.get(key) else {
            return Decision::nothing();
        };
        let mut plan = match Plan::new(world, cron_job, now) {
            Ok(plan) => plan,
            Err(why) => return Decision::wait(Waiting::Unreadable { why }),
        };
        jobs::observe(&mut plan);
        let mut decision = start::start_if_due(&mut plan);
        decision.drafts.extend(plan.into_draft());
        decision
    }

    /// The status and the history are kept up to date while a Job cannot be created.
    fn refused(&self, world: &World, key: &Key, refusal: &Refusal, now: Time) -> Vec<Draft> {
        if refusal.verb != Verb::Create {
            return refusal.warning(NAME, world, key, now);
        }
        let plan = world.get(key).map(|one| Plan::new(world, one, now));
        let observed = plan.and_then(Result::ok).and_then(|mut plan| {
            jobs::observe(&mut plan);
            plan.into_draft()
        });
        let message = format!("Error creating job: {}", refusal.message);
        let warning = refusal.warning_with(NAME, world, key, message, now);
        observed.into_iter().chain(warning).collect()
    }
}
