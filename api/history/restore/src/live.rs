//! `POST /reckon/v1/restore` and `/restore/upload`: plans and applies until nothing is left to do.
//!
//! A rehearsal on a copy of the state makes every pass first, and a sandbox tries its result. A restore that fits is one atomic event. A larger one takes several, which share an id and each name the previous one as their cause.
//! With `?lines=true` the response streams a JSON line after each event. An interrupted restore is resumed by passing its `id`.

mod rehearsal;
mod waiting;

use super::goal;
use eventstore::Facts;
use past::copy_state;
use restore_rules::Run;
use restore_rules::step::MAX_WAIT_S;
use restore_rules::writes::batch::{detach, next_event};

use super::rights::Rights;
use super::sandbox::Sandbox;
use super::sink::Sink;
use super::terminating::Wait;
use restore_rules::notes::Notes;
use restore_rules::reason::Class;
use restore_rules::step::Step;
use restore_rules::verdict::report::Report;
use restore_rules::writes::Plan;

use super::manifests::Mirrored;
use super::{quota, request, resume};
use admission::write::Origin;
use apiserver::coverage::Point;
use apiserver::filters::mirror;
use apiserver::request::RequestContext;
use apiserver::request::limits::REQUEST_TIMEOUT;
use apiserver::response::{Reply, propose_error, unavailable};
use audit::stored_history;
use audit::viewer::Viewer;
use bytes::Bytes;
use eventstore::{Key, Rejection, View};
use eventstore_disk::ReadBudget;
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use kinds::mask;
use protocol::{RestoreLine, RestoreProgress, RestoreResult, to_line};
use replica::{Draft, ProposeError};
use seams::blocking;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tracing::Instrument;
use types::error::StatusError;
use uuid::Uuid;
use waiting::Patience;

pub use restore_rules::writes::batch::MAX_CHANGES;

/// Events of one restore, and plans in a row that others' changes made useless.
const MAX_EVENTS: usize = 1_000;
const MAX_CONFLICTS: usize = 50;
/// Lines that wait for a slow reader; then the restore waits too.
const MAX_QUEUED_LINES: usize = 4;
/// An empty line says that it goes on, where there is nothing else to say for so long.
const KEEPALIVE: Duration = Duration::from_secs(5);
/// How long it watches for an operator's further deletions after it has cancelled one.
const WATCH: Duration = Duration::from_secs(10);

/// `is_upload`: the past objects come with the request, not from this cluster's history.
pub async fn serve(
    call: &RequestContext,
    is_upload: bool,
    sandbox: Arc<dyn Sandbox>,
) -> Result<Reply, StatusError> {
    if call.info.verb != "create" {
        return Err(StatusError::method_not_allowed());
    }
    let mut body = blocking(|| request::parse(&call.body))?;
    let rights = Rights::new(call, Viewer::of(call).await?);
    let namespace = body.namespace.as_deref().unwrap_or_default();
    rights.check_namespace(namespace).await?;
    let view = now(call).await?;
    if let Some(selection) = body.undo.as_ref().filter(|_| call.registry().is_mirror()) {
        let viewer = &rights.viewer;
        let reader = &stored_history::reader(call, viewer);
        loop {
            let answer =
                blocking(|| super::helm::refer_to_helm(reader, viewer, namespace, selection));
            if !rights.viewer.confirm().await {
                break answer?;
            }
        }
    }
    let goal = goal::of(call, &rights, &mut body, is_upload, &view).await?;
    let mut mirrored = None;
    if call.registry().is_mirror() {
        let then = Point::parse(&body.at)
            .filter(|_| !is_upload)
            .unwrap_or(Point::Revision(goal.since));
        let scope = Key::new("", body.namespace.as_deref().unwrap_or_default(), "");
        mirror::warn(call, &scope, &[[then; 2], [Point::Now; 2]]);
        if body.undo.is_none() {
            for resource in body
                .include
                .iter()
                .map(|it| &*it.resource)
                .chain(body.include.is_empty().then_some(""))
            {
                mirror::check_scope(call, &Key::new(resource, scope.namespace.clone(), ""))?;
            }
        }
        (body.dry_run, mirrored) = (true, Some(Mirrored::new(now(call).await?)));
    }
    let resumed = body.id.filter(|_| !body.dry_run);
    let mut request = call.request();
    request.cause.facts = Facts {
        operation: Some(goal.operation()),
        credential: request.cause.facts.read().credential,
        ..Facts::default()
    }
    .into();
    let call = &call.with(request);
    let own = call.with(call.request());
    let reader = stored_history::reader(call, &rights.viewer);
    let mut restore = Restore {
        sink: match &mirrored {
            Some(it) => Sink::DryRun(Box::new(copy_state(it.before.clone())), call.request()),
            None if body.dry_run => {
                Sink::DryRun(Box::new(copy_state(now(call).await?)), call.request())
            }
            None => Sink::Log(call.request()),
        },
        mirrored,
        call: own,
        rights,
        sandbox,
        written: BTreeSet::new(),

        wait: Wait::new(body.wait_seconds.unwrap_or(MAX_WAIT_S)),
        patience: Patience::new(body.wait_seconds, goal.is_mirror),
        run: Run::new(reader, &view, body, goal)?,
        revisions: Vec::new(),
        is_resumed: false,
        events: 0,
        plans: 0,
        report: Report::default(),
        lines: None,
    };
    if let Some(id) = resumed {
        let intent = restore.run.goal.intent();
        let viewer = &restore.rights.viewer;
        let begun = resume::begin(
            call,
            viewer,
            id,
            (restore.run.goal.at, &intent),
            &mut restore.report,
        )
        .await?;
        restore.sink = Sink::Log(begun.1);
        restore.run.restored = begun.0.restored;
        restore.revisions = begun.0.revisions;
        restore.is_resumed = true;
    }
    if call.query.flag("lines") {
        return Ok(restore.stream());
    }
    let mut end = restore.run().await?;
    end.items = Some(restore.take_items());
    Ok(if restore.masks_secrets() {
        Reply::json(200, &masked(&end))
    } else {
        Reply::json(200, &end)
    })
}

