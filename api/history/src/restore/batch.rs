//! Divides the steps of a plan into events.

use super::step::{Action, Restored, Step};
use eventstore::{Expected, Proposal};
use std::collections::VecDeque;

/// Changes in one event. An event is folded at once, so other writes wait behind it no longer than behind a full entry.
pub const MAX_CHANGES: usize = 900;
/// Their size. The other half of a proposal is for its expectations, and for steps that swap claims and must stay together.
const MAX_BYTES: usize = Proposal::MAX_BYTES / 2;

/// Takes as many steps as fit into one event, and at least one. Steps that swap claims stay together.
pub(super) fn next_event(steps: &mut VecDeque<Step>, restored: &Restored) -> Vec<Step> {
    let (mut bytes, mut changes) = (0, 0);
    let mut event: Vec<Step> = Vec::new();
    while let Some(step) = steps.front() {
        bytes += step.bytes();
        changes += step.changes.len();
        let together = step.swaps_claims && event.last().is_some_and(|last| last.swaps_claims);
        let full = bytes > MAX_BYTES || changes > MAX_CHANGES;
        if full && !event.is_empty() && !together {
            break;
        }
        event.extend(steps.pop_front());
    }
    // A namespace that was planned for the same event may have been created by an earlier one.
    let expectations = event.iter_mut().flat_map(|step| &mut step.expectations);
    for expectation in expectations {
        if expectation.is == Expected::Absent
            && restored.get(&expectation.key) == Some(&Action::Create)
        {
            expectation.is = Expected::NotTerminating;
        }
    }
    event
}
