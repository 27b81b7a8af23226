//! SelectorSpread: prefers the nodes with the fewest pods of the same owner, so that losing one node takes few of them.

use crate::scheduler::node_info::NodeInfo;
use crate::scheduler::plugin::{Cycle, MAX_SCORE, Plugin, PreFilter};
use uuid::Uuid;

#[derive(Clone, Debug, Default)]
pub struct SelectorSpread {
    /// The controller of the pod that is being scheduled.
    owner: Option<Uuid>,
}

impl Plugin for SelectorSpread {
    fn name(&self) -> &'static str {
        "SelectorSpread"
    }

    fn pre_filter(&mut self, cycle: &Cycle<'_>) -> PreFilter {
        self.owner = cycle.cached.meta.controller_uid();
        PreFilter::Skip
    }

    fn score(&self, _: &Cycle<'_>, node: &NodeInfo) -> i64 {
        let siblings = self.owner.and_then(|owner| node.used.of_owner.get(&owner));
        siblings.map_or(0, |count| i64::from(*count))
    }

    /// Rounds down, where `normalize::lower_is_better` rounds up.
    fn normalize(&self, scores: &mut [i64]) {
        let highest = scores.iter().copied().max().unwrap_or(0);
        for score in scores {
            *score = if highest == 0 {
                MAX_SCORE
            } else {
                MAX_SCORE * (highest - *score) / highest
            };
        }
    }
}
