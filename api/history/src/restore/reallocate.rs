//! Addresses and ports that change hands in a restore: one service gives back what another is to have again.
//!
//! Both go in one event, so that no two ever hold the same, and so that two may exchange theirs, which no order of events could do.

use super::plan::{Left, Plan, Step};
use eventstore::{Change, Key, What};
use std::collections::BTreeSet;

/// Of all that exchange something: an event has room for it beside others.
const BYTES_MAX: usize = 2 << 20;

/// The claims that a step gives back.
pub(super) fn given(step: &Step) -> impl Iterator<Item = &Key> {
    let removed = |change: &&Change| matches!(change.what, What::Remove);
    claims(step).filter(removed).map(|change| &change.key)
}

/// The claims that a step makes.
pub(super) fn taken(step: &Step) -> impl Iterator<Item = &Key> {
    let put = |change: &&Change| matches!(change.what, What::Put { .. });
    claims(step).filter(put).map(|change| &change.key)
}

fn claims(step: &Step) -> impl Iterator<Item = &Change> {
    step.changes.iter().filter(|change| change.key.hidden())
}

/// Marks the steps between which claims change hands. Where they are too many for one event, who takes waits until the others have given.
pub(super) fn mark(plan: &mut Plan) {
    let all_given: BTreeSet<&Key> = plan.steps.iter().flat_map(given).collect();
    let all_taken = plan.steps.iter().flat_map(taken);
    let exchanged: BTreeSet<Key> = all_taken
        .filter(|key| all_given.contains(key))
        .cloned()
        .collect();
    if exchanged.is_empty() {
        return;
    }
    let mut bytes = 0;
    for step in &mut plan.steps {
        let exchanges = claims(step).any(|change| exchanged.contains(&change.key));
        step.exchanges = exchanges;
        bytes += if step.exchanges { step.bytes() } else { 0 };
    }
    if bytes <= BYTES_MAX {
        return;
    }
    let takes = |step: &mut Step| taken(step).any(|key| exchanged.contains(key));
    let waiting = plan.steps.extract_if(.., takes).map(|step| Left {
        key: step.key,
        why: "too many objects need to swap IP addresses or ports in one event; restore fewer objects at a time".to_owned(),
    });
    plan.waiting.extend(waiting);
    plan.steps
        .iter_mut()
        .for_each(|step| step.exchanges = false);
}

/// The changes of one event, in which a claim that is given back and taken has one: it gets another owner.
pub(super) fn changes(steps: &[Step]) -> Vec<Change> {
    let all_taken: BTreeSet<&Key> = steps.iter().flat_map(taken).collect();
    let changes = steps.iter().flat_map(|step| &step.changes);
    let passed_on =
        |change: &Change| matches!(change.what, What::Remove) && all_taken.contains(&change.key);
    changes
        .filter(|change| !passed_on(change))
        .cloned()
        .collect()
}
