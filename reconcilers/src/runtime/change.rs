//! Builders for a draft's writes and expectations. The controller loop passes every write through admission and validation.
//!
//! To change an object, edit its stored JSON and expect the revision that was read. The write path sets generations and applies the rules of
//! deletion. Two writes of one object in a draft become one revision.

use crate::world::{CachedObject, resource};
use eventstore::{Expectation, Expected, Key};
use serde_json::{Value, json};
use types::deletion::{DeleteOptions, FOREGROUND, ORPHAN, Propagation};
use types::write::Operation;

/// One operation on one object.
pub type Write = (Key, Operation);

/// The new object gets its defaults.
pub fn create(key: &Key, object: Value) -> Write {
    (key.clone(), Operation::Create(object))
}

/// Changes everything but the status. Removing the last finalizer of a terminating object removes the object.
pub fn update(cached: &CachedObject, object: Value) -> Write {
    (cached.object.key.clone(), Operation::Update(object))
}

/// Changes the status and the metadata.
pub fn update_status(cached: &CachedObject, object: Value) -> Write {
    (cached.object.key.clone(), Operation::Status(object))
}

/// Changes a Namespace's `spec.finalizers`.
pub fn finalize(namespace: &CachedObject, object: Value) -> Write {
    (namespace.object.key.clone(), Operation::Finalize(object))
}

/// `object` is the pod with its `spec.nodeName` and its condition PodScheduled.
pub fn bind(pod: &CachedObject, object: Value) -> Write {
    (pod.object.key.clone(), Operation::Bind(object))
}

/// Deletes with the object's own grace period. Its dependents are collected in the background, whatever its kind's default is, unless
/// it already has a finalizer of the garbage collector.
pub fn delete(cached: &CachedObject) -> Write {
    let has_policy = cached.meta.has_finalizer(ORPHAN) || cached.meta.has_finalizer(FOREGROUND);
    let options = DeleteOptions {
        propagation: (!has_policy).then_some(Propagation::Background),
        ..DeleteOptions::default()
    };
    delete_with(cached, options)
}

pub fn delete_with(cached: &CachedObject, options: DeleteOptions) -> Write {
    (cached.object.key.clone(), Operation::Delete(options))
}

pub fn expect(key: Key, is: Expected) -> Expectation {
    Expectation { key, is }
}

/// The version that was read is still the last.
pub fn unchanged(cached: &CachedObject) -> Expectation {
    expect(
        cached.object.key.clone(),
        Expected::Revision(cached.object.revision()),
    )
}

pub fn absent(key: &Key) -> Expectation {
    expect(key.clone(), Expected::Absent)
}

/// The namespace may still be written into.
pub fn active_namespace(name: &str) -> Expectation {
    expect(Key::namespace_object(name), Expected::NotTerminating)
}

/// `{"apiVersion": …, "kind": …, "name": …, "uid": …, "controller": true, "blockOwnerDeletion": true}`.
pub fn controller_reference(owner: &CachedObject) -> Value {
    // A built-in kind's objects always say what they are; the names are a fallback for bodies that were written without.
    let (api_version, kind) = match &*owner.object.key.resource {
        resource::DEPLOYMENTS => ("apps/v1", "Deployment"),
        resource::REPLICA_SETS => ("apps/v1", "ReplicaSet"),
        resource::SERVICES => ("v1", "Service"),
        _ => (&*owner.meta.api_version, &*owner.meta.kind),
    };
    json!({
        "apiVersion": api_version, "kind": kind, "name": &*owner.object.key.name, "uid": owner.object.uid().to_string(),
        "controller": true, "blockOwnerDeletion": true,
    })
}
