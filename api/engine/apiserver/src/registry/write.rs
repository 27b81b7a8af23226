//! Proposes one writer's change: plan from a view, admit, propose, and start over when an expectation has failed.
//!
//! The log checks only what is proposed. So a client's write that ends without a proposal (not found, already exists, nothing to
//! change) is first confirmed against a linearizable view; otherwise a lagging server would answer from the past.

use super::retry::Retry;
use super::{Answers, Registry, Webhooks};
use crate::errors;
use admission::write::{Origin, Overlay, Prepared, Refusal, Stage, Transaction, Write, Written};
use admission::{Attributes, Verb};
use eventstore::{Event, Intent, Key, Object, Rejection, View};
use futures::future::BoxFuture;
use kinds::kind::Kind;
use replica::{ATTEMPTS_MAX, Draft, ProposeError, Request};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use types::access::Requester;
use types::error::StatusError;

/// How long a create waits for an object that a controller is about to make, such as a new namespace's ServiceAccount.
const EARLY_WAIT: Duration = Duration::from_secs(5);
const EARLY_POLL: Duration = Duration::from_millis(50);
/// How long the webhooks of one write may take together, unless a client has set the deadline. It is Kubernetes' request timeout.
pub const WEBHOOKS_TIMEOUT: Duration = Duration::from_secs(60);

/// The author of a write, and its deadline.
pub struct Writer<'a> {
    pub origin: Origin,
    /// The actor and the proposal's id. Each attempt advances it.
    pub request: &'a mut Request,
    pub requester: Option<Arc<dyn Requester>>,
    pub deadline: Instant,
    pub dry_run: bool,
}

/// The writes of one proposal.
pub struct Plan {
    pub intent: Intent,
    /// Empty if there is nothing to do.
    pub writes: Vec<Write>,
    /// The revision to record as the cause, in place of the request's own.
    pub cause: Option<u64>,
}

impl Plan {
    pub fn new(intent: Intent, writes: Vec<Write>) -> Self {
        Self {
            intent,
            writes,
            cause: None,
        }
    }
}

/// Makes a plan from a view. It is called again for each attempt.
pub type Planner<'a> = dyn FnMut(&View) -> Result<Plan, StatusError> + Send + 'a;

pub struct Committed {
    /// None for a dry run, and when nothing changed.
    pub event: Option<Arc<Event>>,
    /// One for each write of the plan.
    pub written: Vec<Written>,
}

impl Committed {
    /// The version of `key` that the event left, with its stamps.
    pub fn stored(&self, key: &Key) -> Option<&Arc<Object>> {
        let mut objects = self.event.as_ref()?.objects.iter();
        objects.rfind(|folded| folded.key == *key)?.after.as_ref()
    }

    /// The revision of the event's last change to `key`, which may be its removal.
    pub fn revision(&self, key: &Key) -> Option<u64> {
        let mut objects = self.event.as_ref()?.objects.iter();
        Some(objects.rfind(|folded| folded.key == *key)?.revision)
    }
}

#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    #[error("{}", .0.message)]
    Refused(StatusError),
    /// A webhook or a policy has refused an agent's report. The report is still true, so it is worth trying again later.
    #[error("{}", .0.message)]
    Denied(StatusError),
    #[error(transparent)]
    Propose(#[from] ProposeError),
}

impl From<WriteError> for StatusError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::Refused(status) | WriteError::Denied(status) => status,
            WriteError::Propose(error) => errors::propose(error),
        }
    }
}

/// What one attempt would propose.
struct Attempt {
    draft: Option<Draft>,
    written: Vec<Written>,
}

/// How an attempt has ended.
enum Next {
    Done(Committed),
    Again,
}

