//! Claims (IP addresses, ports) that move from one object to another in a restore.
//!
//! The release and the new claim go into one event, so that no claim ever has two holders, and so that two objects can swap theirs.

use super::Plan;
use crate::reason::Reason;
use crate::step::Step;
use admission::write::claims::is_claim;
use eventstore::{Change, Key, Mutation};
use std::collections::BTreeSet;

/// The size of all steps that swap claims. They must fit into one event, beside other steps.
const MAX_SWAP_BYTES: usize = 2 << 20;

/// The claims that a step releases.
pub fn released(step: &Step) -> impl Iterator<Item = &Key> {
    let removed = |change: &&Change| matches!(change.what, Mutation::Remove);
    claims(step).filter(removed).map(|change| &change.key)
}

/// The claims that a step takes.
fn taken(step: &Step) -> impl Iterator<Item = &Key> {
    let put = |change: &&Change| matches!(change.what, Mutation::Put { .. });
    claims(step).filter(put).map(|change| &change.key)
}

fn claims(step: &Step) -> impl Iterator<Item = &Change> {
    step.changes.iter().filter(|change| is_claim(&change.key))
}

/// Marks the steps between which claims move. If they are too large for one event, the takers wait for a later plan.
pub fn mark_swaps(plan: &mut Plan) {
    let all_released: BTreeSet<&Key> = plan.steps.iter().flat_map(released).collect();
    let all_taken = plan.steps.iter().flat_map(taken);
    let swapped: BTreeSet<Key> = all_taken
        .filter(|key| all_released.contains(key))
        .cloned()
        .collect();
    if swapped.is_empty() {
        return;
    }
    let mut bytes = 0;
    for step in &mut plan.steps {
        let swaps_claims = claims(step).any(|change| swapped.contains(&change.key));
        step.swaps_claims = swaps_claims;
        bytes += if step.swaps_claims { step.bytes() } else { 0 };
    }
    if bytes <= MAX_SWAP_BYTES {
        return;
    }
    let takes = |step: &mut Step| taken(step).any(|key| swapped.contains(key));
    for step in plan.steps.extract_if(.., takes) {
        plan.notes.add(&step.key, Reason::TooManySwaps);
    }
    plan.steps
        .iter_mut()
        .for_each(|step| step.swaps_claims = false);
}

/// The changes of one event. A claim that is both released and taken gets a single change, to its new owner.
pub fn changes(steps: &[Step]) -> Vec<Change> {
    let all_taken: BTreeSet<&Key> = steps.iter().flat_map(taken).collect();
    let changes = steps.iter().flat_map(|step| &step.changes);
    let passed_on = |change: &Change| {
        matches!(change.what, Mutation::Remove) && all_taken.contains(&change.key)
    };
    changes
        .filter(|change| !passed_on(change))
        .cloned()
        .collect()
}
