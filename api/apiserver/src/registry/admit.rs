//! The one write path, up to the proposal: the pure stages of `kinds::write`, with webhooks awaited between them.

use super::Registry;
use super::webhook::{Phase, Webhook};
use kinds::error::StatusError;
use kinds::write::{Origin, Pending, Refusal, Stage, Transaction, Write, Written};
use std::sync::Arc;
use tokio::time::{Instant, timeout_at};

/// What to do when a webhook handles a write.
#[derive(Clone, Copy, Debug)]
pub enum Webhooks {
    Call {
        deadline: Instant,
    },
    /// Give up with `Ok(None)`. The future is then always ready, and needs no runtime.
    Defer,
}

impl Registry {
    /// Admits one write into a transaction. Unless the result is `Ok(Some(_))`, the transaction is unchanged.
    pub async fn admit(
        &self,
        transaction: &mut Transaction<'_>,
        write: Write,
        mode: Webhooks,
    ) -> Result<Option<Written>, Refusal> {
        let webhooks = match transaction.environment().origin {
            // A webhook's own pod may be what is being restored.
            Origin::Restore => Arc::default(),
            _ => self.webhooks(),
        };
        let mut pending = transaction.begin(write)?;
        if !review(&webhooks, Phase::Mutating, transaction, &mut pending, mode).await? {
            return Ok(None);
        }
        transaction.validate(&mut pending)?;
        if !review(
            &webhooks,
            Phase::Validating,
            transaction,
            &mut pending,
            mode,
        )
        .await?
        {
            return Ok(None);
        }
        transaction.commit(pending).map(Some)
    }
}

/// Calls one phase's webhooks in order. False if the write is deferred instead.
async fn review(
    webhooks: &[Arc<dyn Webhook>],
    phase: Phase,
    transaction: &Transaction<'_>,
    pending: &mut Pending,
    mode: Webhooks,
) -> Result<bool, Refusal> {
    for webhook in webhooks.iter().filter(|webhook| webhook.phase() == phase) {
        let request = pending.attributes(transaction.environment());
        if !webhook.handles(&request, transaction.cluster()) {
            continue;
        }
        let Webhooks::Call { deadline } = mode else {
            return Ok(false);
        };
        let name = webhook.name();
        let late = |_| {
            Err(StatusError::timeout(
                &format!("admission webhook {name:?} did not answer in time"),
                0,
            ))
        };
        let answer = timeout_at(deadline, webhook.review(request, pending.object())).await;
        let verdict = answer
            .unwrap_or_else(late)
            .map_err(|error| Stage::Webhook.refuses(error))?;
        pending.warn(verdict.warnings);
        let replaced = match (verdict.object, phase) {
            (None, _) => Ok(()),
            (Some(object), Phase::Mutating) => pending.replace_object(object),
            (Some(_), Phase::Validating) => Err(StatusError::internal(&format!(
                "validating admission webhook {name:?} may not modify the object"
            ))),
        };
        replaced.map_err(|error| Stage::Webhook.refuses(error))?;
    }
    Ok(true)
}
