//! The one write path, up to the proposal: the pure stages of `admission::write`, with policies and webhooks between them.
//!
//! ```text
//! mutating plugins ▸ policies ▸ webhooks ▸ (if those changed anything: the plugins, and those that ask for it, once more)
//!   ▸ validation ▸ validating plugins ▸ policies ▸ webhooks ▸ quota
//! ```

use super::reviewer::{Halt, Reviewer, Rounds};
use super::{Answers, Registry, Webhooks};
use admission::write::{Origin, Pending, Refusal, Review, Stage, Transaction, Write, Written};
use futures::FutureExt;

impl Registry {
    /// Admits one write into a transaction. Unless the result is `Ok(Some(_))`, the transaction is unchanged.
    pub async fn admit(
        &self,
        transaction: &mut Transaction<'_>,
        write: Write,
        mode: Webhooks,
        answers: &Answers,
    ) -> Result<Option<Written>, Refusal> {
        let env = transaction.environment();
        let authorizing = env.requester.as_deref().filter(|one| one.has_webhook());
        if !env.dynamic.is_active() && !write.kind.calls_webhook() && authorizing.is_none() {
            return transaction.write(write).map(Some);
        }
        let staged = match authorizing {
            None => Box::pin(self.run_stages(transaction, write, mode, answers)).await,
            Some(requester) => {
                let stages = &*transaction;
                let mut run = || {
                    self.run_stages(stages, write.clone(), mode, answers)
                        .boxed()
                };
                mode.authorizing(requester, &mut run).await
            }
        };
        match staged {
            Ok(pending) => transaction.commit(pending).map(Some),
            Err(Halt::Deferred) => Ok(None),
            Err(Halt::Refused(refusal)) => Err(refusal),
        }
    }

    /// All but the commit.
    async fn run_stages(
        &self,
        transaction: &Transaction<'_>,
        mut write: Write,
        mode: Webhooks,
        answers: &Answers,
    ) -> Result<Pending, Halt> {
        let converting = answers.converting(self, &write.kind);
        let converts = write.kind.calls_webhook();
        let mut pending = if converts {
            write.kind = converting.clone();
            let begun = mode
                .converting(&converting, &mut || transaction.begin(write.clone()))
                .await?;
            begun.map_err(|refusal| match refusal.status.code {
                500 => Stage::Webhook.refuses(*refusal.status),
                _ => refusal,
            })?
        } else {
            transaction.begin(write)?
        };
        let env = transaction.environment();
        let reviewer = Reviewer {
            registry: self,
            env,
            cluster: transaction.cluster(),
            webhooks: &self.webhooks(env),
            mode,
            answers,
        };
        // A controller writes in the stored version, but a rule may name another, so a review always converts.
        let review_of = |pending: &Pending, is_mutating| -> Result<Option<Review>, Refusal> {
            if !pending
                .subject()
                .is_some_and(|subject| reviewer.names(subject, is_mutating))
            {
                return Ok(None);
            }
            let mut review = pending.review(env)?;
            review.kind = converting.clone();
            Ok(Some(review))
        };
        let mut warnings = Vec::new();
        if env.origin != Origin::Restore
            && let Some(mut review) = review_of(&pending, true)?
        {
            let mutated = mutate(&reviewer, transaction, &mut pending, &mut review).await;
            mutated.map_err(|halt| halt.with_warnings(&mut review))?;
            warnings = review.warnings;
        }
        transaction.validate(&mut pending)?;
        if let Some(mut review) = review_of(&pending, false)? {
            review.warnings = warnings;
            let validated = reviewer.validate(&mut review).await;
            validated.map_err(|halt| halt.with_warnings(&mut review))?;
            warnings = review.warnings;
        }
        pending.warn(warnings);
        if converts {
            // The commit makes the same conversion, and finds the answer.
            let mut convert = || drop(converting.to_storage(pending.object().clone()));
            mode.converting(&converting, &mut convert).await?;
        }
        Ok(pending)
    }
}

async fn mutate(
    reviewer: &Reviewer<'_>,
    transaction: &Transaction<'_>,
    pending: &mut Pending,
    review: &mut Review,
) -> Result<(), Halt> {
    let mut rounds = Rounds::default();
    loop {
        reviewer.mutate(review, &mut rounds).await?;
        // A mutating webhook may deny a restore, but what is validated must be what the restore stores.
        if reviewer.env.origin == Origin::RestoreCheck {
            return Ok(());
        }
        pending.take_mutations(review)?;
        if !rounds.reinvoke() {
            return Ok(());
        }
        let before = pending.shown_object()?;
        transaction.reinvoke_plugins(pending)?;
        review.object = pending.shown_object()?;
        rounds.note_change(review.object != before);
    }
}
