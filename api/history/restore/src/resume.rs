//! Resumes an interrupted restore on any server, by reading from the log what was already done under its id.

use apiserver::request::RequestContext;
use apiserver::response::{past_error, propose_error};
use audit::viewer::Viewer;
use eventstore::{Cause, Event, Intent, Key, Object, Outcome};
use eventstore_disk::Store;
use replica::Request;
use restore_rules::step::{Action, Restored};
use restore_rules::verdict::report::Report;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::error::StatusError;
use types::quota::QUOTAS;
use uuid::Uuid;

/// The server that was asked before may not have heard yet that nobody waits for it, and others may be asked to go on at the same time. So
/// that no try of one is taken for another's, each has numbers of its own: it begins at one of so many places behind the last that is known.
const PLACES: u64 = 1_000;
const TRIES_APART: u32 = 10_000;

/// What a restore has done so far.
#[derive(Default)]
pub(super) struct Progress {
    pub restored: Restored,
    pub revisions: Vec<u64>,
    last_try: Option<u32>,
}

/// What was done, and the request with which it goes on.
pub(super) async fn begin(
    call: &RequestContext,
    viewer: &Viewer,
    id: Uuid,
    (at, intent): (u64, &Intent),
    report: &mut Report,
) -> Result<(Progress, Request), StatusError> {
    // An event of it may be on its way into the log yet.
    let decided = call.replica().barrier(call.deadline).await;
    decided.map_err(propose_error)?;
    let done = done(
        call.replica().store(),
        viewer,
        id,
        (at, intent),
        &[],
        report,
    )?;
    let own = call.request();
    let last = done.last_try.unwrap_or_default() / TRIES_APART;
    let place = last + 1 + call.replica().ids().below(PLACES) as u32;
    let request = Request {
        audit_id: id,
        attempt: place.saturating_mul(TRIES_APART),
        cause: Cause {
            revision: done.revisions.last().copied().unwrap_or_default(),
            ..own.cause
        },
        ..own
    };
    Ok((done, request))
}

/// What was done as of a revision under an id, but for the events that are known.
pub(super) fn done(
    store: &Store,
    viewer: &Viewer,
    id: Uuid,
    (at, intent): (u64, &Intent),
    known: &[u64],
    report: &mut Report,
) -> Result<Progress, StatusError> {
    let outcomes = store.outcomes_of(&[id].into(), 0);
    let outcomes = outcomes.map_err(|error| past_error(error.into()))?;
    let mut done = Progress {
        last_try: outcomes.keys().next_back().map(|tried| tried.attempt),
        ..Progress::default()
    };
    let accepted = outcomes.into_values().filter_map(|outcome| match outcome {
        Outcome::Accepted { last, .. } => Some(last),
        Outcome::Rejected(_) => None,
    });
    // As it happened, whoever tried it.
    let accepted: BTreeSet<u64> = accepted.filter(|last| !known.contains(last)).collect();
    for last in accepted {
        let event = store.event_at(last).map_err(past_error)?;
        let event = event.filter(|event| event.envelope.intent == *intent);
        let event = event.filter(|it| viewer.is_administrator() || viewer.is(&it.envelope.actor));
        let event = event.ok_or_else(|| {
            StatusError::bad_request(format!("{id} is not the id of a restore to revision {at}"))
        })?;
        done.revisions.push(last);
        for (key, (before, after)) in objects(&event) {
            // Neither a quota's charge nor the link to an owner that came later is a step of its own.
            let spec = |version: Version| version.map(|object| object.to_value()["spec"].take());
            if done.restored.get(key) == Some(&Action::Create)
                || (key.resource == QUOTAS && spec(before) == spec(after))
            {
                continue;
            }
            let action = show(viewer, key, before, after, report);
            done.restored.insert(key.clone(), action);
        }
    }
    Ok(done)
}

type Version<'a> = Option<&'a Arc<Object>>;

/// Each object that an event changed, before and after it.
fn objects(event: &Event) -> BTreeMap<&Key, (Version<'_>, Version<'_>)> {
    let mut objects = BTreeMap::new();
    for folded in event.objects.iter().filter(|folded| !folded.key.hidden()) {
        let (before, after) = (folded.before.as_ref(), folded.after.as_ref());
        let changed = objects.entry(&folded.key).or_insert((before, after));
        changed.1 = after;
    }
    objects
}

fn show(
    viewer: &Viewer,
    key: &Key,
    before: Version,
    after: Version,
    report: &mut Report,
) -> Action {
    let (old, new) = viewer.open_change(before.map(AsRef::as_ref), after.map(AsRef::as_ref));
    let living = after.is_some_and(|object| !object.is_terminating());
    let action = match (before.is_some(), living) {
        (true, true) => Action::Update,
        (true, false) => Action::Delete,
        (false, _) => Action::Create,
    };
    if viewer.sees(key) {
        report.push(key, action, &action.diff(None, &old, &new), &[]);
    }
    action
}
