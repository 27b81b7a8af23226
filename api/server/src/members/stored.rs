//! Reads and writes the hidden objects that record members, tokens and issued certificates.

use crate::core::{Core, Draft, ProposeError, Request};
use crate::http::{propose_error, unavailable};
use eventstore::{Body, Change, Event, Expectation, Expected, Key, Object, Rejection, View, What};
use kinds::error::StatusError;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use std::sync::Arc;
use tokio::time::Instant;

/// Attempts of one write. Each retry means that a concurrent write came first.
const ATTEMPTS_MAX: u32 = 20;

pub(super) fn spec<T: DeserializeOwned>(object: &Object) -> Option<T> {
    serde_json::from_value(object.to_value()["spec"].take()).ok()
}

pub(super) fn put(key: Key, kind: &str, spec: &impl Serialize) -> Change {
    let object = json!({
        "apiVersion": "reckon.io/v1", "kind": kind,
        "metadata": {"name": &*key.name}, "spec": spec,
    });
    let body = Body::cut(&object).expect("a record has a name");
    let what = What::Put {
        body,
        delete_grace_s: None,
    };
    Change { key, what }
}

pub(super) fn remove(key: Key) -> Change {
    let what = What::Remove;
    Change { key, what }
}

/// Expects an object to be, or to be absent, as it is in `view`.
pub(super) fn unchanged(view: &View, key: Key) -> Expectation {
    let is = match view.get(&key) {
        Some(object) => Expected::Revision(object.revision()),
        None => Expected::Absent,
    };
    Expectation { key, is }
}

/// Proposes what `plan` makes of a linearizable view, and plans again when an expectation fails. `None`: nothing is to be written.
pub(super) async fn write(
    core: &Core,
    request: &mut Request,
    deadline: Instant,
    mut plan: impl FnMut(&View) -> Result<Option<Draft>, StatusError>,
) -> Result<Option<Arc<Event>>, StatusError> {
    for _ in 0..ATTEMPTS_MAX {
        let view = core
            .linearizable(deadline)
            .await
            .map_err(|error| unavailable(&error))?;
        let Some(draft) = plan(&view)? else {
            return Ok(None);
        };
        match core.propose(request, draft, deadline).await {
            Ok(event) => return Ok(Some(event)),
            Err(ProposeError::Rejected(Rejection::Expectation { .. })) => {}
            Err(error) => return Err(propose_error(error)),
        }
    }
    Err(StatusError::too_many_requests(
        "others change the members all the time; try again",
        1,
    ))
}
