//! Renders one change of a search as JSON, with the values of Secrets masked.

use super::deleter::Deletion;
use super::verb::Verb;
use crate::audit::event_json::{self, Restores};
use crate::audit::viewer::Viewer;
use eventstore::{ChangeRecord, Envelope};
use kinds::kind::Kind;
use kinds::mask;
use serde_json::{Value, json};

pub(super) struct Item<'a> {
    pub event: &'a Envelope,
    pub record: &'a ChangeRecord,
    pub verb: Verb,
    /// None if the resource has left the catalog.
    pub kind: Option<&'a Kind>,
    pub diff: Vec<Value>,
    pub object: Option<Value>,
    pub deleted_by: Option<Deletion>,
}

impl Item<'_> {
    pub fn into_json(mut self, viewer: &Viewer, show_secrets: bool) -> Value {
        if let Some(kind) = self.kind.filter(|_| !show_secrets) {
            mask::diff(kind, &mut self.diff);
            if let Some(object) = &mut self.object {
                mask::object(kind, object);
            }
        }
        let mut item = of_event(viewer, self.event, self.verb, self.record.revision);
        item["key"] = event_json::key(&self.record.key);
        item["apiVersion"] = json!(self.kind.map(Kind::api_version));
        item["kind"] = json!(self.kind.map(|kind| &kind.kind));
        item["uid"] = json!(self.record.uid);
        item["change"] = json!(change(self.record));
        item["diff"] = Value::Array(self.diff);
        if let Some(deletion) = self.deleted_by.filter(|it| viewer.sees(&it.record.key)) {
            item["deletedBy"] = json!({
                "revision": deletion.revision,
                "time": deletion.time.milli(),
                "actor": event_json::actor(&deletion.actor),
                "key": event_json::key(&deletion.record.key),
            });
        }
        if let Some(object) = self.object {
            item["object"] = object;
        }
        item
    }
}

/// An event that changed no API object. Of a hidden object, such as a join token, only the name is given.
pub(super) fn without_object(viewer: &Viewer, event: &Envelope, verb: Verb) -> Value {
    let mut item = of_event(viewer, event, verb, event.last);
    if let Some(record) = event.happened.changes().first() {
        let name = record.key.to_string();
        let name = name.trim_start_matches('~');
        item["happened"] = json!(format!("{name} {}", change(record)));
    }
    item
}

fn of_event(viewer: &Viewer, event: &Envelope, verb: Verb, change_revision: u64) -> Value {
    // Finding the event that continues a restore would take a search of all outcomes.
    let mut item = Restores::default().item(viewer, event);
    item.shift_remove("restore");
    item.insert("changeRevision".into(), json!(change_revision));
    item.insert("verb".into(), json!(verb.name()));
    Value::Object(item)
}

fn change(record: &ChangeRecord) -> &'static str {
    match (record.before, record.hash) {
        (0, _) => "created",
        (_, None) => "deleted",
        (_, Some(_)) => "updated",
    }
}
