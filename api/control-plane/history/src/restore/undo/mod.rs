//! Undo inverts selected changes and keeps all others. It computes what the changed objects would be without them, and gives that to
//! the restore's planner as the past, so the same rules and rights apply.
//!
//! `select` and `helm` find the changes, `cascade` what their deletions took along, and `invert` the resulting objects.

mod cascade;
mod helm;
mod invert;
mod scan;
mod select;

use super::dependents::RECORDS;
use super::locks::LEASES;
use super::step::Note;
use super::writers::{Version, Writers};
use crate::audit::viewer::{Viewer, namespace_of};
use apiserver::filters::own_routes::{RESTORES, own};
use apiserver::request::RequestContext;
use apiserver::response::past_error;
use apiserver::secrets::Secrets;
use cascade::Cascade;
use eventstore::{Folded, Intent, Key, Object};
use eventstore_disk::Store;
use protocol::{RestoreRequest, UndoSelection};
use seams::blocking;
use select::Selector;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::error::StatusError;

/// The size of the selected changes' versions, which stay in memory. It bounds an administrator, whose requests have no other limit.
const MAX_BYTES: usize = 512 << 20;

pub(super) struct Undo {
    pub intent: Intent,
    /// The selected events.
    pub events: BTreeSet<u64>,
    /// The revision before the first of them.
    pub since: u64,
    pub skip_conflicts: bool,
    /// The changed objects that are outside the request's namespace or the caller's rights.
    pub outside: Vec<Note>,
    /// The newest revision that could be selected.
    at: u64,
    /// The selected changes, and those of earlier runs of the same undo.
    changes: BTreeMap<Key, Vec<Folded>>,
    cascades: Vec<Cascade>,
    /// What the last plan was to make of each object. None: delete it.
    targets: BTreeMap<Key, Option<Arc<Object>>>,
    viewer: Viewer,
    secrets: Secrets,
}

impl Undo {
    pub async fn new(
        call: &RequestContext,
        viewer: &Viewer,
        request: &RestoreRequest,
        selection: &UndoSelection,
        at: u64,
    ) -> Result<Self, StatusError> {
        let selector = Selector::new(call, selection, request.namespace.as_deref())?;
        loop {
            let undo = blocking(|| Self::select(call, viewer, request, &selector, at));
            if !viewer.confirm().await {
                return undo.map(|undo| Self {
                    skip_conflicts: selection.skip_conflicts,
                    ..undo
                });
            }
        }
    }

    fn select(
        call: &RequestContext,
        viewer: &Viewer,
        request: &RestoreRequest,
        selector: &Selector,
        at: u64,
    ) -> Result<Self, StatusError> {
        let store = call.replica().store();
        let mut versions = selector.versions(&Writers::new(store), viewer, at)?;
        let mut outside = BTreeSet::new();
        let mut is_inside = |key: &Key| {
            if key.hidden() || RECORDS.contains(&&*key.resource) || !viewer.sees(key) {
                return false;
            }
            let namespace = namespace_of(key);
            // A release is named by its namespace, and may have objects anywhere.
            let limit = request
                .namespace
                .as_deref()
                .filter(|_| !matches!(selector, Selector::Release { .. }));
            let is_inside = limit.is_none_or(|limit| namespace == limit)
                && viewer.may(&own("create", RESTORES, namespace));
            outside.extend((!is_inside).then(|| key.clone()));
            is_inside
        };
        // An undo that is being resumed does not select its own events.
        versions.retain(|version| {
            Some(version.event.id.uuid) != request.id
                && viewer.sees_change(&version.record)
                && is_inside(&version.record.key)
        });
        // Leases may have a shorter retention. If they are all that was selected, reading them fails with 410.
        let retention = &store.view().retention;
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
        let loaded = load(store, &versions)?;
        let mut cascades = cascade::find(call, &loaded)?;
        for cascade in &mut cascades {
            cascade.retain(&mut is_inside);
        }
        let mut changes = BTreeMap::<_, Vec<_>>::new();
        for (_, change) in loaded {
            changes.entry(change.key.clone()).or_default().push(change);
        }
        let events = BTreeSet::from_iter(versions.iter().map(|version| version.event.last));
        let intent = selector.intent(first.event.last);
        for (key, changes) in &mut changes {
            let after = changes.last().map_or(at, |change| change.revision);
            changes.extend(scan::earlier_runs(store, key, after + 1..=at, &intent)?);
        }
        let why = "its change is not undone, because it is outside the namespace";
        Ok(Self {
            intent,
            events,
            since: first.event.first - 1,
            skip_conflicts: false,
            outside: outside.iter().map(|key| Note::new(key, why)).collect(),
            at,
            changes,
            cascades,
            targets: BTreeMap::new(),
            viewer: viewer.clone(),
            secrets: call.registry().secrets().clone(),
        })
    }
}

/// The objects of each change, with the revision before its event.
fn load(store: &Store, versions: &[Version]) -> Result<Vec<(u64, Folded)>, StatusError> {
    let (mut loaded, mut newest, mut bytes) = (Vec::new(), BTreeMap::new(), 0);
    for version in versions {
        let mut change = store.change_objects(&version.record).map_err(past_error)?;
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
            return Err(scan::too_much());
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
