//! `POST /reckon/v1/restore`: makes desired state what it was at a moment, by events like any other; it can itself be undone the same way.
//!
//! What fits goes as one atomic event; the rest follows in events of its own. They have one id, and each names the one before as its cause.
//! One plan is good for many events. Behind them another is made, and holds what waited for them: an owner's new uid is the log's to give, so
//! what it owns can't be planned before it is back.
//!
//! With `?lines=true` the answer comes in lines while it goes on, so that nobody has to guess for how long to wait: the restore's id, how much
//! of it is done after each event, and at the end what is left. One that broke off goes on where its `id` is given.

use super::plan::{self, Left, Scope, Shown, Step};
use super::{reallocate, resume};
use apiserver::registry::read_at::Moment;
use apiserver::request::RequestContext;
use apiserver::request::limits::REQUEST_TIMEOUT;
use apiserver::response::{Reply, propose_error, unavailable};
use bytes::Bytes;
use eventstore::{
    Entry, Expected, Intent, Key, Outcome, Outcomes, Position, Proposal, ProposalId, Rejection,
    Salt, State, View,
};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use kinds::catalog::Catalog;
use kinds::error::StatusError;
use kinds::kind::Nature;
use replica::{Draft, ProposeError, Request};
use seams::blocking;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use uuid::Uuid;

/// Events of one restore, and plans in a row that others' changes made useless.
const EVENTS_MAX: usize = 1_000;
const TRIES_MAX: usize = 50;
/// Changes of one event, which is folded in one go: others' writes wait behind it no longer than behind an entry that is full of single ones.
pub const CHANGES_MAX: usize = 900;
/// Their bytes. The other half of a proposal is for its expectations, and for what exchanges addresses and has to go together.
const BYTES_MAX: usize = Proposal::MOST_BYTES / 2;
/// Lines that wait for a slow reader; then the restore waits too.
const LINES_MAX: usize = 4;
/// An empty line says that it goes on, where there is nothing else to say for so long.
const BEAT: Duration = Duration::from_secs(5);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Asked {
    /// A revision or a time.
    at: String,
    #[serde(default)]
    namespace: Option<String>,
    /// `apps/deployments`
    #[serde(default)]
    resource: Option<String>,
    #[serde(default)]
    name: Option<String>,
    #[serde(default)]
    dry_run: bool,
    /// Of a restore that broke off: it goes on.
    #[serde(default)]
    id: Option<Uuid>,
}

pub(crate) async fn serve(call: &RequestContext) -> Result<Reply, StatusError> {
    if call.info.verb != "create" {
        return Err(StatusError::method_not_allowed());
    }
    let asked: Asked = serde_json::from_slice(&call.body)
        .map_err(|error| StatusError::bad_request(format!("invalid restore request: {error}")))?;
    let scope = scope(&call.catalog, &asked)?;
    let then = Moment::named(call.replica(), &asked.at, call.deadline).await?;
    // One that goes on may have deleted it.
    if asked.id.is_none() {
        known(call, &scope, &then).await?;
    }
    let own = call.with(call.request());
    let mut restore = Restore {
        onto: match asked.dry_run {
            true => Onto::Picture(Box::new(picture(now(call).await?)), call.request()),
            false => Onto::Log(call.request()),
        },
        call: own,
        at: then.revision(),
        then,
        scope,
        dry_run: asked.dry_run,
        restored: BTreeSet::new(),
        revisions: Vec::new(),
        goes_on: false,
        events: 0,
        plans: 0,
        shown: Shown::default(),
        lines: None,
    };
    if let Some(id) = asked.id.filter(|_| !asked.dry_run) {
        let begun = resume::begin(call, id, restore.at, &mut restore.shown).await?;
        restore.onto = Onto::Log(begun.1);
        restore.restored = begun.0.restored;
        restore.revisions = begun.0.revisions;
        restore.goes_on = true;
    }
    if call.query.flag("lines") {
        return Ok(restore.in_lines());
    }
    let mut end = restore.run().await?;
    end["items"] = json!(restore.shown.items);
    Ok(Reply::json(200, &end))
}

