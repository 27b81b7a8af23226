//! Event objects go some time after they were last seen, so that they stay few. In etcd's place a lease does this.

use crate::runtime::change::{remove, unchanged};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, WorkKeys};
use crate::world::{Delta, TypedView, World, resource};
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

    fn enqueue_for(&self, delta: &Delta, _: &World, out: &mut WorkKeys) {
        // One that is seen again is looked at when its first time comes, and waits on.
        if let Delta::Object {
            key, before: None, ..
        } = delta
            && &*key.resource == resource::EVENTS
        {
            out.push(key.clone());
        }
    }

    fn keys(&self, world: &World, out: &mut WorkKeys) {
        world
            .list(resource::EVENTS, None)
            .for_each(|cached| out.push(cached.object.key.clone()));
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
