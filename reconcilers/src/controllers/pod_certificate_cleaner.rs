//! Deletes old PodCertificateRequests. A node that still waits for its certificate asks again.

use crate::runtime::change::{delete, unchanged};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers};
use crate::world::World;
use eventstore::{Intent, Key, Time};

const AGE_MAX_MS: i64 = 15 * 60_000;

#[derive(Debug)]
pub struct PodCertificateCleaner;

impl Reconciler for PodCertificateCleaner {
    fn name(&self) -> &'static str {
        "podcertificaterequest-cleaner-controller"
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(types::certificates::POD_REQUESTS)
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        let Some(cached) = world.get(key).filter(|it| !it.object.is_terminating()) else {
            return Decision::nothing();
        };
        let until = world.created(cached, now).plus_ms(AGE_MAX_MS);
        if now < until {
            return Decision::nothing().requeue(until);
        }
        Decision::propose(Draft {
            intent: Intent::Remove {
                reason: "the request has expired".into(),
            },
            expectations: vec![unchanged(cached)],
            writes: vec![delete(cached)],
        })
    }
}
