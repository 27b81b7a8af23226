//! Applies the limits of `types::replicas` to a decision, and reports them with Events.
//!
//! Each Event is part of a write that happens anyway, so its expiry gives the controller nothing to do.

use super::{BURST, OwnedPod};
use crate::runtime::Waiting;
use crate::runtime::budget;
use crate::runtime::change::Write;
use crate::runtime::events::record_event_once;
use crate::world::{CachedObject, PodPhase, World};
use eventstore::Time;
use types::events::{EventSpec, Severity};
use types::replicas::{self, MAX_UNSCHEDULED_PODS};

/// A workload of heavy pods has fewer unscheduled ones: this much weight together.
const MAX_UNSCHEDULED_WEIGHT: usize = 512 << 20;

/// How many of a workload's missing pods one decision may create.
#[derive(Clone, Copy, Debug, Default)]
pub struct Allowance {
    pub pods: usize,
    /// With these pods the workload has reached the limit of unscheduled pods, and still lacks some.
    is_exhausted: bool,
    limit: usize,
}

impl Allowance {
    /// `weight` is at least that of one new pod, with all that is created for it.
    pub fn new<'a>(pods: impl Iterator<Item = OwnedPod<'a>>, missing: i64, weight: usize) -> Self {
        let missing = usize::try_from(missing).unwrap_or(0);
        let mut unscheduled = pods.filter(is_unscheduled).peekable();
        // Admission may add much to a pod.
        let weight = weight.max(unscheduled.peek().map_or(1, |pod| pod.cached.weight()));
        let limit = MAX_UNSCHEDULED_WEIGHT
            .div_ceil(weight)
            .min(MAX_UNSCHEDULED_PODS);
        let (free, burst) = (limit.saturating_sub(unscheduled.count()), burst(weight));
        Self {
            pods: missing.min(free).min(burst),
            is_exhausted: free < missing && free <= burst,
            limit,
        }
    }

    pub fn waiting(self) -> Option<Waiting> {
        let limit = self.limit;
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

/// How many pods of this weight one decision creates.
pub fn burst(weight: usize) -> usize {
    (budget::DECISION / weight.max(1)).clamp(1, BURST)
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
