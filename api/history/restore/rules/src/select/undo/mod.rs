//! Undo inverts selected changes and keeps all others. It computes what the changed objects would be without them, and gives that to
//! the restore's planner as the past, so the same rules and rights apply.
//!
//! `select` finds the changes, `part` the rest of their operations, `cascade` what their deletions took along, `effects` what else they
//! did, and `invert` the resulting objects. `conflicts` decides where a later change is in the way.

mod cascade;
mod conflicts;
mod earlier_runs;
mod effects;
mod helm;
mod invert;
mod part;
mod select;

use crate::answers::Answers;
use crate::caller::Caller;
use crate::definitions::RestoreCatalog;
use crate::dependents::RECORDS;
use crate::notes::Note;
use crate::reason::{Reason, Warning};
use crate::select::cleanup::{self, Cleanup};
use crate::select::synced::Synced;
use cascade::Cascade;
use eventstore::LEASES;
use eventstore::{Folded, Intent, Key, Object};
pub(super) use invert::Inverse;
use kinds::catalog::Catalog;
use past::Moment;
use past::Read;
use past::namespace_of;
use past::{Reader, Version};
use protocol::RestoreRequest;
pub use select::Selector;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::error::StatusError;

/// The size of the selected changes' versions, which stay in memory. It bounds an administrator, whose requests have no other limit.
const MAX_BYTES: usize = 512 << 20;

#[derive(Clone)]
pub struct Undo {
    pub intent: Intent,
    /// The selected events.
    pub events: BTreeSet<u64>,
    /// The revision before the first of them.
    pub since: u64,
    pub(crate) cleanup: Cleanup,
    /// The objects in `changes` that are there only because of a clean-up or another effect.
    followers: BTreeSet<Key>,
    /// Whether a selected deletion stands for all deletions of its sync. A search means only what it has found.
    takes_whole_syncs: bool,
    /// Empty for all.
    only_fields: Vec<String>,
    /// Whether it is an operation of Helm that has one before it.
    pub(crate) has_earlier_operation: bool,
    pub(crate) rest: part::Rest,
    warnings: Vec<Note>,
    /// The newest revision that could be selected.
    at: u64,
    /// The selected changes, and those of earlier runs of the same undo.
    changes: BTreeMap<Key, Vec<Folded>>,
    cascades: Vec<Cascade>,
    /// What the last plan was to make of each object. None: delete it.
    targets: BTreeMap<Key, Option<Arc<Object>>>,
}

impl Undo {
    /// Selects changes up to the revision `at`.
    pub fn new(
        reader: &Reader,
        catalogs: &mut RestoreCatalog,
        caller: &dyn Caller,
        request: &RestoreRequest,
        selector: &Selector,
        at: u64,
    ) -> Read<Self> {
        let mut versions = selector.versions(reader, caller, at)?;
        let mut outside = BTreeSet::new();
        let mut is_inside = |key: &Key| {
            if key.hidden() || RECORDS.contains(&&*key.resource) || !caller.sees(key) {
                return false;
            }
            let namespace = namespace_of(key);
            // A release is named by its namespace, and may have objects anywhere.
            let limit = request
                .namespace
                .as_deref()
                .filter(|_| !matches!(selector, Selector::Release { .. }));
            let is_inside =
                limit.is_none_or(|limit| namespace == limit) && caller.may_restore_in(namespace);
            outside.extend((!is_inside).then(|| key.clone()));
            is_inside
        };
        // An undo that is being resumed does not select its own events.
        versions.retain(|version| {
            Some(version.event.id.uuid) != request.id && is_inside(&version.record.key)
        });
        let first = &tidy(reader, &mut versions, selector, request)?;
        let events = BTreeSet::from_iter(versions.iter().map(|version| version.event.last));
        let rest = selector.rest(reader, caller, &versions)?;
        let mut undo = Self {
            intent: selector.intent(first.event.last),
            warnings: rest.warnings.clone(),
            rest,
            events,
            since: first.event.first - 1,
            cleanup: Cleanup::default(),
            followers: BTreeSet::new(),
            takes_whole_syncs: matches!(selector, Selector::Revisions(_)),
            only_fields: request
                .undo
                .iter()
                .flat_map(|it| it.only_fields.clone())
                .collect(),
            has_earlier_operation: matches!(selector, Selector::Release { .. })
                && helm::has_earlier_operation(&versions),
            at,
            changes: BTreeMap::new(),
            cascades: Vec::new(),
            targets: BTreeMap::new(),
        };

        let answers = Answers::of(request)?;
        let mut superseded = helm::superseded_records(&reader.view(), &versions);
        superseded.retain(|key| !answers.reverts(key));
        versions.retain(|it| !superseded.contains(&it.record.key));
        let notes = superseded.iter();
        undo.warnings
            .extend(notes.map(|key| Note::new(key, Reason::EarlierHelmRecord)));

        undo.follow(reader, catalogs, caller, &answers, versions, &mut is_inside)?;
        for (key, changes) in &mut undo.changes {
            let after = changes
                .iter()
                .map(|change| change.revision)
                .max()
                .unwrap_or(at);
            changes.extend(earlier_runs::of(reader, key, after + 1..=at, &undo.intent)?);
        }
        undo.warnings.extend(
            outside
                .iter()
                .map(|key| Note::new(key, Reason::Warning(Warning::OutsideNamespace))),
        );
        Ok(undo)
    }

