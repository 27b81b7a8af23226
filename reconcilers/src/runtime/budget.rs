//! Bounds the memory of a decision, in weight (`encoding::weight`). What does not fit follows in a later round.

use super::Draft;
use encoding::weight;

/// The drafts of one kind in a decision, such as its new pods.
pub const DECISION: usize = 16 << 20;
/// The objects of a draft that writes many. It is half of a proposal, which must also hold the last object whole.
pub const DRAFT: usize = 4 << 20;

/// The weight that is left.
#[derive(Clone, Copy, Debug)]
pub struct Budget(pub usize);

impl Budget {
    /// The item that uses up the budget is still admitted, so that a decision makes progress with an object of any weight.
    pub fn admits(&mut self, weight: usize) -> bool {
        let is_open = !self.is_used_up();
        self.0 = self.0.saturating_sub(weight);
        is_open
    }

    pub fn is_used_up(self) -> bool {
        self.0 == 0
    }
}

/// Builds drafts until they fill a decision.
pub fn within(mut drafts: impl Iterator<Item = Draft>) -> impl Iterator<Item = Draft> {
    let mut budget = Budget(DECISION);
    std::iter::from_fn(move || {
        if budget.is_used_up() {
            None
        } else {
            drafts.next().filter(|draft| budget.admits(draft.weight()))
        }
    })
}

impl Draft {
    pub fn weight(&self) -> usize {
        let objects = self
            .writes
            .iter()
            .filter_map(|(_, operation)| operation.object());
        objects.map(weight::of).sum::<usize>()
            + weight::ITEM * (self.writes.len() + self.expectations.len())
    }
}