/// A restore under way.
struct Restore {
    call: RequestContext,
    rights: Rights,
    run: Run,
    sink: Sink,
    mirrored: Option<Mirrored>,
    sandbox: Arc<dyn Sandbox>,
    /// The objects of its events so far.
    written: BTreeSet<Key>,
    wait: Wait,
    patience: Patience,

    revisions: Vec<u64>,
    /// It broke off before. Who was asked then may have been at one more event when it was asked for again.
    is_resumed: bool,
    events: usize,
    plans: usize,
    /// What was not told yet.
    report: Report,
    lines: Option<mpsc::Sender<RestoreLine>>,
}

impl Restore {
    /// Goes on in a task of its own, which ends behind an event once nobody reads any more.
    fn stream(mut self) -> Reply {
        let (sender, receiver) = mpsc::channel(MAX_QUEUED_LINES);
        self.lines = Some(sender.clone());
        let masks_secrets = self.masks_secrets();
        let task = async move {
            let last = match self.run().await {
                Ok(end) => RestoreLine::Done(Box::new(end)),
                Err(error) => RestoreLine::Failed {
                    error: error.to_value(),
                },
            };
            // Whoever asked may have gone.
            drop(sender.send(last).await);
        };
        tokio::spawn(ReadBudget::current().scope(task).in_current_span());
        let lines = futures::stream::unfold(receiver, move |mut receiver| async move {
            let line = match timeout(KEEPALIVE, receiver.recv()).await {
                Ok(line) if masks_secrets => to_line(&masked(&line?)),
                Ok(line) => to_line(&line?),
                Err(_) => "\n".to_owned(),
            };
            Some((Ok(Frame::data(Bytes::from(line))), receiver))
        });
        Reply::stream("application/json", StreamBody::new(lines).boxed_unsync())
    }

    async fn run(&mut self) -> Result<RestoreResult, StatusError> {
        let untried = if self.revisions.is_empty() {
            self.rehearse().await?
        } else {
            None
        };
        let last = self.plan_and_apply().await;
        let mut last = last.map_err(|error| self.with_progress(error))?;
        self.wait.note_timeouts(&mut last);
        let manifests = match (&self.mirrored, &self.sink) {
            (Some(mirrored), Sink::DryRun(after, _)) => Some(blocking(|| {
                mirrored.manifests(&self.call, &self.rights.viewer, after.view(), &mut last)
            })?),
            _ => None,
        };
        Ok(RestoreResult {
            id: self.id(),
            revisions: self.revisions.clone(),
            plans: self.plans,
            untried: untried.map(|why| why.to_string()),
            only_readable: !self.rights.viewer.sees_everything()
                && self.run.request.include.is_empty(),

            manifests: manifests.map(Box::new),
            ..self.run.result(last, &self.rights)
        })
    }

