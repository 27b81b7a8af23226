//! Renders one change of a search, with the values of Secrets masked.

use super::deleter::Deletion;
use crate::event_json::{self, Restores};
use crate::viewer::Viewer;
use eventstore::{ChangeRecord, Envelope, Intent};
use eventstore_disk::Verb;
use kinds::kind::Kind;
use kinds::mask;
use protocol::{Change, ChangeType, FieldChange};
use serde_json::Value;

pub(super) struct Item<'a> {
    pub event: &'a Envelope,
    pub record: &'a ChangeRecord,
    pub verb: Verb,
    /// None if the resource has left the catalog.
    pub kind: Option<&'a Kind>,
    pub diff: Vec<FieldChange>,
    pub object: Option<Value>,
    pub deleted_by: Option<Deletion>,
}

impl Item<'_> {
    pub fn into_change(mut self, viewer: &Viewer, show_secrets: bool) -> Change {
        if let Some(kind) = self.kind.filter(|_| !show_secrets) {
            mask::diff(kind, &mut self.diff);
            if let Some(object) = &mut self.object {
                mask::object(kind, object);
            }
        }
        let deleted_by = self.deleted_by.filter(|it| viewer.sees_change(&it.record));
        Change {
            key: Some((&self.record.key).into()),
            api_version: Some(self.kind.map(|kind| kind.api_version().to_owned())),
            kind: Some(self.kind.map(|kind| kind.kind.clone())),
            uid: Some(self.record.uid.to_string()),
            change: Some(change(self.record)),
            baseline: self.event.intent == Intent::Listed { is_first: true },
            diff: Some(self.diff),
            deleted_by: deleted_by.map(|deletion| protocol::Deletion {
                revision: deletion.revision,
                time: deletion.time.milli(),
                actor: protocol::Actor {
                    credential: deletion.credential.as_ref().map(ToString::to_string),
                    ..event_json::actor(&viewer.author(deletion.revision, &deletion.actor))
                },
                key: (&deletion.record.key).into(),
            }),
            object: self.object,
            ..of_event(viewer, self.event, self.verb, self.record.revision)
        }
    }
}

/// An event that changed no API object. Of a hidden object, such as a join token, only the name is given.
pub(super) fn without_object(viewer: &Viewer, event: &Envelope, verb: Verb) -> Change {
    let mut item = of_event(viewer, event, verb, event.last);
    if let Some(text) = event.server_event() {
        item.event.intent = "ServerEvent".to_owned();
        item.event.intent_text = "Server event".to_owned();
        item.event.happened = text.to_owned();
    } else if let Some(record) = event.happened.changes().first() {
        let name = record.key.to_string();
        let name = name.trim_start_matches('~');
        item.event.happened = format!("{name} {}", change(record));
    }
    item
}

pub(super) fn of_event(
    viewer: &Viewer,
    event: &Envelope,
    verb: Verb,
    change_revision: u64,
) -> Change {
    // Finding the event that continues a restore would take a search of all outcomes.
    let mut event = Restores::default().item(viewer, event);
    event.restore = None;
    Change {
        event,
        change_revision,
        verb: Some(verb.name().to_owned()),
        ..Change::default()
    }
}

fn change(record: &ChangeRecord) -> ChangeType {
    match (record.before, record.hash) {
        (0, _) => ChangeType::Created,
        (_, None) => ChangeType::Deleted,
        (_, Some(_)) => ChangeType::Updated,
    }
}
