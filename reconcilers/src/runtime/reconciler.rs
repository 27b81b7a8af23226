//! The `Reconciler` trait: declared triggers and indexes, and a pure function from (world, key, now) to a decision.
//!
//! Reconcilers are level-triggered: `decide` reads the world and never the change that woke it, and deciding again on its own result
//! proposes nothing. A reconciler keeps no state between rounds. Whatever it must remember is stored in an object.

use super::change::Write;
use super::{Refusal, RoundState, Triggers, Waiting};
use crate::world::{Index, World};
use eventstore::{Expectation, Intent, Key, Time};

pub trait Reconciler: Send + Sync {
    /// The actor's name in the log: `deployment-controller`, `default-scheduler`.
    fn name(&self) -> &'static str;

    /// The resource that it reconciles, and the changes that enqueue its keys. Called once.
    fn triggers(&self) -> Triggers;

    /// The indexes that its triggers and decisions look up. Called once.
    fn indexes(&self) -> Vec<Index> {
        Vec::new()
    }

    /// Whether its keys are decided before those of other reconcilers, however long those have been queued.
    fn high_priority(&self) -> bool {
        false
    }

    /// Orders its own keys within a round: smaller first, and equal ones as they were queued.
    fn order(&self, _world: &World, _key: &Key) -> (i64, i64) {
        (0, 0)
    }

    /// The members of a group key, or None for an ordinary key. A trigger can enqueue one group key in place of thousands of keys,
    /// and the members are listed once a round however many changes enqueued it.
    fn expand(&self, _world: &World, _key: &Key) -> Option<Vec<Key>> {
        None
    }

    /// Like `expand`, for a group that is costly to expand or to decide and must therefore back off.
    fn expand_and_pause(&self, world: &World, key: &Key) -> Option<Expansion> {
        let members = self.expand(world, key)?;
        Some(Expansion {
            members,
            pause_ms: 0,
        })
    }

    /// Must return a decision for any key, including one whose object is gone or cannot be decoded.
    fn decide(&self, world: &World, key: &Key, round: &mut RoundState, now: Time) -> Decision;

    /// Whether a refused draft also drops the later drafts of its decision, because they assume that it was accepted.
    fn stops_at_refusal(&self) -> bool {
        false
    }

    /// The drafts that report a refused write of the decision for `key`. They must not wake the key each time, or it would never back off.
    fn refused(&self, world: &World, key: &Key, refusal: &Refusal, now: Time) -> Vec<Draft> {
        refusal.warning(self.name(), world, key, now)
    }

    /// Whether drafts that a webhook delayed may still be proposed. Their expectations are checked anyway. Implement this if a decision
    /// also relies on `RoundState`, as an allocation does, and reserve there what the drafts take.
    fn confirm(
        &self,
        _world: &World,
        _key: &Key,
        _drafts: &[Draft],
        _round: &mut RoundState,
        _now: Time,
    ) -> bool {
        true
    }
}

/// The members of a group key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expansion {
    pub members: Vec<Key>,
    /// The group is not expanded again for this long. A change in the meantime takes effect at the end of the pause.
    pub pause_ms: i64,
}

/// The result of reconciling one key.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Decision {
    /// What to propose, in order; each is atomic by itself, and the others stand if one is rejected.
    pub drafts: Vec<Draft>,
    /// Why it is not done yet, when nothing is left to propose.
    pub waiting: Option<Waiting>,
    /// When to decide again even if nothing changes, such as at a deadline.
    pub requeue_at: Option<Time>,
}

/// Writes that are admitted and proposed together. The controller loop adds the actor, the cause and the ids.
#[derive(Clone, Debug, PartialEq)]
pub struct Draft {
    pub intent: Intent,
    pub expectations: Vec<Expectation>,
    pub writes: Vec<Write>,
}

impl Decision {
    /// There is nothing to do and nothing to wait for.
    pub fn nothing() -> Self {
        Self::default()
    }

    pub fn propose(draft: Draft) -> Self {
        Self {
            drafts: vec![draft],
            ..Self::default()
        }
    }

    pub fn wait(waiting: Waiting) -> Self {
        Self {
            waiting: Some(waiting),
            ..Self::default()
        }
    }

    #[must_use]
    pub fn requeue(mut self, at: Time) -> Self {
        self.requeue_at = Some(self.requeue_at.map_or(at, |before| before.min(at)));
        self
    }

    #[must_use]
    pub fn waiting(mut self, waiting: Waiting) -> Self {
        self.waiting = Some(waiting);
        self
    }
}
