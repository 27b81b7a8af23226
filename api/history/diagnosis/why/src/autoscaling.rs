//! The last time that an autoscaler scaled an object. Its chain of causes leads to the reading.

use super::chain;
use apiserver::request::RequestContext;
use apiserver::response::past_error;
use audit::viewer::Viewer;
use eventstore::{Actor, Key, Object};
use eventstore_disk::ReadError;
use protocol::Chain;
use reconcilers::{World, autoscaler};
use types::error::StatusError;

/// Versions that are searched. Most versions of a workload are changes of its status.
const MAX_VERSIONS: usize = 1_024;

/// None unless an autoscaler targets the object and has scaled it lately.
pub(super) fn last_rescale(
    call: &RequestContext,
    viewer: &Viewer,
    world: &World,
    key: &Key,
) -> Result<Option<Chain>, StatusError> {
    let target = world.get(key);
    if target.is_none_or(|target| autoscaler::autoscalers_of(world, target).is_empty()) {
        return Ok(None);
    }
    let store = call.replica().store();
    let generation = |object: &Object| object.to_value()["metadata"]["generation"].take();
    for version in store.history(key, None, MAX_VERSIONS).map_err(past_error)? {
        let (Some(before), Some(after)) = (&version.before, &version.after) else {
            break;
        };
        if generation(before) == generation(after) {
            continue;
        }
        let event = match store.event_at(version.revision) {
            Ok(Some(event)) => event,
            Ok(None) | Err(ReadError::Compacted { .. }) => break,
            Err(error) => return Err(past_error(error)),
        };
        if matches!(&event.envelope.actor, Actor::Reconciler { name, .. } if *name == autoscaler::NAME)
        {
            return chain(call, viewer, key.clone(), version.revision).map(Some);
        }
    }
    Ok(None)
}
