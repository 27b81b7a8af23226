//! Bodies as deltas in a segment. A delta's base is the version that its change replaced, which a load always has: it folds the events
//! in order, from a base that holds whole objects.
//!
//! A delta has the shape of a body. Its head is a NUL, with which no JSON begins, and the length of the real head. Its tail is the
//! compressed head and tail.

use super::LoadError;
use crate::history::delta;
use bytes::Bytes;
use eventstore::{Bodies, Body, ChangeRecord, Envelope, Object, ReplayError, View};

const MARK: u8 = 0;

/// Whether a change's body may be a delta. Within one event, the replaced version is not in the state before the event.
pub(super) fn may_be_delta(event: &Envelope, record: &ChangeRecord) -> bool {
    (1..event.first).contains(&record.before) && delta::is_allowed_in_archive(&record.key)
}

/// The delta, unless the body itself is about as small.
pub(super) fn encode(body: Body, replaced: &Object) -> Body {
    match delta::compress(&[&body.head[..], &body.tail].concat(), &replaced.bytes) {
        Some(delta) if delta.len() < body.len() / 2 => Body {
            head: [&[MARK][..], &(body.head.len() as u32).to_be_bytes()]
                .concat()
                .into(),
            tail: delta.into(),
        },
        Some(_) | None => body,
    }
}

/// Replaces the deltas among an event's bodies. `view` is the state before the event.
pub(super) fn decode(
    event: &Envelope,
    bodies: &mut Bodies,
    view: &View,
    excluded: impl Fn(&str) -> bool,
) -> Result<(), LoadError> {
    let written = event
        .happened
        .changes()
        .iter()
        .filter(|record| record.hash.is_some());
    for (record, body) in written.zip(bodies) {
        let Some((_, body)) = body else { continue };
        let [MARK, head_len @ ..] = &body.head[..] else {
            continue;
        };
        if excluded(&record.key.resource) {
            continue;
        }
        let (key, revision) = (record.key.clone(), record.revision);
        let replaced = view
            .get(&record.key)
            .filter(|it| it.revision() == record.before);
        let Some(replaced) = replaced else {
            return Err(LoadError::NoBase { key, revision });
        };
        let content = delta::decompress(&body.tail, &replaced.bytes).ok();
        let head_len = head_len
            .try_into()
            .ok()
            .map(|len| u32::from_be_bytes(len) as usize);
        let Some((content, head_len)) =
            content.zip(head_len).filter(|(all, len)| *len <= all.len())
        else {
            return Err(ReplayError::Hash { key, revision }.into());
        };
        let mut tail = Bytes::from(content);
        let head = tail.split_to(head_len);
        *body = Body { head, tail };
    }
    Ok(())
}