    /// Returns the notes of the last plans, which have nothing to do and nothing to wait for.
    async fn plan_and_apply(&mut self) -> Result<Notes, StatusError> {
        self.send_progress(0).await;
        let (mut conflicts, mut has_watched) = (0, false);
        while self.events < MAX_EVENTS {
            let view = match &self.sink {
                Sink::Log(_) => now(&self.call).await?,
                Sink::DryRun(state, _) => state.view().clone(),
            };
            self.catch_up()?;
            let mut plan = self.allowed_plan(&view).await?;
            self.plans += usize::from(!self.run.has_reached_pods());
            self.run.accept(&mut plan);
            if self.run.request.wait_seconds.is_none() {
                self.wait.allow_grace(plan.grace_s);
            }
            if plan.steps.is_empty() {
                if let Some(awaited) = self.awaited(&plan) {
                    self.wait_for(awaited, &view).await?;
                    continue;
                }
                if self.run.must_watch() {
                    if !std::mem::replace(&mut has_watched, true) {
                        tokio::time::sleep(
                            self.run
                                .request
                                .wait_seconds
                                .map_or(WATCH, |limit| WATCH.min(Duration::from_secs(limit))),
                        )
                        .await;
                        continue;
                    }
                    blocking(|| self.run.recheck(&self.rights, &mut plan.notes))?;
                }
                match self.run.end_stage(plan.notes) {
                    Some(last) => return Ok(last),
                    None => continue,
                }
            }
            let before = self.events;
            let waiting = plan.notes.of(&[Class::Waiting]).count();
            self.apply_steps(plan.steps.into(), waiting, &view).await?;
            conflicts = if self.events > before {
                0
            } else {
                conflicts + 1
            };
            if conflicts > MAX_CONFLICTS {
                let why = "the restore keeps conflicting with other writes to the same objects; try again";
                return Err(StatusError::new(409, "Conflict", why, Value::Null));
            }
        }
        Err(StatusError::internal(&format!(
            "the restore did not finish within {MAX_EVENTS} events"
        )))
    }

    /// A plan of the writes that the user may make.
    async fn allowed_plan(&mut self, view: &View) -> Result<Plan, StatusError> {
        for _ in 0..MAX_CONFLICTS {
            let plan = blocking(|| self.plan(view));
            let requester = &self.call.requester;
            if requester.has_questions() {
                requester.answer_questions().await;
                continue;
            }
            if self.rights.viewer.confirm().await {
                continue;
            }
            let plan = plan?;
            if self.rights.admit(&plan, view).await? {
                return Ok(plan);
            }
        }
        let why =
            "admission keeps refusing further objects of the restore; restore fewer at a time";
        Err(StatusError::new(409, "Conflict", why, Value::Null))
    }

    fn plan(&mut self, view: &View) -> Result<Plan, StatusError> {
        let registry = self.call.registry();
        let mut env = registry.environment(Origin::Restore, &self.call.request().actor);
        env.requester = Some(self.call.requester.clone());
        self.run.plan(&env, &self.rights, view)
    }

    /// The proposal of one event. `view` is its plan's.
    fn draft(&self, event: &[Step], view: &View) -> Result<Draft, StatusError> {
        let mut expectations =
            Vec::from_iter(event.iter().flat_map(|step| step.expectations.clone()));
        let mut changes = self.run.changes(event)?;
        if !self.rights.viewer.is_administrator() {
            let charges = blocking(|| quota::charges(&self.call, view, event, &changes))?;
            expectations.extend(charges.expectations);
            changes.extend(charges.changes);
        }
        Ok(Draft::objects(
            self.run.goal.intent(),
            expectations,
            changes,
        ))
    }

    /// Takes over what was done under its id by whoever was asked before. True: there was something.
    fn catch_up(&mut self) -> Result<bool, StatusError> {
        let intent = self.run.goal.intent();
        let Sink::Log(request) = &mut self.sink else {
            return Ok(false);
        };
        if !self.is_resumed {
            return Ok(false);
        }
        let store = self.call.replica().store();
        let id = request.audit_id;
        let done = resume::done(
            store,
            &self.rights.viewer,
            id,
            (self.run.goal.at, &intent),
            &self.revisions,
            &mut self.report,
        )?;
        let Some(last) = done.revisions.last() else {
            return Ok(false);
        };
        request.cause.revision = request.cause.revision.max(*last);
        self.run.restored.extend(done.restored);
        self.revisions.extend(done.revisions);
        self.revisions.sort_unstable();
        Ok(true)
    }

