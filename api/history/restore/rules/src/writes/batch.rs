//! Divides the steps of a plan into events.

use crate::step::{Action, Restored, Step};
use eventstore::{Body, Expected, Mutation, Object, Proposal, Salt, Stamps, Time};
use std::collections::{BTreeSet, VecDeque};
use types::error::StatusError;
use types::json::ensure_list;
use uuid::Uuid;

/// Changes in one event. An event is folded at once, so other writes wait behind it no longer than behind a full entry.
pub const MAX_CHANGES: usize = 900;
/// Their size. The other half of a proposal is for its expectations, and for steps that swap claims and must stay together.
const MAX_BYTES: usize = Proposal::MAX_BYTES / 2;

/// Takes as many steps as fit into one event, and at least one. Steps that swap claims stay together, and a family does if it can.
pub fn next_event(steps: &mut VecDeque<Step>, restored: &Restored) -> Vec<Step> {
    let (mut bytes, mut changes) = (0, 0);
    let mut event: Vec<Step> = Vec::new();
    while let Some(step) = steps.front() {
        bytes += step.bytes();
        changes += step.changes.len();
        let together = step.joins_previous
            || step.swaps_claims && event.last().is_some_and(|last| last.swaps_claims);
        let full = bytes > MAX_BYTES || changes > MAX_CHANGES;
        if full && !event.is_empty() && !together {
            let family = step.family;
            let other = event
                .iter()
                .rposition(|step| step.family != family || step.swaps_claims);
            let end = other.map_or(event.len(), |other| other + 1);
            event
                .drain(end..)
                .rev()
                .for_each(|step| steps.push_front(step));
            break;
        }
        event.extend(steps.pop_front());
    }
    // Apply checks expectations before the change that cancels a deletion.
    let returning = BTreeSet::from_iter(
        event
            .iter()
            .filter(|step| step.chosen_uid().is_some())
            .map(|step| step.key.clone()),
    );
    for step in &mut event {
        step.expectations
            .retain(|it| it.is != Expected::NotTerminating || !returning.contains(&it.key));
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

/// Removes the references to owners that neither this event nor an earlier one (`created`) brings back, because the garbage collector
/// would delete their dependents. The next plan, or the next restore after an interruption, adds them.
pub fn detach(event: &mut [Step], created: &BTreeSet<Uuid>) -> Result<(), StatusError> {
    let in_event = BTreeSet::from_iter(event.iter().filter_map(Step::chosen_uid));
    for step in event {
        let owners = step.new_owners.iter().map(|(_, uid)| uid);
        let absent =
            Vec::from_iter(owners.filter(|uid| !created.contains(uid) && !in_event.contains(uid)));
        let own = step
            .changes
            .iter_mut()
            .rfind(|change| change.key == step.key && !absent.is_empty());
        if let Some(
            Mutation::Put { body, .. }
            | Mutation::Create { body, .. }
            | Mutation::Copy { body, .. },
        ) = own.map(|change| &mut change.what)
        {
            let stamps = Stamps {
                uid: Uuid::nil(),
                revision: 0,
                created: Time::default(),
                deletion: None,
            };
            let mut object =
                Object::stamp(step.key.clone(), body, stamps, Salt::default()).to_value();
            let references = ensure_list(&mut object["metadata"]["ownerReferences"]);
            references
                .retain(|reference| absent.iter().all(|uid| reference["uid"] != uid.to_string()));
            *body =
                Body::cut(&object).map_err(|error| StatusError::internal(&error.to_string()))?;
        }
    }
    Ok(())
}