    /// Adds the changes, their effects and cascades, and what the holders of finalizers deleted because of them.
    fn follow(
        &mut self,
        reader: &Reader,
        catalogs: &mut RestoreCatalog,
        caller: &dyn Caller,
        answers: &Answers,
        mut versions: Vec<Version>,
        is_inside: &mut impl FnMut(&Key) -> bool,
    ) -> Read<()> {
        let mut known = BTreeSet::new();
        let mut returning = Vec::new();
        let catalog = catalogs.build(&Moment::at(reader, self.since), &reader.view(), None)?;
        for depth in 0..=cleanup::MAX_DEPTH {
            versions.retain(|it| known.insert(it.record.revision));
            if versions.is_empty() {
                break;
            }
            versions.sort_by_key(|it| it.record.revision);
            let loaded = load(reader, &versions)?;
            let mut effects = match depth {
                0 => self.effects(reader, &catalog, &versions)?,
                _ => Vec::new(),
            };
            effects.retain(|it| is_inside(&it.record.key));
            let mut pruned = Vec::new();
            for mut cascade in cascade::find(reader, catalogs, &loaded)? {
                cascade.retain(is_inside);
                returning.extend(cascade.dependents().cloned());
                self.cascades.push(cascade);
            }
            for (_, change) in loaded {
                if depth > 0 && !self.changes.contains_key(&change.key) {
                    self.followers.insert(change.key.clone());
                }
                pruned.extend(effects::pruned(reader, &change)?);
                let earlier = self.changes.entry(change.key.clone()).or_default();
                let is_deletion = change.after.as_ref().is_none_or(|it| it.is_terminating());
                returning.extend(
                    change
                        .before
                        .clone()
                        .filter(|_| is_deletion && earlier.iter().all(|it| it.before.is_some())),
                );
                earlier.push(change);
            }
            for change in pruned.into_iter().filter(|it| is_inside(&it.key)) {
                if !self.changes.contains_key(&change.key) {
                    self.followers.insert(change.key.clone());
                }
                self.changes
                    .entry(change.key.clone())
                    .or_default()
                    .push(change);
            }
            self.cleanup = Cleanup::find(reader, &catalog, caller, &returning, answers)?;
            self.cleanup.others.retain(|it| {
                !known.contains(&it.version.record.revision) && is_inside(&it.object.key)
            });
            versions = self
                .cleanup
                .included
                .iter()
                .filter(|it| is_inside(&it.object.key))
                .map(|it| it.version.clone())
                .chain(effects)
                .collect();
        }
        // No returning object waits for one whose creation is undone too.
        let Cleanup { included, others } = &mut self.cleanup;
        for deletions in [included, others] {
            deletions.retain(|it| !creates(&self.changes, &it.object));
        }
        Ok(())
    }

