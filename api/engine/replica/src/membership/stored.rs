//! Reads and writes the hidden objects that record members, tokens and issued certificates.

use crate::{Draft, ProposeError, Replica, Request, Unavailable};
use eventstore::{
    Body, Change, Event, Expectation, Expected, Key, Mutation, Object, Rejection, View,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use std::sync::Arc;
use tokio::time::Instant;

/// Attempts of one write. Each retry means that a concurrent write came first.
const ATTEMPTS_MAX: u32 = 20;

/// Decodes a hidden object's `spec`; `None` if it has another shape.
pub fn spec<T: DeserializeOwned>(object: &Object) -> Option<T> {
    serde_json::from_value(object.to_value()["spec"].take()).ok()
}

/// A change that writes a hidden object with this kind and `spec`.
pub fn put(key: Key, kind: &str, spec: &impl Serialize) -> Change {
    let object = json!({
        "apiVersion": "reckon.io/v1", "kind": kind,
        "metadata": {"name": &*key.name}, "spec": spec,
    });
    let body = Body::cut(&object).expect("a record has a name");
    let what = Mutation::Put {
        body,
        delete_grace_s: None,
    };
    Change { key, what }
}

pub fn remove(key: Key) -> Change {
    let what = Mutation::Remove;
    Change { key, what }
}

/// Expects an object to be, or to be absent, as it is in `view`.
pub fn unchanged(view: &View, key: Key) -> Expectation {
    let is = match view.get(&key) {
        Some(object) => Expected::Revision(object.revision()),
        None => Expected::Absent,
    };
    Expectation { key, is }
}

/// Why [`write`] failed. `E` is the plan's error.
#[derive(Debug, thiserror::Error)]
pub enum WriteError<E> {
    #[error(transparent)]
    Plan(E),
    #[error(transparent)]
    Read(Unavailable),
    #[error(transparent)]
    Propose(ProposeError),
    #[error("too many concurrent membership changes; try again")]
    Contended,
}

/// Proposes what `plan` makes of a linearizable view, and plans again when an expectation fails. `None`: nothing is to be written.
pub async fn write<E>(
    replica: &Replica,
    request: &mut Request,
    deadline: Instant,
    mut plan: impl FnMut(&View) -> Result<Option<Draft>, E>,
) -> Result<Option<Arc<Event>>, WriteError<E>> {
    for _ in 0..ATTEMPTS_MAX {
        let view = replica
            .linearizable(deadline)
            .await
            .map_err(WriteError::Read)?;
        let Some(draft) = plan(&view).map_err(WriteError::Plan)? else {
            return Ok(None);
        };
        match replica.propose(request, draft, deadline).await {
            Ok(event) => return Ok(Some(event)),
            Err(ProposeError::Rejected(Rejection::Expectation { .. })) => {}
            Err(error) => return Err(WriteError::Propose(error)),
        }
    }
    Err(WriteError::Contended)
}
