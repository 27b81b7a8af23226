//! Admission of the requests whose body is not stored: evictions, token requests, and connections to pods.

use super::reviewer::{Halt, Reviewer, Rounds};
use super::{Answers, Registry, Webhooks};
use crate::errors;
use admission::write::{Origin, Overlay, RequestOptions, Review, Stage};
use eventstore::{Actor, Key};
use futures::FutureExt;
use kinds::kind::{Kind, Subresource};
use serde_json::Value;
use std::sync::Arc;
use tokio::time::Instant;
use types::access::Requester;
use types::error::StatusError;

pub struct Unstored<'a> {
    /// Of the object whose subresource is asked for.
    pub kind: &'a Kind,
    pub key: &'a Key,
    pub subresource: Subresource,
    pub options: RequestOptions,
    pub actor: &'a Actor,
    /// None for an agent.
    pub requester: Option<Arc<dyn Requester>>,
    pub dry_run: bool,
    pub deadline: Instant,
}

impl Registry {
    /// Mutates and validates `object`, the request's body, and returns the warnings. It first waits until this server has applied all
    /// that was acknowledged, because no proposal will check the configuration.
    pub async fn admit_unstored(
        &self,
        request: Unstored<'_>,
        object: &mut Value,
    ) -> Result<Vec<String>, StatusError> {
        let view = self.replica().linearizable(request.deadline).await;
        let cluster = Overlay::new(view.map_err(|error| errors::unavailable(&error))?);
        let origin = match request.requester {
            Some(_) => Origin::Client,
            None => Origin::Agent,
        };
        let mut env = self.environment(origin, request.actor);
        (env.requester, env.dry_run) = (request.requester, request.dry_run);
        let reviewer = Reviewer {
            registry: self,
            env: &env,
            cluster: &cluster,
            webhooks: &self.webhooks(&env),
            mode: Webhooks::Call {
                deadline: request.deadline,
            },
            answers: &Answers::until(request.deadline),
        };
        let (kind, key) = (request.kind, request.key);
        let (reviewer, sent, options) = (&reviewer, &*object, &request.options);
        let subresource = request.subresource;
        let mut once = move || {
            let mut review =
                Review::unstored(reviewer.env, kind, key, subresource, sent.clone(), options);
            let reviewing = async move {
                match run(reviewer, &mut review).await {
                    Ok(()) => Ok(review),
                    Err(halt) => Err(halt.with_warnings(&mut review)),
                }
            };
            reviewing.boxed()
        };
        let result = match env.requester.as_deref() {
            Some(requester) => reviewer.mode.authorizing(requester, &mut once).await,
            None => once().await,
        };
        match result {
            Ok(review) => {
                *object = review.object;
                Ok(review.warnings)
            }
            Err(Halt::Refused(mut refusal)) => {
                if let Some(requester) = &env.requester {
                    refusal.tell(&**requester);
                }
                Err(*refusal.status)
            }
            Err(Halt::Deferred) => unreachable!("webhooks are called"),
        }
    }
}

async fn run(reviewer: &Reviewer<'_>, review: &mut Review) -> Result<(), Halt> {
    let mut rounds = Rounds::default();
    reviewer.mutate(review, &mut rounds).await?;
    if rounds.reinvoke() {
        reviewer.mutate(review, &mut rounds).await?;
    }
    let checked = (reviewer.env.plugins).validate_unstored(&review.request(), reviewer.cluster);
    checked.map_err(|error| Stage::Admission.refuses(error))?;
    reviewer.validate(review).await
}
