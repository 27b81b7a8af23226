//! Holds a namespace, or an owner that orphans or awaits its dependents, until extension API servers have been swept for it.
//!
//! Their objects are not in the world. A task of the leader sweeps them, and then annotates the waiting object.

use crate::world::{CachedObject, Delta, World};
use eventstore::Key;
use types::json::text;

pub(super) const API_SERVICES: &str = "apiregistration.k8s.io/apiservices";
/// On the namespace `kube-system`, with the value `true`.
pub const ENABLED: &str = "reckon.dev/collect-aggregated-objects";
/// Its value is the object's own uid.
pub const SWEPT: &str = "reckon.dev/aggregated-objects-swept";

pub fn settings_key() -> Key {
    Key::namespace_object("kube-system")
}

pub fn is_enabled(settings: &CachedObject) -> bool {
    settings.meta.annotation(ENABLED) == Some("true")
}

pub fn is_swept(cached: &CachedObject) -> bool {
    cached
        .meta
        .annotation(SWEPT)
        .is_some_and(|uid| uid == cached.object.uid().to_string())
}

/// For an APIService with a Service, by its group and the reason of its condition `Available`. The metrics APIs store nothing, and an
/// extension whose Service is gone has been uninstalled.
pub fn may_store(group: &str, reason: &str) -> bool {
    !(group == "metrics.k8s.io"
        || group.ends_with(".metrics.k8s.io")
        || matches!(reason, "ServiceNotFound" | "BuiltIn"))
}

/// The APIServices that the object waits for, as text.
pub(super) fn awaited(world: &World, cached: &CachedObject) -> Option<String> {
    if is_swept(cached) || !is_enabled(world.get(&settings_key())?) {
        return None;
    }
    let names = Vec::from_iter(
        world
            .list(API_SERVICES, None)
            .filter_map(|service| describe(service)),
    );
    (!names.is_empty()).then(|| names.join(", "))
}

/// None unless it may store objects.
fn describe(cached: &CachedObject) -> Option<String> {
    let service = cached.object.to_value();
    let reason = types::conditions::find(&service["status"], "Available")
        .map_or("Unchecked", |it| text(&it["reason"]));
    let stores = service["spec"]["service"].is_object()
        && may_store(text(&service["spec"]["group"]), reason);
    stores.then(|| match reason {
        "Passed" => cached.object.key.name.to_string(),
        _ => format!("{} (unavailable: {reason})", cached.object.key.name),
    })
}

/// The terminating objects, if this change of an APIService or a namespace alters what they wait for.
pub(super) fn affected(delta: &Delta, world: &World) -> Vec<Key> {
    let [before, after] = [&delta.before, &delta.after].map(|version| {
        let version = version.as_ref()?;
        if delta.key.resource == API_SERVICES {
            describe(version)
        } else {
            (delta.key == settings_key() && is_enabled(version)).then(String::new)
        }
    });
    if before == after {
        return Vec::new();
    }
    world
        .objects()
        .filter(|it| it.object.is_terminating())
        .map(|it| it.object.key.clone())
        .collect()
}
