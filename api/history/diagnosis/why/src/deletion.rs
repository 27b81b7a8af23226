//! The chain from an object's deletion back to the request or the failure that led to it.
//!
//! An event's cause is only the change that woke a controller, which may be an unrelated one. So where the intent tells what the controller
//! acted on, such as an owner's deletion or a node's taint, that is the previous link.

use super::{LINKS_MAX, eviction, link, links, mask_secret};
use apiserver::request::RequestContext;
use audit::changes::deleter::Deleters;
use audit::event_json::Restores;
use audit::viewer::Viewer;
use eventstore::{Event, EventKind, Key};
use eventstore_disk::{ReadError, Store};
use protocol::Chain;

/// The causes of the last deletion that started up to revision `to`. None if it has been pruned.
pub(super) fn of(
    call: &RequestContext,
    viewer: &Viewer,
    key: &Key,
    to: u64,
) -> Result<Option<Chain>, ReadError> {
    let store = call.replica().store();
    let mut deleters = Deleters::new(store, &call.catalog);
    let start = deleters.last_deletion(key, to, &mut 0)?;
    let Some(start) = start.filter(|start| viewer.sees_change(&start.record)) else {
        return Ok(None);
    };
    let (mut chain, mut next) = (Vec::new(), Some(start.record.revision));
    while let Some(revision) = next.filter(|_| chain.len() < LINKS_MAX) {
        let event = match store.event_at(revision) {
            Ok(Some(event)) => event,
            Ok(None) | Err(ReadError::Compacted { .. }) => break,
            Err(error) => return Err(error),
        };
        if !viewer.sees_event(&event.envelope) {
            return Ok(Some(links(chain, false, true)));
        }
        let mut item = link(viewer, &Restores::default(), &event, revision, None);
        if !call.query.flag("showSecrets") {
            mask_secret(call, &mut item);
        }
        chain.push(item);
        next = match previous(store, &mut deleters, &event, revision) {
            Err(ReadError::Compacted { .. }) => break,
            previous => previous?.filter(|cause| (1..event.envelope.first).contains(cause)),
        };
    }
    Ok(Some(links(chain, next.is_none(), false)))
}

/// The revision that led to the event's change at `revision`.
fn previous(
    store: &Store,
    deleters: &mut Deleters,
    event: &Event,
    revision: u64,
) -> Result<Option<u64>, ReadError> {
    let envelope = &event.envelope;
    // A lost session names its opening as its cause, which explains nothing.
    if envelope.actor.is_user() || matches!(envelope.happened, EventKind::SessionLost { .. }) {
        return Ok(None);
    }
    let mut records = envelope.happened.changes().iter();
    if let Some(record) = records.find(|record| record.revision == revision)
        && let Some(deletion) = deleters.previous(&envelope.intent, record, &mut 0)?
    {
        return Ok(Some(deletion.record.revision));
    }
    let eviction = eviction::previous(store, event, revision)?;
    Ok(eviction.or(Some(envelope.cause.revision)))
}
