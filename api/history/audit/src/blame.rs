//! `GET /reckon/v1/blame`: for each field of an object, the event that gave it its value.
//!
//! It walks the object's versions from the newest back, until every field is explained or the object's creation is reached.

mod leaves;

use super::compare::moment_or_now;
use super::event_json::Restores;
use super::managed::{PageLinks, managed_by};
use super::query::named;
use super::viewer::Viewer;
use apiserver::request::RequestContext;
use apiserver::response::{Reply, past_error};
use eventstore::{Envelope, Key, Object};
use kinds::kind::Kind;
use kinds::mask;
use leaves::leaves;
use protocol::{Blame, BlamedEvent, BlamedField};
use seams::blocking;
use serde_json::Value;
use std::collections::BTreeMap;
use types::error::StatusError;

/// Versions read at once.
const BATCH: usize = 50;
/// The search stops after this many versions, or this many bytes of them.
const VERSIONS_MAX: usize = 10_000;
const BYTES_MAX: usize = 128 << 20;

/// `?resource=&namespace=&name=[&at=&showSecrets=]`
pub async fn serve(call: &RequestContext, viewer: &Viewer) -> Result<Reply, StatusError> {
    let (kind, key) = named(call)?;
    viewer.require(&key).await?;
    let moment = moment_or_now(call, call.query.text("at")).await?;
    viewer.require_moment(&key, moment.revision())?;
    let object = moment.get(&key)?.ok_or_else(|| {
        let mut error = StatusError::not_found(&kind.group, &kind.plural, &key.name);
        error.message += &format!(
            " at revision {}; for a deleted object, name a moment when it existed",
            moment.revision()
        );
        error
    })?;
    // A custom resource's schema, which names the items of its lists, may have been another.
    let then = kind
        .definition
        .is_some()
        .then(|| call.api.catalogs().at(moment.revision()));
    let kind = then
        .as_ref()
        .and_then(|then| then.by_resource(&key.resource))
        .unwrap_or(kind);
    let (mut fields, events) = blocking(|| search(call, viewer, kind, &object))?;
    if !call.query.flag("showSecrets") {
        for field in &mut fields {
            mask::at_path(kind, &field.path, &mut field.value);
        }
    }
    let restores = Restores::among(call.replica().store(), events.values());
    let restores = restores.map_err(|error| past_error(error.into()))?;
    let events = blocking(|| with_managers(call, viewer, &restores, &key, &events))?;
    let complete = fields.iter().all(|field| field.revision.is_some());
    let answer = Blame {
        key: (&key).into(),
        revision: moment.revision(),
        complete,
        fields,
        events,
    };
    Ok(Reply::json(200, &answer))
}

fn with_managers(
    call: &RequestContext,
    viewer: &Viewer,
    restores: &Restores,
    key: &Key,
    events: &BTreeMap<u64, Envelope>,
) -> Result<Vec<BlamedEvent>, StatusError> {
    let mut links = PageLinks::new(call.replica().store(), viewer);
    let mut shown = Vec::new();
    for event in events.values() {
        let link = match event.happened.changes().iter().find(|it| it.key == *key) {
            Some(record) => links.find(event, record, None, &mut 0)?,
            None => None,
        };
        shown.push(BlamedEvent {
            event: restores.item(viewer, event),
            managed: link.map(|link| managed_by(&link, viewer)),
        });
    }
    Ok(shown)
}

/// The object's fields, and the events that they refer to, by revision.
fn search(
    call: &RequestContext,
    viewer: &Viewer,
    kind: &Kind,
    object: &Object,
) -> Result<(Vec<BlamedField>, BTreeMap<u64, Envelope>), StatusError> {
    let fields = leaves(kind.schema(), viewer.open(object))?.into_iter();
    let mut fields: Vec<BlamedField> = fields
        .map(|(path, value)| BlamedField {
            path,
            value,
            revision: None,
        })
        .collect();
    let has_masks = viewer.masks(&object.key) || viewer.removed_values(&object.key).is_some();
    let mut events = BTreeMap::new();
    let (mut older_than, mut bytes) = (object.revision() + 1, 0);
    for _ in 0..VERSIONS_MAX / BATCH {
        let versions = call
            .replica()
            .store()
            .history(&object.key, Some(older_than), BATCH);
        let versions = versions.map_err(past_error)?;
        for version in &versions {
            let previous: BTreeMap<String, Value> = match &version.before {
                Some(before) if before.uid() == object.uid() => {
                    bytes += before.bytes.len();
                    // A masked value differs from the field's mask only if this change touched it.
                    let after = version.after.as_deref().filter(|_| has_masks);
                    let (before, _) = viewer.open_change(Some(before), after);
                    BTreeMap::from_iter(leaves(kind.schema(), before)?)
                }
                _ => BTreeMap::new(),
            };
            let event = &version.event.envelope;
            for field in fields.iter_mut().filter(|field| field.revision.is_none()) {
                if previous.get(&field.path) != Some(&field.value) {
                    field.revision = Some(event.last);
                    events.entry(event.last).or_insert_with(|| event.clone());
                }
            }
            if bytes >= BYTES_MAX || fields.iter().all(|field| field.revision.is_some()) {
                return Ok((fields, events));
            }
            older_than = version.revision;
        }
        // The older versions were pruned.
        if versions.len() < BATCH {
            break;
        }
    }
    Ok((fields, events))
}
