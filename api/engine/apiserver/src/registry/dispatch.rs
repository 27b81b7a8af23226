//! Decides whether one webhook is asked about a request, asks it, and turns its answer into a verdict.

use super::answers::{Answer, CallFailure, Question};
use super::former_nodes;
use super::reviewer::{Halt, Reviewer, Webhooks};
use super::webhook::{Outcome, Response, Webhook};
use admission::write::{Review, Stage};
use encoding::go::go_quote;
use kinds::kind::{Checked, Kind};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use types::error::StatusError;

/// Room for a patch that replaces the largest object, in base64.
const MAX_ANSWER_BYTES: usize = 8 << 20;

/// A webhook that matches a request.
pub(super) struct Invocation<'a> {
    pub webhook: &'a Webhook,
    /// The version that the webhook's rules name.
    pub kind: Kind,
    /// The AdmissionRequest without its uid, with the objects in that version.
    pub request: Value,
}

pub(super) fn refused(error: StatusError) -> Halt {
    Stage::Webhook.refuses(error).into()
}

pub(super) fn refused_by(webhook: &Webhook, error: StatusError) -> Halt {
    let resource = if webhook.is_mutating {
        super::webhook::MUTATING
    } else {
        super::webhook::VALIDATING
    };
    refused(error.by(resource, "", &webhook.configuration))
}

impl Reviewer<'_> {
    /// None if the webhook's rules, selectors or conditions exclude the request.
    pub(super) async fn invocation<'w>(
        &self,
        webhook: &'w Webhook,
        review: &Review,
    ) -> Result<Option<Invocation<'w>>, Halt> {
        let (request, matcher) = (review.request(), &webhook.matcher);
        let matched = matcher.matches(&request, self.cluster);
        let Some(kind) = matched.map_err(refused)? else {
            return Ok(None);
        };
        let mut convert = || -> Checked<_> {
            let object = request.convert(&kind, request.object);
            let old = request.convert(&kind, request.old);
            Ok((object?, old?))
        };
        let converted = self.mode.converting(&review.kind, &mut convert).await?;
        let (object, old) = converted.map_err(refused)?;
        match matcher.conditions_hold(&request, &kind, &object, &old) {
            Ok(true) => {}
            Err(why) if !webhook.ignores_failure => {
                return Err(refused_by(webhook, request.forbidden(&why)));
            }
            Ok(false) | Err(_) => return Ok(None),
        }
        let mut request = request.to_value(&kind);
        (request["object"], request["oldObject"]) = (object, old);
        Ok(Some(Invocation {
            webhook,
            kind,
            request,
        }))
    }

    /// None if the call failed and the webhook's policy is to ignore that. A denial is a response.
    pub(super) async fn ask(
        &self,
        invocation: &Invocation<'_>,
        review: &Review,
        round: u8,
    ) -> Result<Option<Arc<Response>>, Halt> {
        let (webhook, name) = (invocation.webhook, go_quote(&invocation.webhook.name));
        if review.dry_run && !webhook.supports_dry_run {
            let why = format!("admission webhook {name} does not support dry run");
            return Err(refused(StatusError::bad_request(why)));
        }
        let (view, env) = (self.cluster.base(), self.env);
        let ignores_failure = webhook.ignores_failure
            || former_nodes::is_registration(
                view,
                &review.key,
                review.operation,
                &env.actor,
                env.now,
            );
        let question = self.answers.question(webhook, round, &invocation.request);
        let answer = match (self.answers.get(question), self.mode) {
            (Some(answer), _) => answer,
            (None, Webhooks::Defer) => return Err(Halt::Deferred),
            (None, Webhooks::Call { deadline }) => {
                let (started, answer) = (
                    Instant::now(),
                    self.call(invocation, question, deadline, ignores_failure)
                        .await?,
                );
                review.requester.waited(started.elapsed());
                answer
            }
        };
        match answer {
            Ok(response) => {
                for (key, value) in &response.audit_annotations {
                    let key = format!("{}/{key}", webhook.name);
                    review.requester.annotate(&key, value.clone());
                }
                Ok(Some(response))
            }
            Err(failure) => {
                let why = format!("failed calling webhook {name}: {}", failure.why);
                match (failure.is_past_deadline, ignores_failure) {
                    (true, _) => Err(refused_by(webhook, StatusError::timeout(&why, 0))),
                    (false, true) => Ok(None),
                    (false, false) => Err(refused_by(webhook, StatusError::internal(&why))),
                }
            }
        }
    }

    async fn call(
        &self,
        invocation: &Invocation<'_>,
        question: Question,
        deadline: Instant,
        ignores_failure: bool,
    ) -> Result<Answer, Halt> {
        let webhook = invocation.webhook;
        // Not the webhook's failure, so `Ignore` does not let the write in.
        let Some(client) = self.registry.webhook_client() else {
            let why = "this server cannot call admission webhooks yet; try again";
            return Err(refused(StatusError::service_unavailable(why)));
        };
        let (started, uid) = (
            Instant::now(),
            self.registry.replica().ids().uuid().to_string(),
        );
        let limit = deadline.min(started + webhook.timeout);
        let timeout_s = limit
            .saturating_duration_since(started)
            .as_secs_f64()
            .ceil();
        let timeout = Duration::from_secs_f64(timeout_s);
        let mut bytes = 0;
        let exchange = async {
            let body = webhook.body(&uid, invocation.request.clone())?;
            let posted = client.post_admission(
                &webhook.client,
                body,
                MAX_ANSWER_BYTES,
                timeout,
                webhook.is_mutating,
            );
            let answer = posted
                .await
                .map_err(|why| format!("failed to call webhook: {why}"))?;
            bytes = answer.len();
            webhook.read_answer(&uid, &answer)
        };
        let answer = match timeout_at(limit, exchange).await {
            Ok(Ok(response)) => Ok(Arc::new(response)),
            Ok(Err(why)) => Err(CallFailure {
                why,
                is_past_deadline: false,
            }),
            Err(_) => Err(CallFailure {
                why: format!(
                    "failed to call webhook: Post \"{}?timeout={timeout_s}s\": context deadline exceeded",
                    webhook.url()
                ),
                is_past_deadline: limit == deadline,
            }),
        };
        let outcome = match &answer {
            Ok(response) if response.denial.is_some() => Outcome::Denied,
            Ok(_) => Outcome::Allowed,
            Err(failure) => {
                let is_ignored = ignores_failure && !failure.is_past_deadline;
                let (name, error) = (&webhook.name, &failure.why);
                tracing::warn!(
                    webhook = name,
                    is_ignored,
                    error,
                    "failed to call an admission webhook"
                );
                if is_ignored {
                    Outcome::Ignored
                } else {
                    Outcome::Failed
                }
            }
        };
        self.registry.webhook_metrics().observe(
            webhook,
            types::json::text(&invocation.request["operation"]),
            outcome,
            started.elapsed(),
        );
        self.answers.keep(question, &answer, bytes);
        Ok(answer)
    }
}
