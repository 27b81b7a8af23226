//! Seals the Secrets that were stored before encryption was enabled.
//!
//! Only the stored form changes, so admission has nothing to decide, and a webhook cannot keep a Secret in clear.

use super::keeper::Keeper;
use apiserver::secrets::records::{Shred, State};
use apiserver::secrets::{SECRETS, Secrets, is_sealed};
use apiserver::server_write;
use eventstore::{Body, Change, Expectation, Intent, Key, Mutation, Object, View};
use replica::membership::stored::unchanged;
use replica::{Draft, Request};
use seams::blocking;
use std::sync::Arc;
use tokio::time::Instant;
use types::error::StatusError;

/// Secrets in one event, and their bytes before sealing.
const MAX_SECRETS: usize = 200;
const MAX_BYTES: usize = 2 << 20;

pub(super) fn unsealed(view: &View) -> Vec<Arc<Object>> {
    let secrets = view.list(SECRETS, None);
    blocking(|| secrets.filter(|it| !is_sealed(it)).cloned().collect())
}

/// Returns how many Secrets were in clear. No write can add one, because each expects the state that it was sealed for.
pub(super) async fn all(
    keeper: &Keeper,
    request: &Request,
    deadline: Instant,
) -> Result<usize, StatusError> {
    let secrets = unsealed(&keeper.replica.view());
    let (mut rest, mut parts) = (&secrets[..], 0);
    while !rest.is_empty() {
        let mut bytes = 0;
        let fitting = rest.iter().take(MAX_SECRETS).take_while(|secret| {
            bytes += secret.bytes.len();
            bytes <= MAX_BYTES
        });
        let batch;
        (batch, rest) = rest.split_at(fitting.count().max(1));
        let plan = |view: &View| draft(&keeper.secrets, view, batch);
        parts += 1;
        let mut part = request.part(parts);
        server_write::hidden(&keeper.replica, &mut part, deadline, plan).await?;
    }
    Ok(secrets.len())
}

fn draft(
    secrets: &Secrets,
    view: &View,
    batch: &[Arc<Object>],
) -> Result<Option<Draft>, StatusError> {
    let (mut expectations, mut changes) = (vec![unchanged(view, State::key())], Vec::new());
    for key in batch.iter().map(|secret| &secret.key) {
        if let Some(current) = view.get(key).filter(|current| !is_sealed(current))
            && let Some(slot) = secrets.slot(view, key)?
        {
            expectations.extend(unchanged_secret(view, key));
            changes.push(sealed_in(secrets, slot, current)?);
        }
    }
    let what = "encrypt the existing Secrets".into();
    let is_needed = !changes.is_empty();
    Ok(is_needed.then(|| Draft::objects(Intent::Reconcile { what }, expectations, changes)))
}

/// Expects a Secret and its epoch to stay as they are.
pub(super) fn unchanged_secret(view: &View, key: &Key) -> [Expectation; 2] {
    [key.clone(), Shred::key(key)].map(|key| unchanged(view, key))
}

/// A new version with the same contents, sealed in this generation and epoch.
pub(super) fn sealed_in(
    secrets: &Secrets,
    slot: (u64, u32),
    current: &Object,
) -> Result<Change, StatusError> {
    let (key, mut secret) = (current.key.clone(), current.to_value());
    secrets.open_value(&key, &mut secret)?;
    secrets.seal_in(slot, &key, &mut secret)?;
    let what = Mutation::Put {
        body: Body::cut(&secret).map_err(|error| StatusError::internal(&error.to_string()))?,
        delete_grace_s: None,
    };
    Ok(Change { key, what })
}