/// A restore under way.
struct Restore {
    call: RequestContext,
    at: u64,
    then: Moment,
    scope: Scope,
    dry_run: bool,
    onto: Onto,
    restored: BTreeSet<Key>,
    revisions: Vec<u64>,
    /// It broke off before. Who was asked then may have been at one more event when it was asked for again.
    goes_on: bool,
    events: usize,
    plans: usize,
    /// What was not told yet.
    shown: Shown,
    lines: Option<mpsc::Sender<Value>>,
}

impl Restore {
    /// Goes on in a task of its own, which ends behind an event once nobody reads any more.
    fn in_lines(mut self) -> Reply {
        let (sender, receiver) = mpsc::channel(LINES_MAX);
        self.lines = Some(sender.clone());
        tokio::spawn(async move {
            let last = match self.run().await {
                Ok(end) => end,
                Err(error) => json!({"error": error.to_value()}),
            };
            // Whoever asked may have gone.
            drop(sender.send(last).await);
        });
        let lines = futures::stream::unfold(receiver, |mut receiver| async {
            let line = match timeout(BEAT, receiver.recv()).await {
                Ok(line) => format!("{}\n", line?),
                Err(_) => "\n".to_owned(),
            };
            Some((Ok(Frame::data(Bytes::from(line))), receiver))
        });
        Reply::stream("application/json", StreamBody::new(lines).boxed_unsync())
    }

    /// All of it, and how it ended.
    async fn run(&mut self) -> Result<Value, StatusError> {
        let left = self.carry_out().await;
        let left = left.map_err(|error| partly(error, &self.revisions))?;
        let left: Vec<Value> = left
            .iter()
            .map(|left| json!({"key": left.key.to_string(), "why": left.why}))
            .collect();
        Ok(json!({
            "id": self.id(), "at": self.at, "dryRun": self.dry_run, "revisions": self.revisions, "left": left, "plans": self.plans,
        }))
    }

    /// Plan by plan, until there is nothing more to do; what is left then.
    async fn carry_out(&mut self) -> Result<Vec<Left>, StatusError> {
        self.tell(0).await;
        let mut useless = 0;
        while self.events < EVENTS_MAX {
            let view = match &self.onto {
                Onto::Log(_) => now(&self.call).await?,
                Onto::Picture(state, _) => state.view().clone(),
            };
            self.catch_up()?;
            let plan = blocking(|| {
                plan::plan(&self.call, &view, &self.then, &self.scope, &self.restored)
            })?;
            self.plans += 1;
            if plan.steps.is_empty() {
                return Ok(plan.left.into_iter().chain(plan.waiting).collect());
            }
            let before = self.events;
            self.take_all(plan.steps.into(), plan.waiting.len()).await?;
            useless = if self.events > before { 0 } else { useless + 1 };
            if useless > TRIES_MAX {
                let why = "the restore keeps conflicting with other writes to the same objects; try again";
                return Err(StatusError::new(409, "Conflict", why, Value::Null));
            }
        }
        Err(StatusError::internal(&format!(
            "the restore did not finish within {EVENTS_MAX} events"
        )))
    }

    /// Takes over what was done under its id by whoever was asked before. True: there was something.
    fn catch_up(&mut self) -> Result<bool, StatusError> {
        let Onto::Log(request) = &mut self.onto else {
            return Ok(false);
        };
        if !self.goes_on {
            return Ok(false);
        }
        let store = self.call.replica().store();
        let id = request.audit_id;
        let done = resume::done(store, id, self.at, &self.revisions, &mut self.shown)?;
        let Some(last) = done.revisions.last() else {
            return Ok(false);
        };
        request.cause.revision = request.cause.revision.max(*last);
        self.restored.extend(done.restored);
        self.revisions.extend(done.revisions);
        self.revisions.sort_unstable();
        Ok(true)
    }