    /// A plan's steps, in as many events as they need. What others change meanwhile is left for the next plan.
    async fn apply_steps(
        &mut self,
        mut steps: VecDeque<Step>,
        waiting: usize,
        view: &View,
    ) -> Result<(), StatusError> {
        let (mut is_whole, mut created) = (true, BTreeSet::new());
        self.send_progress(steps.len() + waiting).await;
        while !steps.is_empty() && self.events < MAX_EVENTS {
            self.check_client_connected()?;
            let mut event = next_event(&mut steps, &self.run.restored);
            detach(&mut event, &created)?;
            is_whole &= steps.is_empty();
            let draft = self.draft(&event, view)?;
            match self.sink.apply(&self.call, draft).await {
                Ok(revision) => {
                    self.events += 1;
                    self.revisions.extend(revision);
                    self.report.extend(&event);
                    self.written
                        .extend(event.iter().map(|step| step.key.clone()));
                    created.extend(event.iter().filter_map(Step::chosen_uid));
                    self.mirrored.iter_mut().for_each(|it| it.record(&event));
                    self.run.record(event);
                    self.send_progress(steps.len() + waiting).await;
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
                    // Only a step that no other relies on can be left to the next plan.
                    if self.run.goal.is_undo()
                        || !event
                            .iter()
                            .any(|step| step.key == key && step.is_independent())
                    {
                        return Ok(());
                    }
                    steps = event
                        .into_iter()
                        .chain(steps)
                        .filter(|step| step.key != key)
                        .collect();
                }
                Err(ProposeError::Rejected(Rejection::NotNow(why))) => {
                    return Err(StatusError::new(409, "Conflict", why, Value::Null));
                }
                Err(error) => return Err(propose_error(error)),
            }
        }
        Ok(())
    }

    async fn send_progress(&mut self, to_do: usize) {
        let line = self.progress(to_do);
        self.send(line).await;
    }

    fn masks_secrets(&self) -> bool {
        self.call.query.flag("maskSecrets")
    }

    /// The items that are about to be sent. It records the reads of the Secrets whose values they show.
    fn take_items(&mut self) -> Vec<protocol::RestoreItem> {
        let items = std::mem::take(&mut self.report.items);
        if self.masks_secrets() {
            return items;
        }

        let keys = items
            .iter()
            .filter(|item| !item.diff.is_empty())
            .map(|item| Key::from(&item.key));
        let shown = Vec::from_iter(keys.filter(|key| !self.rights.viewer.masks(key)));
        self.call
            .registry()
            .access_log()
            .read(&self.call.sender(), &shown, "restore");
        items
    }

    /// A line of the stream. It takes the items that were not sent yet.
    fn progress(&mut self, to_do: usize) -> RestoreProgress {
        let items = match self.lines {
            Some(_) => self.take_items(),
            None => Vec::new(),
        };
        let done = self.run.restored.len();
        RestoreProgress {
            id: self.id(),
            at: self.run.goal.at,
            done,
            of: done + to_do,
            revisions: self.revisions.clone(),
            items,
            waiting_for: None,
        }
    }

    async fn send(&self, line: RestoreProgress) {
        if let Some(lines) = &self.lines {
            // A disconnected client is noticed before the next event.
            drop(lines.send(RestoreLine::Progress(line)).await);
        }
    }

    /// What nobody reads any more ends: somebody may have asked another server to go on with it.
    fn check_client_connected(&self) -> Result<(), StatusError> {
        match &self.lines {
            Some(lines) if lines.is_closed() => {
                let why = "the restore was stopped because its client disconnected";
                Err(StatusError::timeout(why, 0))
            }
            Some(_) | None => Ok(()),
        }
    }

    fn id(&self) -> Uuid {
        match &self.sink {
            Sink::Log(request) | Sink::DryRun(_, request) => request.audit_id,
        }
    }

    /// Adds to an error what was done before it.
    fn with_progress(&self, mut error: StatusError) -> StatusError {
        if self.revisions.is_empty() {
            return error;
        }
        // A team is authorized only in its namespace.
        let namespace = self
            .run
            .request
            .namespace
            .as_ref()
            .filter(|_| !self.rights.viewer.is_administrator());
        error.message += &format!(
            "; the restore was partly applied, in revision {}: run it again to continue, or take it back with 'reckon undo --id {}{}'",
            numbers(&self.revisions),
            self.id(),
            namespace.map_or(String::new(), |name| format!(" -n {name}"))
        );
        error
    }
}

fn masked(answer: &impl Serialize) -> Value {
    let mut value = json!(answer);
    mask::answer(&mut value);
    value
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
