//! Converts stored objects to the version that a request asked for.
//!
//! Every object on its way to a client passes through [`to_served`]. It is async and takes a batch so that a conversion webhook can be
//! awaited here, once for a whole page or watch batch.

mod custom;
pub(crate) mod webhook;

use eventstore::{Body, Object};
use kinds::kind::Kind;
use serde_json::Value;
use std::sync::Arc;
use types::error::StatusError;

/// Objects that are converted between two yields to the runtime.
const CHUNK: usize = 100;

/// The objects in `kind`'s version, in order. An object that is stored in that version is passed on as the same `Arc`. A converted object
/// keeps its key and stamps, and is only for display: its bytes and hash are not those of the store.
pub async fn to_served(
    kind: &Kind,
    mut objects: Vec<Arc<Object>>,
) -> Result<Vec<Arc<Object>>, StatusError> {
    if kind.definition.is_some() {
        Box::pin(custom::to_served(kind, &mut objects)).await?;
        return Ok(objects);
    }
    let mut pending: Vec<&mut Arc<Object>> = objects
        .iter_mut()
        .filter(|object| kind.needs_conversion(&object.bytes))
        .collect();
    for (index, chunk) in pending.chunks_mut(CHUNK).enumerate() {
        if index > 0 {
            tokio::task::yield_now().await;
        }
        let values = kind.convert(chunk.iter().map(|object| object.to_value()).collect())?;
        for (object, value) in chunk.iter_mut().zip(values) {
            restamp(object, &value)?;
        }
    }
    Ok(objects)
}

/// Replaces an object's body.
pub(crate) fn restamp(object: &mut Arc<Object>, value: &Value) -> Result<(), StatusError> {
    let body = Body::cut(value).map_err(|error| {
        StatusError::internal(&format!("failed to convert {}: {error}", object.key))
    })?;
    *object = Arc::new(Object::stamp(
        object.key.clone(),
        &body,
        object.stamps,
        object.salt,
    ));
    Ok(())
}

/// [`to_served`] for one object.
pub async fn one_to_served(kind: &Kind, object: Arc<Object>) -> Result<Arc<Object>, StatusError> {
    let served = to_served(kind, vec![object]).await?.pop();
    Ok(served.expect("conversion returns one object for each"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use eventstore::{Key, Salt, Stamps, Time};
    use futures::FutureExt;
    use kinds::kind::{Resource, Version};
    use schema::SchemaSet;
    use serde_json::json;

    fn stored(version: &str) -> Arc<Object> {
        let value = json!({"kind": "Widget", "apiVersion": format!("example.com/{version}"), "metadata": {"name": "a"}});
        let stamps = Stamps {
            uid: uuid::Uuid::nil(),
            revision: 7,
            created: Time::from_s(0),
            deletion: None,
        };
        let key = Key::new("example.com/widgets", "", "a");
        Arc::new(Object::stamp(
            key,
            &Body::cut(&value).unwrap(),
            stamps,
            Salt([0; 16]),
        ))
    }

    #[test]
    fn only_objects_of_another_version_are_copied() {
        let version = |name| {
            Version::new(
                name,
                SchemaSet::from_openapi("example.com", name, "Widget", &json!({"type": "object"}))
                    .unwrap(),
            )
        };
        let v1 = Kind::new(Resource::new(
            "example.com",
            "Widget",
            "widgets",
            vec![version("v1"), version("v2")],
        ))
        .unwrap();
        let objects = vec![stored("v2"), stored("v1")];
        let served = to_served(&v1, objects.clone())
            .now_or_never()
            .unwrap()
            .unwrap();
        assert_eq!(served[0].bytes, objects[1].bytes);
        assert!(Arc::ptr_eq(&served[1], &objects[1]));
    }
}
