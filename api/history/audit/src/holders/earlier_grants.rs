//! Finds the events that gave the holdings which exist at a period's start. Each binding and each role is read once.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use apiserver::request::RequestContext;
use apiserver::response::past_error;
use eventstore::{Envelope, Key};
use eventstore_disk::{ReadError, Store};
use protocol::{Holding, LogEvent};
use serde_json::Value;
use types::error::StatusError;

use super::timeline::Subject;
use super::wanted::Wanted;
use crate::viewer::Viewer;
use crate::{event_json, last_change};

#[derive(Clone)]
struct Grant {
    revision: u64,
    /// None if the object was only found.
    event: Option<LogEvent>,
}

impl Grant {
    fn new(viewer: &Viewer, event: &Envelope) -> Self {
        let is_known = !last_change::is_baseline(event);
        Self {
            revision: event.last,
            event: is_known.then(|| event_json::of_envelope(viewer, event)),
        }
    }
}

/// Each holding gets the later of the change that added its subject, and the one that gave its role the right.
pub(super) fn add(
    call: &RequestContext,
    viewer: &Viewer,
    wanted: &Wanted,
    revision: u64,
    holdings: &mut [Holding],
) -> Result<(), StatusError> {
    let store = call.replica().store();
    let mut roles = BTreeMap::<Key, Option<Grant>>::new();
    for same in holdings.chunk_by_mut(|one, next| one.binding == next.binding) {
        let (Some(binding), Some(role)) = (&same[0].binding, &same[0].role) else {
            continue;
        };
        let (binding, role) = (Key::from(binding), Key::from(role));

        let given = match roles.entry(role) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let role = new.key();
                let is_meant = |before: &Value, _: &Value| !wanted.is_given_by(&role.name, before);
                let found = last_change::find(store, viewer, role, revision, &is_meant);
                let found = found.map_err(past_error)?;
                new.insert(found.map(|event| Grant::new(viewer, &event)))
            }
        };

        let subjects = same.iter().map(Subject::of).collect();
        let added = additions(store, viewer, &binding, revision, subjects).map_err(past_error)?;
        for holding in same {
            let grants = added.get(&Subject::of(holding)).into_iter().chain(&*given);
            let latest = grants.max_by_key(|grant| grant.revision);
            holding.granted = latest.and_then(|grant| grant.event.clone());
        }
    }
    Ok(())
}

/// The last change up to `revision` that added each of these subjects to the binding, as far as history has it.
fn additions(
    store: &Store,
    viewer: &Viewer,
    binding: &Key,
    revision: u64,
    mut open: BTreeSet<Subject>,
) -> Result<BTreeMap<Subject, Grant>, ReadError> {
    let mut added = BTreeMap::new();
    let mut visit = |event: &Envelope, before: &Value, after: &Value| {
        let mut earlier = BTreeSet::new();
        if before["roleRef"] == after["roleRef"] {
            earlier = Subject::all(before, &binding.namespace);
        }

        let grant = Grant::new(viewer, event);
        let new = open.extract_if(.., |subject| !earlier.contains(subject));
        added.extend(new.map(|subject| (subject, grant.clone())));
        open.is_empty()
    };
    last_change::walk(store, viewer, binding, revision, &mut visit)?;
    Ok(added)
}
