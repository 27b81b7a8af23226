//! The objects as the undo of a change would leave them, for a sandbox.

use std::sync::Arc;

use eventstore::{ChangeRecord, Envelope, Folded, Intent};
use past::desired::{desired_state, with_body};
use past::revert;

use crate::records::Replacement;
use crate::resources::SECRETS;
use crate::scene::Scene;

/// Of one undo.
const MAX_CHANGES: usize = 500;

#[derive(Default)]
pub struct Inverse {
    pub objects: Vec<Replacement>,
    /// Something that the event wrote has changed again, so its undo would ask.
    pub has_conflict: bool,
}

/// None if the caller does not see all of the events, or if one of their changes cannot be taken out.
pub fn of_events(scene: Scene, events: &[&Envelope], only_fields: &[String]) -> Option<Inverse> {
    let mut records = Vec::new();
    for event in events {
        // A request that creates an object also updates the usage of its quotas.
        let is_charge = |before: u64| event.intent == Intent::Create && before > 0;
        let changes = event.happened.changes().iter();
        records.extend(changes.filter(|it| !it.key.hidden() && !is_charge(it.before)));
    }
    of_records(scene, records, only_fields)
}

/// Several changes of one object count as one, from its first version to its last.
pub fn of_records(
    scene: Scene,
    mut records: Vec<&ChangeRecord>,
    only_fields: &[String],
) -> Option<Inverse> {
    records.sort_by_key(|it| it.revision);
    records.dedup_by_key(|it| it.revision);
    if records.len() > MAX_CHANGES {
        return None;
    }

    let reader = scene.reader;
    let mut changes = Vec::<Folded>::new();
    for record in records {
        if !reader.sees(&record.key, record.revision) {
            return None;
        }
        let change = reader.retained(&record.key, reader.past.change(record))?;
        match changes.iter_mut().find(|it| it.key == change.key) {
            Some(first) => {
                first.revision = change.revision;
                first.after = change.after;
            }
            None => changes.push(change),
        }
    }

    let mut inverse = Inverse::default();
    for change in &changes {
        inverse.has_conflict |= has_conflict(scene, change);
        inverse.objects.push(of_change(scene, change, only_fields)?);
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
    if before.uid() != after.uid() {
        return Some((key.clone(), Some(before.clone())));
    }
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
