//! Names the disks and snapshots that changed after the moment, which no recovery rolls back. Newer snapshots and sizes are kept.

use eventstore::{Key, namespace_of};
use serde_json::Value;
use types::definition::{DEFINITIONS, name_of};
use types::json::{take_from, text};

use super::{Note, Plan};
use past::Read;
use past::Reader;
use restore_rules::volumes::{SNAPSHOTS, VOLUMES, claim_of, is_retained};

pub(super) fn keep(plan: &mut Plan, reader: &Reader) -> Read<()> {
    let end = plan.end;
    for past in [VOLUMES]
        .iter()
        .chain(&SNAPSHOTS)
        .flat_map(|resource| plan.changed(resource))
        .collect::<Vec<_>>()
    {
        let (key, was) = (&past.key, past.to_value());
        let last = reader
            .last(&past, |it| it.record.hash.is_some())?
            .to_value();
        if end.get(key).is_none_or(|it| it.uid() != past.uid())
            && !is_retained(&last)
            && last["spec"]["deletionPolicy"] != "Retain"
        {
            note(plan, key, "deleted since, so its data may be gone");
        } else if key.resource == VOLUMES && last["spec"]["capacity"] != was["spec"]["capacity"] {
            keep_size(plan, key, &last)?;
        }
    }
    for resource in SNAPSHOTS {
        for newer in end.list(resource, None) {
            let key = &newer.key;
            if newer.is_terminating() || plan.objects.contains_key(key) {
                continue;
            }
            if namespace_of(key).is_some_and(|it| !plan.objects.contains_key(&it)) {
                note(plan, key, "in a newer namespace; only its content is kept");
                continue;
            }
            let definition = Key::new(DEFINITIONS, "", name_of(resource).unwrap_or_default());
            if let Some(definition) = end
                .get(&definition)
                .filter(|it| !plan.objects.contains_key(&it.key))
            {
                plan.put(definition);
            }
            plan.put(newer);
            // Its snapshot, or the owner of that, may be missing.
            plan.edit(key, |it| {
                if text(&it["spec"]["deletionPolicy"]) == "Delete" {
                    it["spec"]["deletionPolicy"] = "Retain".into();
                }
            })?;
            note(plan, key, "newer snapshot, which is kept");
        }
    }
    Ok(())
}

fn keep_size(plan: &mut Plan, volume: &Key, last: &Value) -> Read<()> {
    plan.edit(volume, |it| {
        take_from(&last["spec"], &mut it["spec"], "capacity")
    })?;
    if let Some(claim) = claim_of(last) {
        let size = &last["spec"]["capacity"]["storage"];
        plan.edit(&claim, |it| {
            if it["spec"]["volumeName"] == *volume.name {
                for pointer in [
                    "/spec/resources/requests/storage",
                    "/status/capacity/storage",
                ] {
                    if let Some(field) = it.pointer_mut(pointer) {
                        field.clone_from(size);
                    }
                }
            }
        })?;
    }
    note(plan, volume, "resized since; it keeps the newer size");
    Ok(())
}

fn note(plan: &mut Plan, key: &Key, what: &'static str) {
    plan.notes.changed_disks.push(Note {
        object: key.to_string(),
        what,
    });
}