    /// A plan's steps, in as many events as they need. What others change meanwhile is left for the next plan.
    async fn take_all(
        &mut self,
        mut steps: VecDeque<Step>,
        waiting: usize,
    ) -> Result<(), StatusError> {
        let mut is_whole = true;
        self.tell(steps.len() + waiting).await;
        while !steps.is_empty() && self.events < EVENTS_MAX {
            self.waited_for()?;
            let event = next(&mut steps, &self.restored);
            is_whole &= steps.is_empty();
            match self.onto.take(&self.call, self.at, &event).await {
                Ok(revision) => {
                    self.events += 1;
                    self.revisions.extend(revision);
                    self.shown.extend(&event);
                    self.restored.extend(event.into_iter().map(|step| step.key));
                    self.tell(steps.len() + waiting).await;
                }
                // It is planned again whole, so that it stays one event.
                Err(ProposeError::Rejected(Rejection::Expectation { .. })) if is_whole => {
                    return Ok(());
                }
                Err(ProposeError::Rejected(Rejection::Expectation { .. }))
                    if self.catch_up()? =>
                {
                    return Ok(());
                }
                Err(ProposeError::Rejected(Rejection::Expectation { key, .. })) => {
                    let expects = |step: &Step| step.expectations.iter().any(|it| it.key == key);
                    let exchanges = event.iter().any(|step| step.exchanges && expects(step));
                    let goes = |step: &Step| expects(step) || (exchanges && step.exchanges);
                    let stay = event.into_iter().chain(steps).filter(|step| !goes(step));
                    steps = stay.collect();
                }
                Err(ProposeError::Rejected(Rejection::NotNow(why))) => {
                    return Err(StatusError::new(409, "Conflict", why, Value::Null));
                }
                Err(error) => return Err(propose_error(error)),
            }
        }
        Ok(())
    }

    /// How far it is, where somebody reads along.
    async fn tell(&mut self, to_do: usize) {
        let Some(lines) = &self.lines else {
            return;
        };
        let done = self.restored.len();
        let line = json!({
            "id": self.id(), "at": self.at, "done": done, "of": done + to_do, "revisions": self.revisions,
            "items": std::mem::take(&mut self.shown.items),
        });
        // Whether anybody reads is asked before the next event.
        drop(lines.send(line).await);
    }

    /// What nobody reads any more ends: somebody may have asked another server to go on with it.
    fn waited_for(&self) -> Result<(), StatusError> {
        match &self.lines {
            Some(lines) if lines.is_closed() => {
                let why = "the restore was stopped because its client disconnected";
                Err(StatusError::timeout(why, 0))
            }
            Some(_) | None => Ok(()),
        }
    }

    fn id(&self) -> Uuid {
        match &self.onto {
            Onto::Log(request) | Onto::Picture(_, request) => request.audit_id,
        }
    }
}

/// What went wrong, and what was done before.
fn partly(mut error: StatusError, revisions: &[u64]) -> StatusError {
    if !revisions.is_empty() {
        error.message += &format!(
            "; the restore was partly applied, in revision {}: run it again to continue, or restore an earlier revision to undo it",
            numbers(revisions)
        );
    }
    error
}

fn numbers(revisions: &[u64]) -> String {
    let revisions: Vec<String> = revisions.iter().map(u64::to_string).collect();
    revisions.join(", ")
}

async fn now(call: &RequestContext) -> Result<View, StatusError> {
    let deadline = Instant::now() + REQUEST_TIMEOUT;
    let view = call.replica().linearizable(deadline).await;
    view.map_err(|error| unavailable(&error))
}

/// What neither is there nor was then is a slip in its name, and not a restore that has nothing to do.
async fn known(call: &RequestContext, scope: &Scope, then: &Moment) -> Result<(), StatusError> {
    let namespace = scope.namespace.as_deref();
    let named = match (&scope.object, namespace) {
        (Some((kind, key)), _) => Some((kind, key.clone())),
        (None, Some(name)) => call
            .catalog
            .by_resource("namespaces")
            .map(|kind| (kind, Key::new(kind.resource(), "", name))),
        (None, None) => None,
    };
    let Some((kind, key)) = named else {
        return Ok(());
    };
    if then.get(&key)?.is_some() || now(call).await?.get(&key).is_some() {
        return Ok(());
    }
    let mut error = StatusError::not_found(&kind.group, &kind.plural, &key.name);
    error.message += &format!(", neither now nor at revision {}", then.revision());
    Err(error)
}

