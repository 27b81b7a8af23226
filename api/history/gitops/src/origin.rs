//! What made a manager write: a commit, an edit of the manager or of one of its inputs, its deletion, or a drift of the object.

use std::sync::Arc;

use eventstore::{Actor, Intent, Key};
use past::desired::{LAST_APPLIED, desired_state};
use past::diff::full_diff;
use past::{Read, Reader, Version, retained};
use serde_json::Value;

use crate::inputs;
use crate::link::{Write, authenticated, is_by};
use crate::manager::Manager;
use crate::source::Source;
use crate::versions::Versions;

/// The versions of a manager, or of an object, that are searched for the origin of one write.
const MAX_VERSIONS: usize = 200;
/// An ApplicationSet that also reads git or clusters records nothing of them. It reacts to an edit at once, so later writes have another origin.
const MAX_REACTION_MS: i64 = 60_000;

#[derive(Clone)]
pub enum Origin {
    /// A source has another revision than in the sync before.
    Commit,
    /// This change of the manager's spec or of one of its inputs, or the creation of either.
    Edit(Version),
    /// The start of the manager's deletion.
    Deletion(Version),
    /// This change of the object by somebody else, which the write took back.
    Drift(Version),
    /// None of these is on record, as for a sync that somebody repeated.
    Unknown,
}

impl Origin {
    /// The change in this cluster that led to the write.
    pub fn cause(&self) -> Option<&Version> {
        match self {
            Self::Edit(cause) | Self::Deletion(cause) | Self::Drift(cause) => Some(cause),
            Self::Commit | Self::Unknown => None,
        }
    }
}

/// One sync of a manager.
pub(crate) struct Sync {
    /// The manager's revision at which it began.
    pub start: u64,
    pub sources: Vec<Source>,
    /// The newest change of what is applied, or where, that no earlier sync or comparison has covered.
    target_edit: Option<Version>,
    /// The same for any other part of the spec, such as the permission to prune.
    policy_edit: Option<Version>,
    /// The last version before it in which the manager had nothing to do.
    settled: Option<Arc<Manager>>,
}

impl Sync {
    /// The sync that this version of a manager is in.
    pub fn around(versions: &Versions, manager: &Arc<Manager>) -> Read<Self> {
        let mut sync = Self {
            start: manager.revision,
            sources: attempted(versions, manager)?,
            target_edit: None,
            policy_edit: None,
            settled: None,
        };

        let mut period = Period::ThisSync;
        let mut newer = manager.clone();
        for change in versions
            .reader
            .lineage(&manager.key, manager.revision, 0)
            .take(MAX_VERSIONS)
        {
            let change = change?;
            if change.record.before == 0 {
                // An import or a mirror found the manager, and nobody is known to have made it.
                let is_news = period != Period::SyncBefore && !change.is_baseline();
                sync.target_edit = sync.target_edit.or(is_news.then_some(change));
                break;
            }
            let Some(older) = retained(versions.at(&manager.key, change.record.before))?.flatten()
            else {
                break;
            };

            // An edit during this sync is for the next one.
            if period == Period::ThisSync && older.is_syncing() {
                sync.start = older.revision;
            } else {
                if period == Period::ThisSync {
                    sync.set_previous(versions, &older)?;
                }
                sync.take_in(change, &older, &newer);
                period = match (period, older.is_syncing()) {
                    (_, true) => Period::SyncBefore,
                    (Period::SyncBefore, false) => break,
                    (Period::ThisSync | Period::Between, false) => Period::Between,
                };
            }

            if manager.adapter.is_settled(&older) {
                sync.settled = Some(older);
                break;
            }
            newer = older;
        }

        sync.take_in_inputs(versions, manager)?;
        Ok(sync)
    }

    /// A manager reads its inputs when a sync begins. An edit of its own spec comes first.
    fn take_in_inputs(&mut self, versions: &Versions, manager: &Manager) -> Read<()> {
        let keys = manager.inputs();
        if keys.is_empty() || self.target_edit.is_some() {
            return Ok(());
        }

        let after = start_of_sync_before(versions, &manager.key, self.start)?;
        match inputs::newest_edit(&versions.reader, &keys, after, self.start)? {
            // A source that was created again does not explain a new revision.
            Some(creation) if creation.record.before == 0 => {
                self.policy_edit.get_or_insert(creation);
            }
            edit => self.target_edit = edit,
        }
        Ok(())
    }

