//! Applies the limits of `types::replicas` to a decision, and reports them with Events.
//!
//! Each Event is part of a write that happens anyway, so its expiry gives the controller nothing to do.

use super::{BURST, OwnedPod};
use crate::runtime::Waiting;
use crate::runtime::change::Write;
use crate::runtime::events::record_event_once;
use crate::world::{CachedObject, PodPhase, World};
use eventstore::Time;
use types::events::{EventSpec, Severity};
use types::replicas::{self, MAX_UNSCHEDULED_PODS};

/// How many of a workload's missing pods one decision may create.
#[derive(Clone, Copy, Debug, Default)]
pub struct Allowance {
    pub pods: usize,
    /// With these pods the workload has reached the limit of unscheduled pods, and still lacks some.
    is_exhausted: bool,
}

impl Allowance {
    pub fn new<'a>(pods: impl Iterator<Item = OwnedPod<'a>>, missing: i64) -> Self {
        let missing = usize::try_from(missing).unwrap_or(0);
        let free = MAX_UNSCHEDULED_PODS.saturating_sub(pods.filter(is_unscheduled).count());
        Self {
            pods: missing.min(free).min(BURST),
            is_exhausted: free < missing && free <= BURST,
        }
    }

    pub fn waiting(self) -> Option<Waiting> {
        let limit = MAX_UNSCHEDULED_PODS;
        self.is_exhausted.then_some(Waiting::Unscheduled { limit })
    }

    /// The Event for the draft that creates the last allowed pod.
    pub fn event(
        self,
        component: &str,
        world: &World,
        owner: &CachedObject,
        now: Time,
    ) -> Option<Write> {
        let event = EventSpec {
            component,
            severity: Severity::Warning,
            reason: "TooManyUnscheduledPods",
            message: self.waiting()?.to_string(),
        };
        record_event_once(world, owner, &event, now)
    }
}

/// A pod whose template names a node never passes the scheduler, so it counts until that node reports it.
fn is_unscheduled(owned: &OwnedPod) -> bool {
    let pod = owned.pod;
    let is_unreported = pod.scheduled.is_none() && pod.phase == PodPhase::Pending;
    owned.active() && (pod.node.is_none() || is_unreported)
}

/// The Event about an implausible replica count, for the draft that writes the workload's status.
pub fn replicas_event(
    component: &str,
    world: &World,
    owner: &CachedObject,
    replicas: i64,
    now: Time,
) -> Option<Write> {
    let event = EventSpec {
        component,
        severity: Severity::Warning,
        reason: "TooManyReplicas",
        message: replicas::warning(replicas)?,
    };
    record_event_once(world, owner, &event, now)
}
