//! What a selected update or creation did that no controller will take back: objects without an owner were deleted, as by a taint, or a
//! definition's new schema pruned the fields of its resources.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use eventstore::{Envelope, Folded, LEASES};
use kinds::catalog::Catalog;
use kinds::kind::Nature;
use types::definition::{DEFINITIONS, resource_of};

use crate::definitions;
use crate::dependents::owner_uids;
use crate::volumes::VOLUMES;
use past::Read;
use past::desired::{desired_state, with_body};
use past::{Reader, Version, owners};

/// The revisions after each change that are searched for its effects.
const MAX_REVISIONS: u64 = 10_000;

/// The deletions that follow from `selected` by recorded causes, as `reckon effects` shows them. `selected` is in order.
pub(super) fn deletions(
    reader: &Reader,
    catalog: &Catalog,
    selected: &[Version],
    at: u64,
) -> Read<Vec<Version>> {
    let roots = selected.iter().filter(|it| it.is_alive());
    // From each event's last revision to its first.
    let mut causes = BTreeMap::from_iter(roots.map(|it| (it.event.last, it.event.first)));
    let edited = BTreeSet::from_iter(selected.iter().map(|it| &it.record.key));
    let mut found = Vec::new();
    for range in ranges(causes.keys().copied(), at) {
        let mut later = Vec::<Arc<Envelope>>::new();
        reader.scan_events(range, |event| {
            if !event.actor.is_user() {
                later.push(event);
            }
            Ok(true)
        })?;
        for event in later.iter().rev() {
            let is_cause = |revision: u64| {
                causes
                    .range(revision..)
                    .next()
                    .is_some_and(|(_, first)| *first <= revision)
            };
            if !is_cause(event.cause.revision) && !is_cause(event.cause.round) {
                continue;
            }
            causes.insert(event.last, event.first);
            for version in reader.versions_of(event).filter(|it| !it.is_alive()) {
                let is_edited = edited.contains(&version.record.key);
                if is_lasting(reader, catalog, &version, is_edited)? {
                    found.push(version);
                }
            }
        }
    }
    Ok(found)
}

fn ranges(roots: impl Iterator<Item = u64>, at: u64) -> Vec<RangeInclusive<u64>> {
    let mut ranges = Vec::<RangeInclusive<u64>>::new();
    for root in roots {
        let joined = ranges.pop_if(|last| root <= *last.end());
        let start = joined.map_or(root + 1, |last| *last.start());
        ranges.push(start..=at.min(root + MAX_REVISIONS));
    }
    ranges.retain(|range| !range.is_empty());
    ranges
}

/// Whether it starts the deletion of an object that nothing creates again. A volume follows its claim. `is_edited`: a selected change
/// wrote the object, and may have given it an owner that does not exist.
fn is_lasting(
    reader: &Reader,
    catalog: &Catalog,
    deletion: &Version,
    is_edited: bool,
) -> Read<bool> {
    let resource = &*deletion.record.key.resource;
    let kind = catalog.by_resource(resource);
    if [VOLUMES, LEASES].contains(&resource)
        || kind.is_none_or(|kind| kind.nature != Nature::Desired)
    {
        return Ok(false);
    }
    let before = reader.object(&deletion.record.key, deletion.record.before)?;
    let Some(before) = before.filter(|it| !it.is_terminating()) else {
        return Ok(false);
    };
    if !is_edited {
        return Ok(owner_uids(&before).is_empty());
    }

    for owner in owners::all(catalog, &before.to_value()) {
        let found = reader.object(&owner.key, deletion.event.first - 1)?;
        if found.is_some_and(|it| it.uid().to_string() == owner.uid) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// For each custom resource that was written since a change of its definition: what the new schema did to it, as a change of its own.
pub(super) fn pruned(reader: &Reader, change: &Folded) -> Read<Vec<Folded>> {
    let sides = change.before.as_ref().zip(change.after.as_ref());
    let Some((before, after)) = sides.filter(|_| change.key.resource == DEFINITIONS) else {
        return Ok(Vec::new());
    };
    if before.to_value()["spec"]["versions"] == after.to_value()["spec"]["versions"] {
        return Ok(Vec::new());
    }
    let resource = resource_of(&change.key.name);
    let catalogs = [before, after].map(|it| definitions::of_objects([it].into_iter()));
    let kinds = catalogs.each_ref().map(|it| {
        it.by_resource(&resource)
            .filter(|kind| kind.webhook().is_none())
    });
    let [Some(old_kind), Some(new_kind)] = kinds else {
        return Ok(Vec::new());
    };
    let view = reader.view();
    let mut changes = Vec::new();
    for live in view
        .list(&resource, None)
        .filter(|it| it.revision() > change.revision)
    {
        let Some(was) = reader
            .object(&live.key, change.revision)?
            .filter(|it| it.uid() == live.uid())
        else {
            continue;
        };
        let old = old_kind.from_storage(was.to_value())?;
        let new = new_kind.from_storage(was.to_value())?;
        if desired_state(&old) != desired_state(&new) {
            changes.push(Folded {
                key: live.key.clone(),
                revision: change.revision,
                before: Some(Arc::new(with_body(&was, &old)?)),
                after: Some(Arc::new(with_body(&was, &new)?)),
            });
        }
    }
    Ok(changes)
}
