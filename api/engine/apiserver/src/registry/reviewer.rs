//! Shows a review to policies and webhooks in Kubernetes' order, and decides which mutators are invoked a second time.

use super::dispatch::{Invocation, refused};
use super::webhook::{Response, Webhook, WebhookSet, any_names};
use super::{Answers, Registry};
use crate::conversion::webhook::{MAX_ROUNDS, answer_questions, too_many_rounds};
use admission::dynamic::Operation;
use admission::write::mutations::Mutator;
use admission::write::{Environment, Overlay, Refusal, Review, Stage};
use encoding::go::go_quote;
use futures::future::{BoxFuture, join_all};
use kinds::kind::{Checked, Kind};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tokio::time::Instant;
use types::access::Requester;
use types::error::StatusError;

const MAX_AUTHORIZATION_ROUNDS: usize = 32;

/// What to do when a write needs a webhook's answer that the writer does not have yet.
#[derive(Clone, Copy, Debug)]
pub enum Webhooks {
    Call {
        deadline: Instant,
    },
    /// Give up with `Ok(None)`. The future is then always ready, and needs no runtime.
    Defer,
}

/// Why admission ends early.
pub(super) enum Halt {
    Deferred,
    Refused(Refusal),
}

impl From<Refusal> for Halt {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl Webhooks {
    /// Runs a pure step until the conversion webhook of `kind`, if it has one, has answered all that the step needs.
    pub(super) async fn converting<T>(
        self,
        kind: &Kind,
        step: &mut (dyn FnMut() -> T + Send + '_),
    ) -> Result<T, Halt> {
        for _ in 0..MAX_ROUNDS {
            let result = step();
            let Some(conversions) = kind.conversions().filter(|table| table.has_questions()) else {
                return Ok(result);
            };
            drop(result);
            if let Self::Defer = self {
                conversions.take_questions();
                return Err(Halt::Deferred);
            }
            Box::pin(answer_questions(kind)).await;
        }
        Err(refused(too_many_rounds()))
    }

    /// Runs all of admission again until the authorization webhook has answered what plugins and CEL have asked it.
    pub(super) async fn authorizing<'a, T>(
        self,
        requester: &dyn Requester,
        run: &mut (dyn FnMut() -> BoxFuture<'a, Result<T, Halt>> + Send + '_),
    ) -> Result<T, Halt> {
        for _ in 0..MAX_AUTHORIZATION_ROUNDS {
            let result = run().await;
            if !requester.has_questions() {
                return result;
            }
            drop(result);
            if let Self::Defer = self {
                return Err(Halt::Deferred);
            }
            requester.answer_questions().await;
        }
        let why = "admission needed too many calls of the authorization webhook, please try again";
        Err(Stage::Admission
            .refuses(StatusError::too_many_requests(why, 1))
            .into())
    }
}

pub(super) struct Reviewer<'a> {
    pub registry: &'a Registry,
    pub env: &'a Environment,
    pub cluster: &'a Overlay,
    pub webhooks: &'a WebhookSet,
    pub mode: Webhooks,
    pub answers: &'a Answers,
}

/// The progress of one request's mutating phase, which has one round or two.
#[derive(Default)]
pub(super) struct Rounds {
    round: u8,
    /// How often the object has changed.
    changes: usize,
    /// For each mutator of the first round that asks for reinvocation, by its position: `changes` after it ran.
    seen: BTreeMap<usize, usize>,
}

impl Rounds {
    /// Starts the second round. False if nothing has changed, or that round is over.
    pub fn reinvoke(&mut self) -> bool {
        self.round += 1;
        self.round == 1 && self.changes > 0
    }

    pub fn note_change(&mut self, is_changed: bool) {
        self.changes += usize::from(is_changed);
    }

    fn is_due(&self, position: usize) -> bool {
        self.round == 0
            || self
                .seen
                .get(&position)
                .is_some_and(|seen| *seen < self.changes)
    }

    fn note_run(&mut self, position: usize, reinvokes: bool, is_changed: bool) {
        self.note_change(is_changed);
        if reinvokes {
            self.seen.insert(position, self.changes);
        }
    }
}

