//! Removes Event objects some time after they were last seen. Kubernetes does this with etcd leases.

use crate::runtime::change::{delete, unchanged};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers, Waiting};
use crate::world::{World, resource};
use eventstore::{Intent, Key, Time};
use types::decode;
use types::k8s_openapi::api::core::v1::Event;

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
        // A deleted one is, which frees its timer.
        Triggers::for_resource(resource::EVENTS)
            .when(|delta, _| delta.before.is_none() || delta.after.is_none())
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        let Some(cached) = world.get(key) else {
            return Decision::nothing();
        };
        let event = match cached.decode(decode::event) {
            Ok(event) => event,
            Err(why) => return Decision::wait(Waiting::Unreadable { why }),
        };
        let created = world.created(cached, now);
        let until = last_seen(&event)
            .map_or(created, |seen| world.rebase(seen, cached, now).max(created))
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
            writes: vec![delete(cached)],
        })
    }
}

/// The latest of `lastTimestamp`, `eventTime` and `series.lastObservedTime`.
fn last_seen(event: &Event) -> Option<Time> {
    let in_series = event
        .series
        .as_ref()
        .and_then(|series| series.last_observed_time.as_ref());
    let times = [
        event.last_timestamp.as_ref().map(|time| time.0),
        event.event_time.as_ref().map(|time| time.0),
        in_series.map(|time| time.0),
    ];
    let latest = times.into_iter().flatten().max()?;
    Some(Time::from_ms(latest.as_millisecond()))
}
