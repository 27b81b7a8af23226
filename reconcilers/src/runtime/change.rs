//! How a decision is written: changes and expectations from what was read.
//!
//! An object is written by taking the current version's JSON and changing only one's own fields, expecting the revision that was read.
//! `metadata.managedFields` are the server's business and stay as they are.

use crate::world::{CachedObject, TypedView, resource};
use eventstore::{Body, Change, Deletion, Expectation, Expected, Key, What};
use serde_json::{Value, json};

/// No deletion is further ahead: 68 years. Beyond the year 9999 its time would have a digit more, and clients written in Go could read
/// neither the object nor any list that it is in.
pub const MAX_GRACE_S: i64 = i32::MAX as i64;

/// The object's new version.
pub fn put(key: &Key, object: &Value) -> Change {
    Change {
        key: key.clone(),
        what: What::Put {
            body: cut(object),
            delete_grace_s: None,
        },
    }
}

/// The object's new version, and it is being deleted from now on. No grace is above `MAX_GRACE_S`.
pub fn put_deleted(key: &Key, object: &Value, grace_s: i64) -> Change {
    Change {
        key: key.clone(),
        what: What::Put {
            body: cut(object),
            delete_grace_s: Some(grace_s.min(MAX_GRACE_S)),
        },
    }
}

pub fn remove(key: &Key) -> Change {
    Change {
        key: key.clone(),
        what: What::Remove,
    }
}

fn cut(object: &Value) -> Body {
    Body::cut(object)
        .expect("what is written was read from the world, where it has a name, or was named here")
}

/// What a client's DELETE does to an object: it goes at once, or, when finalizers or a pod's grace hold it, it is being deleted.
/// None: it is being deleted already.
pub fn delete(cached: &CachedObject) -> Option<Change> {
    delete_with(cached, cached.object.to_value())
}

/// The same, with `object` as its last version: what the deletion says of itself in the status.
pub fn delete_with(cached: &CachedObject, mut object: Value) -> Option<Change> {
    if !cached.object.living() {
        return None;
    }
    let grace_s = match &cached.view {
        TypedView::Pod(pod) if pod.node.is_some() && !pod.finished() => pod.grace_s,
        _ if cached.is_namespace() => Deletion::WITHOUT_GRACE,
        _ => 0,
    };
    if cached.is_namespace() {
        object["status"]["phase"] = json!("Terminating");
    }
    if grace_s <= 0 && cached.finalizers().next().is_none() {
        return Some(remove(&cached.object.key));
    }
    bump_generation(&mut object);
    Some(put_deleted(&cached.object.key, &object, grace_s))
}

/// One more generation: what was asked for has changed. Kinds that have none keep none.
pub fn bump_generation(object: &mut Value) {
    if let Some(generation) = object["metadata"]
        .get("generation")
        .and_then(Value::as_i64)
        .filter(|generation| *generation > 0)
    {
        object["metadata"]["generation"] = json!(generation + 1);
    }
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
    expect(Key::namespace_object(name), Expected::Living)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deletion_has_a_time_that_clients_can_read() {
        let key = Key::new("pods", "default", "one");
        let pod = json!({"metadata": {"name": "one", "namespace": "default"}});
        // The grace that is asked for, and what the log is told.
        for (asked, given) in [
            (Deletion::WITHOUT_GRACE, Deletion::WITHOUT_GRACE),
            (0, 0),
            (30, 30),
            (MAX_GRACE_S + 1, MAX_GRACE_S),
            (i64::MAX, MAX_GRACE_S),
        ] {
            let change = put_deleted(&key, &pod, asked);
            let put = What::Put {
                body: cut(&pod),
                delete_grace_s: Some(given),
            };
            assert_eq!(change.what, put, "{asked}");
        }
    }
}