fn scope(catalog: &Catalog, asked: &Asked) -> Result<Scope, StatusError> {
    let object = match (&asked.resource, &asked.name) {
        (None, None) => None,
        (Some(resource), Some(name)) => {
            let kind = catalog.by_resource(resource).ok_or_else(|| {
                StatusError::bad_request(format!("unknown resource {resource:?}"))
            })?;
            if kind.nature == Nature::Observed {
                return Err(StatusError::bad_request(format!(
                    "{resource} cannot be restored, because they hold observed state rather than desired state"
                )));
            }
            let namespace = match (kind.namespaced, asked.namespace.as_deref()) {
                (true, None) => {
                    return Err(StatusError::bad_request(format!(
                        "{resource} are namespaced; specify a namespace"
                    )));
                }
                (true, Some(namespace)) => namespace,
                (false, _) => "",
            };
            Some((
                kind.clone(),
                Key::new(kind.resource(), namespace, name.as_str()),
            ))
        }
        _ => {
            return Err(StatusError::bad_request(
                "resource and name must be specified together",
            ));
        }
    };
    Ok(Scope {
        namespace: asked.namespace.clone().filter(|_| object.is_none()),
        object,
    })
}

/// As many steps as go into one event, one at least. What exchanges something goes together.
fn next(steps: &mut VecDeque<Step>, restored: &BTreeSet<Key>) -> Vec<Step> {
    let (mut bytes, mut changes) = (0, 0);
    let mut event: Vec<Step> = Vec::new();
    while let Some(step) = steps.front() {
        bytes += step.bytes();
        changes += step.changes.len();
        let together = step.exchanges && event.last().is_some_and(|last| last.exchanges);
        let full = bytes > BYTES_MAX || changes > CHANGES_MAX;
        if full && !event.is_empty() && !together {
            break;
        }
        event.extend(steps.pop_front());
    }
    // A namespace that was planned to come in the same event, and came in one before.
    let expectations = event.iter_mut().flat_map(|step| &mut step.expectations);
    for expectation in expectations {
        if expectation.is == Expected::Absent && restored.contains(&expectation.key) {
            expectation.is = Expected::Living;
        }
    }
    event
}

/// Where the events go.
enum Onto {
    /// All of a restore under one id.
    Log(Request),
    /// The state as it would be: a dry run is the same plans, folded by the same apply.
    Picture(Box<State>, Request),
}

impl Onto {
    /// The event's revision; None: there is no such event.
    async fn take(
        &mut self,
        call: &RequestContext,
        at: u64,
        steps: &[Step],
    ) -> Result<Option<u64>, ProposeError> {
        let expectations = steps.iter().flat_map(|step| step.expectations.clone());
        let intent = Intent::Restore { at };
        let draft = Draft::objects(intent, expectations.collect(), reallocate::changes(steps));
        match self {
            Self::Log(request) => {
                let deadline = Instant::now() + REQUEST_TIMEOUT;
                let event = loop {
                    let proposed = call
                        .replica()
                        .propose(request, draft.clone(), deadline)
                        .await;
                    match proposed {
                        // It has begun, and others' writes are no reason to break it off.
                        Err(ProposeError::TooBusy { retry_after_s })
                            if Instant::now() < deadline =>
                        {
                            sleep(Duration::from_secs(retry_after_s.into())).await;
                        }
                        proposed => break proposed?,
                    }
                };
                request.follow(&event, call.replica());
                Ok(Some(event.revision()))
            }
            Self::Picture(state, request) => {
                fold(state, request, draft)?;
                request.attempt += 1;
                Ok(None)
            }
        }
    }
}

fn picture(view: View) -> State {
    State::restore(view, [], [], [], Outcomes::default())
}

fn fold(state: &mut State, request: &Request, draft: Draft) -> Result<(), ProposeError> {
    let Position { term, index } = state.view().position;
    let index = index + 1;
    let proposal = Proposal {
        id: ProposalId {
            uuid: request.audit_id,
            attempt: request.attempt,
        },
        actor: request.actor.clone(),
        cause: request.cause,
        intent: draft.intent,
        first_sent: index,
        salt: Salt::default(),
        expectations: draft.expectations,
        act: draft.act,
    };
    let entry = Entry {
        clock: state.view().clock,
        proposals: vec![proposal],
    };
    let applied = state.apply(Position { term, index }, &entry);
    match applied.outcomes.into_iter().next() {
        Some((_, Outcome::Rejected(rejection))) => Err(ProposeError::Rejected(*rejection)),
        Some((_, Outcome::Accepted { .. })) | None => Ok(()),
    }
}