    /// What built-in controllers, Argo CD or Flux did because of the selected changes.
    fn effects(
        &self,
        reader: &Reader,
        catalog: &Catalog,
        selected: &[Version],
    ) -> Read<Vec<Version>> {
        let mut effects = effects::deletions(reader, catalog, selected, self.at)?;
        if !self.only_fields.is_empty() {
            return Ok(effects);
        }

        let synced = Synced::new(reader, catalog);
        let mut writes = BTreeMap::new();
        for version in selected {
            let found = if version.is_alive() {
                synced.after_edit(version)?
            } else if self.takes_whole_syncs && !writes.contains_key(&version.record.revision) {
                synced.with_deletion(version)?
            } else {
                continue;
            };
            writes.extend(found.into_iter().map(|it| (it.record.revision, it)));
        }

        effects.extend(
            writes
                .into_values()
                .filter(|it| it.record.revision <= self.at),
        );
        Ok(effects)
    }

    /// The objects whose changes it takes back.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &Key> {
        self.changes.keys()
    }
}

/// Whether one of the changes is the object's creation.
fn creates(changes: &BTreeMap<Key, Vec<Folded>>, object: &Object) -> bool {
    let mut changes = changes.get(&object.key).into_iter().flatten();
    changes.any(|it| {
        it.before.is_none()
            && it
                .after
                .as_ref()
                .is_some_and(|new| new.uid() == object.uid())
    })
}

/// Sorts the selected changes, drops those that cannot be undone, and returns the first.
fn tidy(
    reader: &Reader,
    versions: &mut Vec<Version>,
    selector: &Selector,
    request: &RestoreRequest,
) -> Read<Version> {
    if let Some(found) = versions
        .iter()
        .filter(|it| it.is_baseline())
        .map(|it| it.event.last)
        .max()
    {
        return Err(StatusError::bad_request(format!(
            "cannot undo {selector}: revision {found} has objects that an import or a mirror found, which existed before the recording began"
        )));
    }
    // Leases may have a shorter retention. If they are all that was selected, reading them fails with 410.
    let retention = &reader.view().retention;
    let is_retained =
        |it: &Version| it.record.revision >= retention.horizon_of(&it.record.key.resource);
    if versions.iter().any(is_retained) {
        versions.retain(|it| is_retained(it) || it.record.key.resource != LEASES);
    }
    versions.sort_by_key(|version| version.record.revision);
    let Some(first) = versions.first() else {
        let place = request
            .namespace
            .as_ref()
            .map_or(String::new(), |name| format!(" in the namespace {name}"));
        let why = format!(
            "cannot undo {selector}: found no change of desired state{place} that you may see"
        );
        return Err(StatusError::new(
            404,
            "NotFound",
            why,
            serde_json::Value::Null,
        ));
    };
    Ok(first.clone())
}

/// The objects of each change, with the revision before its event.
fn load(reader: &Reader, versions: &[Version]) -> Result<Vec<(u64, Folded)>, StatusError> {
    let (mut loaded, mut newest, mut bytes) = (Vec::new(), BTreeMap::new(), 0);
    for version in versions {
        let mut change = reader.change(&version.record)?;
        // Consecutive changes share the version between them.
        if let Some(Some(previous)) = newest.insert(change.key.clone(), change.after.clone())
            && previous.revision() == version.record.before
        {
            change.before = Some(previous);
        }
        bytes += change
            .after
            .as_ref()
            .or(change.before.as_ref())
            .map_or(0, |it| it.bytes.len());
        if bytes > MAX_BYTES {
            return Err(past::too_much_history());
        }
        // To undo a cancellation is to delete again.
        if version.is_alive() {
            change.before.take_if(|before| before.is_terminating());
        }
        // The later steps of a deletion add nothing to its start.
        if change
            .before
            .as_ref()
            .is_none_or(|before| !before.is_terminating())
        {
            loaded.push((version.event.first - 1, change));
        }
    }
    Ok(loaded)
}
