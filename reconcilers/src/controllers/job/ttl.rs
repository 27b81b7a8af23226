//! Deletes a Job with its pods `spec.ttlSecondsAfterFinished` after it has finished. Follows KEP-592.

use super::finished::{self, Summary};
use crate::runtime::change::{delete_with, unchanged};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers, Waiting};
use crate::world::{World, resource};
use eventstore::{Intent, Key, Time};
use types::deletion::{DeleteOptions, Propagation};

pub const NAME: &str = "ttl-after-finished-controller";

#[derive(Debug)]
pub struct TtlAfterFinished;

impl Reconciler for TtlAfterFinished {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::JOBS)
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        let Some(job) = world.get(key).filter(|job| !job.object.is_terminating()) else {
            return Decision::nothing();
        };
        let Summary { spec, status } = match Summary::of(job) {
            Ok(summary) => summary,
            Err(why) => return Decision::wait(Waiting::Unreadable { why }),
        };
        let finished = finished::condition(&status)
            .and_then(|condition| finished::time(condition.last_transition_time.as_ref()));
        let Some((finished, ttl_s)) = finished.zip(spec.ttl_seconds_after_finished) else {
            return Decision::nothing();
        };
        let until = world
            .rebase(finished, job, now)
            .plus_ms(i64::from(ttl_s) * 1000);
        if until > now {
            return Decision::wait(Waiting::TimeToLive { until }).requeue(until);
        }
        let options = DeleteOptions {
            propagation: Some(Propagation::Foreground),
            ..DeleteOptions::default()
        };
        Decision::propose(Draft {
            intent: Intent::Remove {
                reason: format!("ttlSecondsAfterFinished ({ttl_s}) has passed").into(),
            },
            expectations: vec![unchanged(job)],
            writes: vec![delete_with(job, options)],
        })
    }
}
