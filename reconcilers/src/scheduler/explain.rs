//! Decides about a pod again with tracing on, for `reckon why`.

use super::framework::Trace;
use super::{NAME, Scheduler};
use crate::runtime::{RoundState, decide};
use crate::world::World;
use eventstore::{Intent, Key, Round, Time};

impl Scheduler {
    /// How a pending pod fares with the nodes now. None if the scheduler would not look for a node.
    pub fn trace_pending(&self, world: &World, pod: &Key, now: Time) -> Option<Trace> {
        let mut state = self.tracing(world, pod);
        decide(self, world, pod, &mut state, now);
        self.framework(world, &mut state).traced.take()?.1
    }

    /// How a recorded round chose a pod's node, with the round's earlier pods in place. `world` must be as of `round.world`.
    /// None if deciding the round again does not bind the pod with the intent `bind`.
    pub fn trace_bind(
        &self,
        world: &World,
        round: &Round,
        pod: &Key,
        bind: &Intent,
    ) -> Option<Trace> {
        let mut state = self.tracing(world, pod);
        let decided = round.decided.iter().filter(|(name, _)| name == NAME);
        // The decision about another pod of its group may have bound it.
        let draft = decided
            .flat_map(|(_, key)| decide(self, world, key, &mut state, round.clock).drafts)
            .filter(|draft| matches!(draft.intent, Intent::Bind { .. }))
            .find(|draft| draft.writes.iter().any(|(key, _)| key == pod))?;
        let (_, trace) = self.framework(world, &mut state).traced.take()?;
        trace.filter(|_| draft.intent == *bind)
    }

    fn tracing(&self, world: &World, pod: &Key) -> RoundState {
        let mut state = RoundState::default();
        self.framework(world, &mut state).traced = Some((pod.clone(), None));
        state
    }
}