    /// An ApplicationSet records no syncs, so each write is one, unless it follows from an edit.
    pub fn of_set(versions: &Versions, set: &Manager, write: &Version) -> Read<Self> {
        let mut edit = None;
        for change in versions.reader.lineage(&set.key, set.revision, 0) {
            let change = change?;
            let is_too_old = write.event.time.since_ms(change.event.time) > MAX_REACTION_MS;
            if is_too_old && set.has_source() || change.is_baseline() {
                break;
            }
            if change.event.intent == Intent::Status {
                continue;
            }

            let older = retained(versions.at(&set.key, change.record.revision - 1))?.flatten();
            if change.record.before == 0 || older.is_some_and(|it| it.spec() != set.spec()) {
                edit = Some(change);
                break;
            }
        }

        Ok(Self {
            start: edit.as_ref().unwrap_or(write).record.revision,
            sources: Vec::new(),
            target_edit: edit,
            policy_edit: None,
            settled: None,
        })
    }

    /// `before` is the manager just before the sync began.
    fn set_previous(&mut self, versions: &Versions, before: &Manager) -> Read<()> {
        let synced = versions.with_lookup(before.revision, |lookup| {
            before.adapter.synced(before, lookup)
        })?;
        for source in &mut self.sources {
            let is_alike =
                |it: &&Source| it.kind == source.kind && it.repository == source.repository;
            let same = synced
                .iter()
                .filter(is_alike)
                .find(|it| it.path == source.path);
            let earlier = same.or_else(|| synced.iter().find(is_alike));
            source.previous = earlier.map(|it| it.revision.clone());
        }
        Ok(())
    }

    fn take_in(&mut self, change: Version, older: &Manager, newer: &Manager) {
        // A controller may tidy the spec before it syncs.
        let is_own =
            is_by(newer.adapter, &change) && newer.value["operation"] != older.value["operation"];
        if is_own || older.spec() == newer.spec() {
            return;
        }

        if older.target() == newer.target() {
            self.policy_edit.get_or_insert(change);
        } else {
            self.target_edit.get_or_insert(change);
        }
    }
}

/// Where a walk back from a write is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Period {
    ThisSync,
    Between,
    SyncBefore,
}

/// Without such a sync, the oldest revision of the manager that the search reaches.
fn start_of_sync_before(versions: &Versions, manager: &Key, start: u64) -> Read<u64> {
    let mut revision = start;
    let mut is_inside = false;
    for _ in 0..MAX_VERSIONS {
        let Some(older) = retained(versions.at(manager, revision - 1))?.flatten() else {
            break;
        };
        if is_inside && !older.is_syncing() {
            break;
        }

        is_inside = older.is_syncing();
        revision = older.revision;
    }
    Ok(revision)
}

/// A sync that is started by hand may name a branch, and get its commit only with its result.
fn attempted(versions: &Versions, manager: &Arc<Manager>) -> Read<Vec<Source>> {
    let mut current = manager.clone();
    for _ in 0..MAX_VERSIONS {
        let sources = versions.with_lookup(current.revision, |lookup| current.attempted(lookup))?;
        let is_known = !sources.is_empty() && sources.iter().all(Source::is_resolved);
        if is_known || !current.is_syncing() {
            return Ok(sources);
        }

        match versions.next(&current)? {
            Some(next) => current = next,
            None => return Ok(sources),
        }
    }
    Ok(Vec::new())
}

pub(crate) fn of_write(
    reader: &Reader,
    manager: &Manager,
    sync: &Sync,
    write: &Write,
) -> Read<Origin> {
    if let Some(drift) = drift(reader, manager, sync, write)? {
        return Ok(Origin::Drift(drift));
    }
    if let Some(edit) = &sync.target_edit {
        return Ok(Origin::Edit(edit.clone()));
    }
    if sync.sources.iter().any(Source::has_moved) {
        return Ok(Origin::Commit);
    }
    Ok(sync
        .policy_edit
        .clone()
        .map_or(Origin::Unknown, Origin::Edit))
}

/// `manager` is terminating.
pub(crate) fn of_deletion(reader: &Reader, manager: &Manager) -> Read<Origin> {
    let mut start = None;
    for version in reader.lineage(&manager.key, manager.revision, 0) {
        let version = version?;
        if version.is_alive() {
            return Ok(start.map_or(Origin::Unknown, Origin::Deletion));
        }
        start = Some(version);
    }

    // The event before the deletion may be pruned.
    let Some(start) = start else {
        return Ok(Origin::Unknown);
    };
    let before = reader.object(&manager.key, start.record.revision - 1)?;
    let is_start = before.is_some_and(|it| !it.is_terminating());
    Ok(if is_start {
        Origin::Deletion(start)
    } else {
        Origin::Unknown
    })
}

