//! The objects as the undo of a change would leave them, for a sandbox.

use std::sync::Arc;

use eventstore::{Envelope, Folded, Intent};
use past::desired::{desired_state, with_body};
use past::revert;

use crate::records::Replacement;
use crate::resources::SECRETS;
use crate::scene::Scene;

/// Of one event.
const MAX_CHANGES: usize = 500;

#[derive(Default)]
pub struct Inverse {
    pub objects: Vec<Replacement>,
    /// Something that the event wrote has changed again, so its undo would ask.
    pub has_conflict: bool,
}

/// None if the caller does not see all of the event, or if one of its changes cannot be taken out.
pub fn of_event(scene: Scene, event: &Envelope, only_fields: &[String]) -> Option<Inverse> {
    let records = event.happened.changes();
    (records.len() <= MAX_CHANGES).then_some(())?;
    let mut inverse = Inverse::default();
    // A request that creates an object also updates the usage of its quotas.
    let is_charge = |before: u64| event.intent == Intent::Create && before > 0;
    for record in records
        .iter()
        .filter(|it| !it.key.hidden() && !is_charge(it.before))
    {
        scene
            .reader
            .sees(&record.key, record.revision)
            .then_some(())?;
        let change = scene
            .reader
            .retained(&record.key, scene.reader.past.change(record))?;
        inverse.has_conflict |= has_conflict(scene, &change);
        inverse
            .objects
            .push(of_change(scene, &change, only_fields)?);
    }
    Some(inverse)
}

/// `only_fields` is empty for the whole change.
pub fn of_change(scene: Scene, change: &Folded, only_fields: &[String]) -> Option<Replacement> {
    let key = &change.key;
    let after = change.after.as_ref().filter(|it| !it.is_terminating());
    let (Some(before), Some(after)) = (&change.before, after) else {
        return Some((key.clone(), change.before.clone()));
    };
    let now = scene.get(key)?.stored;
    // A Secret's values are sealed together, so only its last change can be taken out alone.
    if key.resource == SECRETS {
        return (now.revision() == change.revision).then(|| (key.clone(), Some(before.clone())));
    }
    let kind = scene.reader.records.catalog().by_resource(&key.resource)?;
    let mut value = now.to_value();
    let mut before = before.to_value();
    let after = after.to_value();
    if !only_fields.is_empty() {
        before = revert::only_fields(&before, &after, only_fields);
    }
    revert::revert(Some(kind), [&before, &after], &mut value, &|_| true);
    if let Some(generation) = value["metadata"]["generation"].as_i64() {
        value["metadata"]["generation"] = generation.saturating_add(1).into();
    }
    Some((key.clone(), Some(Arc::new(with_body(&now, &value).ok()?))))
}

pub fn has_conflict(scene: Scene, change: &Folded) -> bool {
    let now = scene
        .get(&change.key)
        .filter(|it| !it.stored.is_terminating());
    let Some(now) = now else {
        return false;
    };
    let after = change.after.as_ref().filter(|it| !it.is_terminating());
    match (&change.before, after) {
        (_, None) => true,
        (_, Some(after)) if after.uid() != now.stored.uid() => true,
        (None, Some(after)) => {
            let mut later = scene.reader.changes(&change.key, change.revision, scene.at);
            later.any(|it| it.is_edit()) && desired_state(&after.to_value()) != desired_state(&now)
        }
        (Some(_), Some(_)) if change.key.resource == SECRETS => false,
        (Some(before), Some(after)) => {
            let kind = scene
                .reader
                .records
                .catalog()
                .by_resource(&change.key.resource);
            let mut value = now.stored.to_value();
            !revert::revert(
                kind,
                [&before.to_value(), &after.to_value()],
                &mut value,
                &|_| false,
            )
            .is_empty()
        }
    }
}
