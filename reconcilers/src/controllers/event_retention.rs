//! Event objects go some time after they were last seen, so that they stay few. In etcd's place a lease does this.

use crate::runtime::change::{remove, unchanged};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers};
use crate::world::{TypedView, World, resource};
use eventstore::{Intent, Key, Time};

pub const NAME: &str = "event-retention";

#[derive(Debug)]
pub struct EventRetention {
    pub ttl_ms: i64,
}

impl Reconciler for EventRetention {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        // An Event that is seen again is not enqueued: its timer fires at the old expiry, and is then set anew.
        Triggers::for_resource(resource::EVENTS).when(|delta, _| delta.before.is_none())
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        let Some(cached) = world.get(key) else {
            return Decision::nothing();
        };
        let TypedView::Event(event) = &cached.view else {
            return Decision::nothing();
        };
        let until = event
            .last_seen
            .unwrap_or(cached.object.stamps.created)
            .max(cached.object.stamps.created)
            .plus_ms(self.ttl_ms);
        if until > now {
            return Decision::nothing().requeue(until);
        }
        if !cached.meta.finalizers.is_empty() {
            return Decision::nothing();
        }
        let intent = Intent::Remove {
            reason: "it was last seen too long ago".into(),
        };
        Decision::propose(Draft {
            intent,
            expectations: vec![unchanged(cached)],
            changes: vec![remove(key)],
        })
    }
}