/// The change by somebody else that the write took back, if the write did nothing besides.
fn drift(reader: &Reader, manager: &Manager, sync: &Sync, write: &Write) -> Read<Option<Version>> {
    let record = &write.version.record;
    let Some(before) = &write.before else {
        return foreign_deletion(reader, manager, write.version, &record.key, record.revision);
    };
    let Some(after) = write.after.as_ref().filter(|_| write.version.is_alive()) else {
        return restored_object(reader, manager, sync, write);
    };

    let mut unexplained = None;
    let mut newest = None;
    for version in reader
        .lineage(&record.key, record.before, 0)
        .take(MAX_VERSIONS)
    {
        let version = version?;
        if version.event.intent == Intent::Status || is_by_deployment_controller(&version) {
            continue;
        }
        if is_by(manager.adapter, &version) || version.record.before == 0 {
            break;
        }
        let Some(change) = retained(reader.change(&version.record))? else {
            break;
        };
        let Some((was, is)) = change.before.zip(change.after) else {
            break;
        };

        let drifted = changed_paths(&was.to_value(), &is.to_value());
        let open: &mut Vec<String> =
            unexplained.get_or_insert_with(|| changed_paths(before, after));
        let count = open.len();
        open.retain(|path| !drifted.iter().any(|it| overlap(it, path)));
        if open.len() < count {
            newest.get_or_insert(version);
        }
        if open.is_empty() {
            return Ok(newest);
        }
    }
    Ok(None)
}

/// That controller numbers each rollout in an annotation, which no source has.
fn is_by_deployment_controller(version: &Version) -> bool {
    matches!(&version.event.actor, Actor::Reconciler { name, .. } if *name == *"deployment-controller")
}

/// For a creation: the start of the deletion of the object that had its name, if the manager wanted that and somebody else deleted it.
fn foreign_deletion(
    reader: &Reader,
    manager: &Manager,
    creation: &Version,
    key: &Key,
    before: u64,
) -> Read<Option<Version>> {
    let mut start = None;
    for version in reader.changes(key, 0, before - 1).take(MAX_VERSIONS) {
        let version = version?;
        if version.is_alive() {
            break;
        }
        start = Some(version);
    }
    // Helm's library deletes without a client name.
    let controller = authenticated(creation).filter(|_| creation.is_by_service_account());
    let is_own = |it: &Version| {
        is_by(manager.adapter, it) || controller.is_some() && authenticated(it) == controller
    };
    let Some(start) = start.filter(|it| !is_own(it)) else {
        return Ok(None);
    };

    // It may have gone with its namespace.
    let namespace = Key::namespace_object(key.namespace.clone());
    let was_emptied = !key.namespace.is_empty()
        && reader
            .object(&namespace, start.record.revision)?
            .is_some_and(|it| it.is_terminating());
    let then = reader.object(&manager.key, start.record.revision)?;
    let then = then.and_then(|it| Manager::new(&it));
    let object = reader.object(key, start.record.revision - 1)?;
    let was_wanted = then.zip(object).is_some_and(|(then, object)| {
        then.uid() == manager.uid() && !then.is_terminating && then.wants(&object.to_value())
    });
    if !was_wanted {
        return Ok(None);
    }

    if was_emptied && start.identity().is_none() {
        let before = start.record.revision + 1;
        return foreign_deletion(reader, manager, creation, &namespace, before);
    }
    Ok(Some(start))
}

/// For a deletion: the undo or restore that brought the object back, if the manager has never wanted it since.
fn restored_object(
    reader: &Reader,
    manager: &Manager,
    sync: &Sync,
    write: &Write,
) -> Read<Option<Version>> {
    let record = &write.version.record;
    let is_wanted = |it: &Arc<Manager>| write.before.as_ref().is_some_and(|was| it.wants(was));
    if sync.settled.as_ref().is_some_and(is_wanted) {
        return Ok(None);
    }

    let edit = sync.target_edit.as_ref().map_or(0, |it| it.event.last);
    let since_edit = reader.lineage(&record.key, record.before, edit);
    for version in since_edit.take(MAX_VERSIONS) {
        let version = version?;
        if version.event.intent != Intent::Status && is_by(manager.adapter, &version) {
            break;
        }
        if version.record.before == 0 && version.is_restore() {
            return Ok(Some(version));
        }
    }
    Ok(None)
}

/// The fields of the desired state in which two versions differ, with list items named by their keys.
fn changed_paths(before: &Value, after: &Value) -> Vec<String> {
    let comparable = |object: &Value| {
        let mut desired = desired_state(object);
        desired["kind"] = object["kind"].clone();
        desired["apiVersion"] = object["apiVersion"].clone();
        // It repeats the other fields.
        if let Some(annotations) = desired
            .pointer_mut("/metadata/annotations")
            .and_then(Value::as_object_mut)
        {
            annotations.shift_remove(LAST_APPLIED);
        }
        desired
    };

    let diff = full_diff(&comparable(before), &comparable(after));
    diff.into_iter()
        .map(|it| it.keyed_path.unwrap_or(it.path))
        .collect()
}

/// Whether two paths name the same field, or one a field inside the other.
fn overlap(one: &str, other: &str) -> bool {
    let is_inside = |inner: &str, outer: &str| {
        inner
            .strip_prefix(outer)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
    };
    is_inside(one, other) || is_inside(other, one)
}
