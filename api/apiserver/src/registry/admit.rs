//! The one write path, up to the proposal: the pure stages of `kinds::write`, with webhooks awaited between them.

use super::Registry;
use super::webhook::{Phase, Webhook};
use crate::conversion::webhook::{MAX_ROUNDS, answer_questions, too_many_rounds};
use kinds::error::StatusError;
use kinds::kind::Kind;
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
        let converting = match mode {
            _ if !write.kind.calls_webhook() => None,
            Webhooks::Call { deadline } => {
                Some(self.converting(&write.kind, Some(deadline), false))
            }
            Webhooks::Defer => return Ok(None),
        };
        let mut pending = match &converting {
            Some(kind) => Box::pin(begin_converting(transaction, kind, write)).await?,
            None => transaction.begin(write)?,
        };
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
        if let Some(kind) = &converting
            && kind.to_storage(pending.object().clone()).is_err()
        {
            // The commit makes the same conversion, and finds the answer.
            Box::pin(answer_questions(kind)).await;
        }
        transaction.commit(pending).map(Some)
    }
}

/// Runs the first stage until the conversion webhook has answered all that it needs.
async fn begin_converting(
    transaction: &Transaction<'_>,
    kind: &Kind,
    mut write: Write,
) -> Result<Pending, Refusal> {
    write.kind = kind.clone();
    for _ in 0..MAX_ROUNDS {
        let begun = transaction.begin(write.clone());
        if !answer_questions(kind).await {
            return begun.map_err(|refusal| match refusal.status.code {
                500 => Stage::Webhook.refuses(*refusal.status),
                _ => refusal,
            });
        }
    }
    Err(Stage::Webhook.refuses(too_many_rounds()))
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
