//! Records Events about objects in the world.
//!
//! An Event is part of the proposal that it describes. It has no expectation, so it can never make that proposal fail.

use crate::runtime::change::Write;
use crate::world::{CachedObject, TypedView, World, resource};
use eventstore::{Digest, Key, Time};
use types::events::{self, EventSpec, InvolvedObject};
use types::write::Operation;

/// A decision with more actions than this records one Event for all of them.
pub const MAX_SINGLE_EVENTS: usize = 10;

/// The write that creates the Event or counts it up. `None` if its namespace is being deleted.
pub fn record_event(
    world: &World,
    about: &CachedObject,
    event: &EventSpec,
    now: Time,
) -> Option<Write> {
    let (subject, uid) = (&about.object.key, about.object.uid());
    let involved = InvolvedObject {
        api_version: &about.meta.api_version,
        kind: &about.meta.kind,
        namespace: &subject.namespace,
        name: &subject.name,
        uid: &uid.to_string(),
        resource_version: Some(about.object.revision()),
        field_path: "",
    };
    let namespace = involved.event_namespace();
    if !world.namespace_is_active(namespace) {
        return None;
    }
    let digest = Digest::of(&[
        uid.as_bytes(),
        event.reason.as_bytes(),
        event.message.as_bytes(),
    ]);
    let name = events::event_name(&subject.name, digest.0);
    let key = Key::new(resource::EVENTS, namespace, name.as_str());
    let now = now.to_string();
    let before = world
        .get(&key)
        .filter(|cached| !matches!(cached.view, TypedView::Unreadable(_)));
    let object = match before {
        Some(before) => events::repeated(before.object.to_value(), &now),
        None => event.build(&name, &involved, None, &now),
    };
    Some((key, Operation::Record(object)))
}

/// Like `record_event`, but `None` while the same Event exists. For a lasting state, which every decision would report again.
pub fn record_event_once(
    world: &World,
    about: &CachedObject,
    event: &EventSpec,
    now: Time,
) -> Option<Write> {
    record_event(world, about, event, now).filter(|(key, _)| world.get(key).is_none())
}