impl Registry {
    /// Plans and proposes until a proposal is accepted, nothing is left to do, or the deadline passes.
    pub fn write<'a>(
        &'a self,
        writer: Writer<'a>,
        planner: &'a mut Planner<'a>,
    ) -> BoxFuture<'a, Result<Committed, WriteError>> {
        if self.is_mirror() {
            return Box::pin(async { Err(WriteError::Refused(super::mirror::read_only())) });
        }
        Box::pin(self.retry_on_conflict(writer, planner))
    }

    async fn retry_on_conflict(
        &self,
        mut writer: Writer<'_>,
        planner: &mut Planner<'_>,
    ) -> Result<Committed, WriteError> {
        let mut retry = Retry::new(self.replica().view(), writer.origin);
        let answers = match writer.origin {
            Origin::Client => Answers::until(writer.deadline),
            _ => Answers::default(),
        };

        for _ in 0..ATTEMPTS_MAX {
            let may_call = !retry.has_turn();
            let attempt = self
                .attempt(&mut writer, retry.view(), planner, &answers, may_call)
                .await;
            let next = match attempt {
                Ok(Some(Attempt {
                    draft: Some(draft),
                    written,
                })) => {
                    self.propose_in_turn(&mut writer, &mut retry, draft, written)
                        .await?
                }
                Ok(Some(Attempt {
                    draft: None,
                    written,
                })) => {
                    self.end_unproposed(&writer, &mut retry, Ok(written))
                        .await?
                }
                Err(refusal) => {
                    self.end_unproposed(&writer, &mut retry, Err(refusal))
                        .await?
                }
                Ok(None) => {
                    retry.yield_turn();
                    Next::Again
                }
            };
            if let Next::Done(committed) = next {
                return Ok(committed);
            }
        }

        Err(WriteError::Refused(StatusError::too_many_requests(
            "the object changes faster than this request could be applied, please try again",
            1,
        )))
    }

    /// Proposes the draft. The write is planned again if it had to wait for its turn, or an expectation has failed.
    async fn propose_in_turn(
        &self,
        writer: &mut Writer<'_>,
        retry: &mut Retry,
        draft: Draft,
        written: Vec<Written>,
    ) -> Result<Next, WriteError> {
        let replica = self.replica();
        super::budget::check(replica, retry.view(), &writer.request.actor, &draft)
            .map_err(WriteError::Refused)?;

        if retry.may_queue()
            && let Some(key) = self.turns().contended(&draft.expectations)
        {
            retry.begin_turn(self.turns().take(key, writer.deadline).await);
            retry.replan(replica.view());
            return Ok(Next::Again);
        }

        let key = match replica
            .propose(writer.request, draft, writer.deadline)
            .await
        {
            Ok(event) => {
                return Ok(Next::Done(Committed {
                    event: Some(event),
                    written,
                }));
            }
            Err(ProposeError::Rejected(Rejection::Expectation { key, .. })) => key,
            Err(error) => return Err(error.into()),
        };

        if !retry.has_turn() && is_shared(&key, &written) {
            retry.begin_turn(self.turns().take(key, writer.deadline).await);
        }
        // This server's own fold has reported the rejection, so its view is past the conflict.
        retry.replan(replica.view());
        Ok(Next::Again)
    }

    /// Ends a write that was refused or has nothing to propose, unless its view proves stale.
    async fn end_unproposed(
        &self,
        writer: &Writer<'_>,
        retry: &mut Retry,
        outcome: Result<Vec<Written>, Refusal>,
    ) -> Result<Next, WriteError> {
        let refusal = outcome.as_ref().err();
        if retry.needs_confirmation() && refusal.is_none_or(depends_on_state) {
            retry.mark_confirmed();
            if let Some(fresh) = self
                .newer_view(retry.view(), refusal, writer.deadline)
                .await?
            {
                retry.replan(fresh);
                return Ok(Next::Again);
            }
        }

        let written = outcome.map_err(|refusal| writer.refused(refusal))?;
        Ok(Next::Done(Committed {
            event: None,
            written,
        }))
    }

    /// A linearizable view, if it is newer than the one on which the write has ended without a proposal.
    async fn newer_view(
        &self,
        view: &View,
        refusal: Option<&Refusal>,
        deadline: Instant,
    ) -> Result<Option<View>, WriteError> {
        match self.replica().linearizable(deadline).await {
            Ok(fresh) if fresh.revision != view.revision => Ok(Some(fresh)),
            Ok(_) => Ok(None),
            // The webhook may have used up the time, and its refusal says more.
            Err(_) if refusal.is_some_and(|it| it.stage == Stage::Webhook) => Ok(None),
            Err(error) => Err(WriteError::Refused(errors::unavailable(&error))),
        }
    }

    /// Plans and admits the writes once. None if admission needs a webhook's answer, and `may_call` is false.
    async fn attempt(
        &self,
        writer: &mut Writer<'_>,
        view: &View,
        planner: &mut Planner<'_>,
        answers: &Answers,
        may_call: bool,
    ) -> Result<Option<Attempt>, Refusal> {
        let plan = planner(view).map_err(|error| Stage::Precondition.refuses(error))?;
        if let Some(revision) = plan.cause {
            writer.request.cause.revision = revision;
        }

        let mut env = self.environment(writer.origin, &writer.request.actor);
        env.dry_run = writer.dry_run;
        env.requester = writer.requester.clone();
        answers.pin(&mut env);

        let mut transaction = Transaction::new(&env, Overlay::new(view.clone()));
        let mut written = Vec::with_capacity(plan.writes.len());
        for (index, write) in plan.writes.into_iter().enumerate() {
            // The deadlines of agents and servers are meant for the log, and are shorter than a webhook may take.
            let started =
                (env.dynamic.has_webhooks && writer.origin != Origin::Client).then(Instant::now);
            let deadline = started.map_or(writer.deadline, |started| started + WEBHOOKS_TIMEOUT);
            let mode = if may_call {
                Webhooks::Call { deadline }
            } else {
                Webhooks::Defer
            };

            answers.begin_write(index);
            let admitted = self.admit(&mut transaction, write, mode, answers).await;
            writer.deadline += started.map_or_default(|started| started.elapsed());
            match admitted? {
                Some(one) => written.push(one),
                None => return Ok(None),
            }
        }

        let Prepared {
            expectations,
            changes,
            ..
        } = transaction.finish();
        let proposes = !changes.is_empty() && !writer.dry_run;
        let draft = proposes.then(|| Draft::objects(plan.intent, expectations, changes));
        Ok(Some(Attempt { draft, written }))
    }

    /// Waits briefly while a plugin says that a create has come too early.
    pub(crate) async fn wait_if_early(
        &self,
        writer: &Writer<'_>,
        kind: &Kind,
        key: &Key,
        object: &Value,
    ) {
        let env = self.environment(writer.origin, &writer.request.actor);
        let request = Attributes {
            kind,
            key,
            verb: Verb::Create,
            subresource: "",
            old: None,
            origin: env.origin,
            actor: &env.actor,
            requester: writer.requester.as_deref(),
            dry_run: writer.dry_run,
            random: &env.random,
        };

        let is_early = || {
            let cluster = Overlay::new(self.replica().view());
            env.plugins
                .matching(&request)
                .any(|plugin| plugin.is_early(&request, object, &cluster))
        };

        let until = writer.deadline.min(Instant::now() + EARLY_WAIT);
        while is_early() && Instant::now() < until {
            sleep(EARLY_POLL).await;
        }
    }
}

impl Writer<'_> {
    fn refused(&self, mut refusal: Refusal) -> WriteError {
        if let Some(requester) = &self.requester {
            refusal.tell(&**requester);
        }
        match (self.origin, refusal.stage) {
            (Origin::Agent, Stage::Policy | Stage::Webhook) => WriteError::Denied(*refusal.status),
            _ => WriteError::Refused(*refusal.status),
        }
    }
}

/// The planned write comes last. Any other object that a proposal expects is shared between writers, such as a quota or a budget.
fn is_shared(key: &Key, written: &[Written]) -> bool {
    !key.hidden() && written.last().is_none_or(|own| own.key != *key)
}

/// A refusal that the request's body alone has decided needs no confirmation. A webhook or a policy may have been deleted already.
fn depends_on_state(refusal: &Refusal) -> bool {
    matches!(refusal.stage, Stage::Policy | Stage::Webhook)
        || !matches!(refusal.status.code, 400 | 406 | 413 | 415)
}