impl Reviewer<'_> {
    /// Whether any rule names such a request in the mutating or the validating phase.
    pub fn names(&self, subject: (&Kind, &str, Operation), is_mutating: bool) -> bool {
        let webhooks = if is_mutating {
            &self.webhooks.mutating
        } else {
            &self.webhooks.validating
        };
        let policies = self.env.dynamic.policies.as_ref();
        any_names(webhooks, subject)
            || policies.is_some_and(|policies| policies.names(subject.0, subject.1, subject.2))
    }

    /// One round of the mutating policies and then the mutating webhooks.
    pub async fn mutate(&self, review: &mut Review, rounds: &mut Rounds) -> Result<(), Halt> {
        let policies = self.env.dynamic.policies.as_ref();
        let mutators = policies.map_or(&[][..], |policies| policies.mutators());
        let catalog = self.env.dynamic.catalog();
        for (position, mutator) in mutators.iter().enumerate() {
            if !rounds.is_due(position) || review.operation == Operation::Delete {
                continue;
            }
            let refused = |error: StatusError| {
                Stage::Policy.refuses(error.by(
                    admission::dynamic::MUTATING_BINDINGS,
                    "",
                    mutator.binding(),
                ))
            };
            let mut run = || mutator.run(&review.request(), self.cluster, &catalog);
            let Some(object) = self
                .mode
                .converting(&review.kind, &mut run)
                .await?
                .map_err(refused)?
            else {
                continue;
            };
            let by = Mutator::Policy {
                name: mutator.policy(),
                binding: mutator.binding(),
            };
            let object = review.decode(&review.kind, object, by).map_err(refused)?;
            let is_changed = review.replace(object, by).map_err(refused)?;
            rounds.note_run(position, mutator.reinvokes(), is_changed);
        }
        for (index, webhook) in self.webhooks.mutating.iter().enumerate() {
            let position = mutators.len() + index;
            if !rounds.is_due(position) {
                continue;
            }
            let Some(invocation) = self.invocation(webhook, review).await? else {
                continue;
            };
            let place = format!(
                "webhook.admission.k8s.io/round_{}_index_{index}",
                rounds.round
            );
            let mutated = self
                .mutate_by(&invocation, review, rounds.round, &place)
                .await;
            let mut annotation = identify(webhook);
            annotation["mutated"] = json!(matches!(mutated, Ok(true)));
            review
                .requester
                .annotate(&format!("mutation.{place}"), annotation.to_string());
            rounds.note_run(position, webhook.reinvokes, mutated?);
        }
        Ok(())
    }

    /// True if the webhook changed the object. `place` ends the keys of its audit annotations.
    async fn mutate_by(
        &self,
        invocation: &Invocation<'_>,
        review: &mut Review,
        round: u8,
        place: &str,
    ) -> Result<bool, Halt> {
        let Invocation { webhook, kind, .. } = invocation;
        let Some(response) = self.ask(invocation, review, round).await? else {
            review.requester.annotate(
                &format!("failed-open.mutation.{place}"),
                webhook.name.clone(),
            );
            return Ok(false);
        };
        accept(webhook, &response, review)?;
        if response.patch.is_empty() {
            return Ok(false);
        }
        let by = Mutator::Webhook {
            name: &webhook.name,
            configuration: &webhook.configuration,
        };
        let patched =
            patch(webhook, &invocation.request["object"], &response.patch).map_err(refused)?;
        let patched = review.decode(kind, patched, by).map_err(refused)?;
        if review.kind.strategy.sensitive_fields().is_empty() {
            let mut annotation = identify(webhook);
            (annotation["patch"], annotation["patchType"]) =
                (json!(response.patch), json!("JSONPatch"));
            review
                .requester
                .annotate(&format!("patch.{place}"), annotation.to_string());
        }
        // A conversion there and back may lose fields, so it is not made needlessly.
        if patched == invocation.request["object"] {
            return Ok(false);
        }
        let mut convert = || review.request().convert_back(kind, patched.clone());
        let converted = self.mode.converting(&review.kind, &mut convert).await?;
        review
            .replace(converted.map_err(refused)?, by)
            .map_err(refused)
    }

    /// The validating policies, and then all validating webhooks at once. Of several refusals, the first in their order counts.
    pub async fn validate(&self, review: &mut Review) -> Result<(), Halt> {
        let mut check = || review.check_policies(self.env, self.cluster);
        let warnings = self.mode.converting(&review.kind, &mut check).await??;
        review.warnings.extend(warnings);
        let mut invocations = Vec::new();
        for webhook in &self.webhooks.validating {
            invocations.extend(self.invocation(webhook, review).await?);
        }
        let shown = &*review;
        let answers = join_all(invocations.iter().map(|one| self.ask(one, shown, 0))).await;
        let mut verdict = Ok(());
        for (index, (invocation, answer)) in invocations.iter().zip(answers).enumerate() {
            let one = answer.and_then(|response| match response {
                Some(response) => accept(invocation.webhook, &response, review),
                None => {
                    let key = format!(
                        "failed-open.validating.webhook.admission.k8s.io/round_0_index_{index}"
                    );
                    review
                        .requester
                        .annotate(&key, invocation.webhook.name.clone());
                    Ok(())
                }
            });
            verdict = verdict.and(one);
        }
        verdict
    }
}

impl Halt {
    /// A client gets the warnings with a refusal too.
    pub fn with_warnings(mut self, review: &mut Review) -> Self {
        if let Self::Refused(refusal) = &mut self {
            refusal.warnings.splice(..0, review.warnings.drain(..));
        }
        self
    }
}

fn accept(webhook: &Webhook, response: &Response, review: &mut Review) -> Result<(), Halt> {
    for warning in &response.warnings {
        // A webhook that is reinvoked repeats itself.
        if !review.warnings.contains(warning) {
            review.warnings.push(warning.clone());
        }
    }
    response.denial.clone().map_or(Ok(()), |denial| {
        Err(super::dispatch::refused_by(webhook, denial))
    })
}

fn identify(webhook: &Webhook) -> Value {
    json!({"configuration": webhook.configuration, "webhook": webhook.name})
}

/// A patch that does not apply refuses the request, whatever the `failurePolicy`.
fn patch(webhook: &Webhook, object: &Value, operations: &[Value]) -> Checked<Value> {
    let name = go_quote(&webhook.name);
    if object.is_null() {
        return Err(StatusError::internal(&format!(
            "admission webhook {name} attempted to modify the object, which is not supported for this operation"
        )));
    }
    kinds::patch::json::run(object, operations.to_vec()).map_err(|fault| {
        StatusError::internal(&format!(
            "the patch of admission webhook {name} failed: {fault}"
        ))
    })
}
