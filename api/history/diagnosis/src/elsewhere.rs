//! The cluster's failed roots and its last operations, for the answer about a healthy object.
//!
//! Whoever asks has seen a symptom, and no graph has every dependency. What the caller may not read is left out without a note.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use eventstore::{Key, Text};
use gitops::is_manager;
use past::Version;
use past::operation::{HelmRecord, Operation};
use protocol::{ChangeType, Elsewhere, FailedRoot, HealthState, Link, RecentOperation};

use crate::managed::Managed;
use crate::object::Decoded;
use crate::reader::Reader;
use crate::resources::{API_SERVICES, INGRESSES, NAMESPACES, PODS, WEBHOOKS};
use crate::scene::Scene;
use crate::walk::{Hop, Walker};
use crate::{case, health, operations, surroundings, survey};

const MAX_ROOTS: usize = 5;
/// The failed objects whose paths are followed.
const MAX_FAILED: usize = 32;
/// The objects that may have failed, and are examined.
const MAX_EXAMINED: usize = 500;
/// The namespaces in which a caller without cluster-wide rights may have some.
const MAX_NAMESPACES: usize = 200;
const MAX_OPERATIONS: usize = 5;
const MAX_EVENTS: usize = 10_000;

/// `is_shown` tells the objects that the answer has already.
pub fn of(scene: Scene, is_shown: &dyn Fn(&Key) -> bool) -> Elsewhere {
    let reader = Reader::new(scene.reader.records);
    let quiet = scene.read_by(&reader);
    let operations = last_operations(quiet);
    let (mut roots, is_cut) = failed_roots(quiet);
    scene.reader.take_failure_of(&reader);

    roots.retain(|(root, _)| !is_shown(&root.key));
    roots.sort_by_key(|(root, _)| Reverse(root.onset.revision(scene)));
    let truncated = is_cut || roots.len() > MAX_ROOTS || !reader.has_time();
    let failed = roots.iter().take(MAX_ROOTS).map(|(root, keys)| FailedRoot {
        root: case::step(root),
        affected: keys.iter().map(Into::into).collect(),
    });
    Elsewhere {
        failed: failed.collect(),
        operations,
        truncated,
    }
}

/// Each root with the other failed objects that lead to it, and whether the search reached a bound.
fn failed_roots(scene: Scene) -> (Vec<(Hop, Vec<Key>)>, bool) {
    let (namespaces, mut is_cut) = places(scene);
    let subjects = namespaces.iter().flat_map(|it| survey::subjects(scene, it));
    let mut seen = BTreeSet::new();
    let suspects =
        subjects.filter(|it| may_have_failed(scene, it) && seen.insert(it.key().clone()));

    let mut walker = Walker::without_replaced_claims(scene);
    let mut roots = BTreeMap::<Key, (Hop, Vec<Key>)>::new();
    let mut failed = 0;
    for (examined, object) in suspects.enumerate() {
        if examined == MAX_EXAMINED || failed == MAX_FAILED {
            is_cut = true;
            break;
        }
        let hop = walker.hop(object.key());
        if hop.state != HealthState::Failed || hop.fault.is_none() {
            continue;
        }

        failed += 1;
        let walk = walker.walk(hop);
        let root = walk.root();
        let entry = roots.entry(root.key.clone());
        let (_, affected) = entry.or_insert_with(|| (root.clone(), Vec::new()));
        if root.key != *object.key() {
            affected.push(object.key().clone());
        }
    }
    (roots.into_values().collect(), is_cut)
}

/// The cluster, as an empty name, and the namespaces that the caller may read only one by one. True if there are more namespaces.
fn places(scene: Scene) -> (Vec<Text>, bool) {
    let reader = scene.reader;
    let may_read =
        |namespace: &Text| reader.may_see(&Key::new(PODS, namespace.clone(), ""), scene.at);
    let mut places = vec![Text::default()];
    if may_read(&places[0]) {
        return (places, false);
    }

    let all = reader.past_list(&Key::new(NAMESPACES, "", ""), scene.at, MAX_NAMESPACES);
    places.extend(all.iter().map(|it| it.key.name.clone()).filter(may_read));
    (places, all.len() == MAX_NAMESPACES)
}

/// Most kinds fail only with a report. These fail by a reference that does not resolve.
fn may_have_failed(scene: Scene, object: &Decoded) -> bool {
    let resource = object.resource();
    [INGRESSES, API_SERVICES].contains(&resource)
        || WEBHOOKS.contains(&resource)
        || health::reported(scene, object).is_some()
}

fn last_operations(scene: Scene) -> Vec<RecentOperation> {
    let mut found = Vec::<(Operation, Version, bool)>::new();
    surroundings::scan_edits(scene, 1..=scene.at, MAX_EVENTS, &mut |mut edits| {
        edits.retain(is_notable);
        let Some(write) = edits.first() else {
            return true;
        };
        // A program that writes all the time gets one row.
        let is_program = |(operation, known, _): &(Operation, Version, bool)| {
            matches!(operation, Operation::Event(_)) && known.identity() == write.identity()
        };
        if write.is_by_service_account() && found.iter().any(is_program) {
            return true;
        }
        let Some(operation) = scene.reader.operation(write) else {
            return true;
        };

        let has_other = |key: &Key| edits.iter().any(|it| it.record.key != *key);
        if let Some((_, newest, more)) = found.iter_mut().find(|(it, ..)| is_same(it, &operation)) {
            *more |= has_other(&newest.record.key);
            return true;
        }
        if found.len() == MAX_OPERATIONS {
            return false;
        }
        found.push((operation, write.clone(), has_other(&write.record.key)));
        true
    });

    let row = |(operation, write, more_objects): (Operation, Version, bool)| RecentOperation {
        change: link(scene, &write),
        operation: operations::name(&operation),
        more_objects,
    };
    found.into_iter().map(row).collect()
}

/// Helm's records, a Service's address and a controller's report in its manager only go along with other changes.
fn is_notable(write: &Version) -> bool {
    let key = &write.record.key;
    let is_report = is_manager(&key.resource) && write.is_by_service_account();
    HelmRecord::of(key).is_none() && key.resource != "networking.k8s.io/ipaddresses" && !is_report
}

fn is_same(one: &Operation, other: &Operation) -> bool {
    match (one, other) {
        (Operation::Sync(one), Operation::Sync(other)) => one == other,
        _ => one.id().is_some() && one.id() == other.id(),
    }
}

/// It has no fields, so that it reads no Secret's values.
fn link(scene: Scene, write: &Version) -> Link {
    let reader = scene.reader;
    let change = if !write.is_alive() {
        ChangeType::Deleted
    } else if write.record.before == 0 {
        ChangeType::Created
    } else {
        ChangeType::Updated
    };
    Link {
        event: reader.records.describe(&write.event),
        key: Some((&write.record.key).into()),
        change_revision: Some(write.record.revision),
        change: Some(change),
        managed: Managed::of_write(reader, write).map(|it| it.report(reader)),
        ..Link::default()
    }
}
