//! Brings stored custom resources into a request's version: pruned and defaulted by today's schemas, then converted.

use super::{CHUNK, restamp, webhook};
use eventstore::Object;
use kinds::kind::Kind;
use serde_json::Value;
use std::sync::Arc;
use types::error::StatusError;

/// One call of a conversion webhook takes this many objects, and is closed once it has this many bytes.
const MAX_REVIEW_OBJECTS: usize = 500;
const MAX_REVIEW_BYTES: usize = 4 << 20;

/// Objects that wait for the webhook, with their positions.
#[derive(Default)]
struct Batch {
    positions: Vec<usize>,
    values: Vec<Value>,
    bytes: usize,
}

pub(super) async fn to_served(kind: &Kind, objects: &mut [Arc<Object>]) -> Result<(), StatusError> {
    let mut batch = Batch::default();
    let mut is_webhook_down = false;
    for position in 0..objects.len() {
        if position % CHUNK == CHUNK - 1 {
            tokio::task::yield_now().await;
        }
        let object = &mut objects[position];
        if !kind.needs_conversion(&object.bytes) {
            if kind.schema().normalizes_stored() {
                let mut value = object.to_value();
                if kind.normalize_stored(&mut value) {
                    restamp(object, &value)?;
                }
            }
        } else if !kind.calls_webhook() {
            let value = kind.from_storage(object.to_value())?;
            restamp(object, &value)?;
        } else if !is_webhook_down {
            let mut value = object.to_value();
            kind.normalize_stored(&mut value);
            batch.bytes += object.bytes.len();
            batch.positions.push(position);
            batch.values.push(value);
        }
        let is_full = batch.values.len() == MAX_REVIEW_OBJECTS || batch.bytes >= MAX_REVIEW_BYTES;
        if !is_full && (batch.values.is_empty() || position + 1 < objects.len()) {
            continue;
        }
        let Batch {
            positions, values, ..
        } = std::mem::take(&mut batch);
        match webhook::convert(kind, values).await {
            Ok(values) => {
                for (position, value) in positions.into_iter().zip(values) {
                    restamp(&mut objects[position], &value)?;
                }
            }
            Err(_) if kind.conversions().is_some_and(|them| them.is_optional) => {
                is_webhook_down = true
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
