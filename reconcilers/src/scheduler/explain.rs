//! Decides about a pod again with tracing on, for `reckon why`.

use super::framework::Trace;
use super::{Cycle, NAME, Scheduler};
use crate::runtime::{RoundState, Waiting, decide};
use crate::world::World;
use eventstore::{Intent, Key, Round, Time};

impl Scheduler {
    /// How a pending pod fares with the nodes now. None if the scheduler would not look for a node.
    pub fn trace_pending(&self, world: &World, pod: &Key, now: Time) -> Option<Trace> {
        let decision = decide(self, world, pod, &mut RoundState::default(), now);
        match (decision.waiting, decision.drafts.is_empty()) {
            (Some(Waiting::Unschedulable { .. }), _) | (None, false) => {
                self.trace(world, pod, &mut RoundState::default())
            }
            _ => None,
        }
    }

    /// How a recorded round chose a pod's node, with the round's earlier pods in place. `world` must be as of `round.world`.
    /// None if the round did not decide about the pod, or if deciding again does not give the intent `bind`.
    pub fn trace_bind(
        &self,
        world: &World,
        round: &Round,
        pod: &Key,
        bind: &Intent,
    ) -> Option<Trace> {
        let mut state = RoundState::default();
        let decided = round.decided.iter();
        for (_, key) in decided.filter(|(name, _)| name == NAME) {
            let trace = (key == pod).then(|| self.trace(world, pod, &mut state));
            let decision = decide(self, world, key, &mut state, round.clock);
            if let Some(trace) = trace {
                return trace.filter(|_| decision.drafts.iter().any(|draft| draft.intent == *bind));
            }
        }
        None
    }

    fn trace(&self, world: &World, pod: &Key, state: &mut RoundState) -> Option<Trace> {
        let (cached, pod) = world.pod(pod)?;
        let cycle = Cycle { world, cached, pod };
        Some(self.framework(world, state).trace(&cycle))
    }
}
