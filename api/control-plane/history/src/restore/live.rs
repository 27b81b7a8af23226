//! `POST /reckon/v1/restore` and `/restore/upload`: plans and applies until nothing is left to do.
//!
//! A restore that fits is one atomic event. A larger one takes several, which share an id and each name the previous one as their cause.
//! With `?lines=true` the response streams a JSON line after each event. An interrupted restore is resumed by passing its `id`.

use super::batch::{detach, next_event};
use super::goal::Goal;
use super::plan::{Inputs, plan};
use super::report::Report;
use super::rights::Rights;
use super::sink::{Sink, copy_state};
use super::step::{Action, Note, Plan, Restored, Step};
use super::terminating::{MAX_WAIT_S, Wait};
use super::volumes::{CLAIMS, VOLUMES};
use super::writers::Writers;
use super::{manifests, quota, reallocate, request, resume};
use crate::audit::viewer::Viewer;
use admission::write::Origin;
use apiserver::filters::mirror::{self, Point};
use apiserver::registry::backup_source::BackupSource;
use apiserver::request::RequestContext;
use apiserver::request::limits::REQUEST_TIMEOUT;
use apiserver::response::{Reply, propose_error, unavailable};
use bytes::Bytes;
use eventstore::{Rejection, View};
use eventstore_disk::ReadBudget;
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use protocol::{RestoreLine, RestoreProgress, RestoreRequest, RestoreResult, to_line};
use replica::{Draft, ProposeError};
use seams::blocking;
use serde_json::Value;
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tracing::Instrument;
use types::error::StatusError;
use uuid::Uuid;

pub use super::batch::MAX_CHANGES;

/// Events of one restore, and plans in a row that others' changes made useless.
const MAX_EVENTS: usize = 1_000;
const MAX_CONFLICTS: usize = 50;
/// Lines that wait for a slow reader; then the restore waits too.
const MAX_QUEUED_LINES: usize = 4;
/// An empty line says that it goes on, where there is nothing else to say for so long.
const KEEPALIVE: Duration = Duration::from_secs(5);

/// `is_upload`: the past objects come with the request, not from this cluster's history.
pub(crate) async fn serve(call: &RequestContext, is_upload: bool) -> Result<Reply, StatusError> {
    if call.info.verb != "create" {
        return Err(StatusError::method_not_allowed());
    }
    let mut body = blocking(|| request::parse(&call.body))?;
    let rights = Rights::new(call, Viewer::of(call).await?);
    let namespace = body.namespace.as_deref().unwrap_or_default();
    rights.check_namespace(namespace).await?;
    let goal = Goal::new(call, &rights, &mut body, is_upload, &now(call).await?).await?;
    let mut mirrored = None;
    if call.registry().is_mirror() {
        let then = Point::parse(&body.at)
            .filter(|_| !is_upload)
            .unwrap_or(Point::Revision(goal.since));
        mirror::warn(call, None, &[[then; 2], [Point::Now; 2]]);
        (body.dry_run, mirrored) = (true, Some(now(call).await?));
    }
    let resumed = body.id.filter(|_| !body.dry_run);
    let own = call.with(call.request());
    let mut restore = Restore {
        sink: match &mirrored {
            Some(view) => Sink::DryRun(Box::new(copy_state(view.clone())), call.request()),
            None if body.dry_run => {
                Sink::DryRun(Box::new(copy_state(now(call).await?)), call.request())
            }
            None => Sink::Log(call.request()),
        },
        mirrored,
        call: own,
        rights,
        goal,
        restored: Restored::new(),
        wait: Wait::new(body.wait_seconds.unwrap_or(MAX_WAIT_S)),
        request: body,
        warnings: Vec::new(),
        without_data: Vec::new(),
        live_state: Vec::new(),
        conflicts: Vec::new(),
        revisions: Vec::new(),
        is_resumed: false,
        events: 0,
        plans: 0,
        report: Report::default(),
        lines: None,
    };
    if let Some(id) = resumed {
        let intent = restore.goal.intent();
        let viewer = &restore.rights.viewer;
        let begun = resume::begin(
            call,
            viewer,
            id,
            (restore.goal.at, &intent),
            &mut restore.report,
        )
        .await?;
        restore.sink = Sink::Log(begun.1);
        restore.restored = begun.0.restored;
        restore.revisions = begun.0.revisions;
        restore.is_resumed = true;
    }
    if call.query.flag("lines") {
        return Ok(restore.stream());
    }
    let mut end = restore.run().await?;
    end.items = Some(restore.take_items());
    Ok(Reply::json(200, &end))
}

/// A restore under way.
struct Restore {
    call: RequestContext,
    rights: Rights,
    request: RestoreRequest,
    goal: Goal,
    sink: Sink,
    /// In a mirror: the state that the dry run began with.
    mirrored: Option<View>,
    restored: Restored,
    wait: Wait,
    warnings: Vec<Note>,
    without_data: Vec<Note>,
    live_state: Vec<Note>,
    conflicts: Vec<Note>,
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
        let task = async move {
            let last = match self.run().await {
                Ok(end) => RestoreLine::Done(end),
                Err(error) => RestoreLine::Failed {
                    error: error.to_value(),
                },
            };
            // Whoever asked may have gone.
            drop(sender.send(last).await);
        };
        tokio::spawn(ReadBudget::current().scope(task).in_current_span());
        let lines = futures::stream::unfold(receiver, |mut receiver| async {
            let line = match timeout(KEEPALIVE, receiver.recv()).await {
                Ok(line) => to_line(&line?),
                Err(_) => "\n".to_owned(),
            };
            Some((Ok(Frame::data(Bytes::from(line))), receiver))
        });
        Reply::stream("application/json", StreamBody::new(lines).boxed_unsync())
    }

    async fn run(&mut self) -> Result<RestoreResult, StatusError> {
        let last = self.plan_and_apply().await;
        let last = last.map_err(|error| with_progress(error, self.id(), &self.revisions))?;
        let timed_out = last
            .terminating
            .into_iter()
            .map(|note| self.wait.timed_out(note));
        let mut left = Vec::from_iter(timed_out.chain(last.skipped).chain(last.waiting));
        self.without_data
            .retain(|note| left.iter().all(|other| other.key != note.key));
        left.append(&mut self.without_data);
        left.append(&mut self.goal.unserved);
        self.warnings.extend(last.warnings);
        let manifests = match (&self.mirrored, &self.sink) {
            (Some(before), Sink::DryRun(after, _)) => Some(blocking(|| {
                manifests::of(
                    &self.call,
                    &self.rights.viewer,
                    [before, after.view()],
                    &self.restored,
                    &mut self.warnings,
                )
            })?),
            _ => None,
        };
        let notes = |notes: &[Note]| Vec::from_iter(self.rights.shown(notes).map(Note::describe));
        Ok(RestoreResult {
            id: self.id(),
            at: self.goal.at,
            dry_run: self.request.dry_run,
            revisions: self.revisions.clone(),
            left: notes(&left),
            plans: self.plans,
            warnings: notes(&self.warnings),
            live_state: notes(&self.live_state),
            differences: notes(&last.differences),
            undone: self
                .goal
                .undo
                .iter()
                .flat_map(|undo| undo.events.clone())
                .collect(),
            conflicts: notes(&self.conflicts),
            only_readable: !self.rights.viewer.sees_everything() && self.request.include.is_empty(),
            source: self.goal.source.as_ref().map(BackupSource::backup),
            manifests: manifests.map(Box::new),
            items: None,
        })
    }

    /// Returns the first plan that has nothing to do and nothing to wait for.
    async fn plan_and_apply(&mut self) -> Result<Plan, StatusError> {
        self.send_progress(0).await;
        let mut conflicts = 0;
        while self.events < MAX_EVENTS {
            let view = match &self.sink {
                Sink::Log(_) => now(&self.call).await?,
                Sink::DryRun(state, _) => state.view().clone(),
            };
            self.catch_up()?;
            let mut plan = self.allowed_plan(&view).await?;
            self.plans += 1;
            add_new(&mut self.warnings, &mut plan.notices);
            add_new(&mut self.without_data, &mut plan.without_data);
            add_new(&mut self.conflicts, &mut plan.conflicts);
            add_new(&mut self.live_state, &mut plan.live_state);
            if plan.steps.is_empty() {
                if !plan.terminating.is_empty() && !self.wait.is_over() {
                    self.wait_for(plan.terminating, &view).await?;
                    continue;
                }
                return Ok(plan);
            }
            let before = self.events;
            self.apply_steps(plan.steps.into(), plan.waiting.len(), &view)
                .await?;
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

    /// Waits until it is worth planning again. A dry run goes on as if the objects were gone.
    async fn wait_for(&mut self, objects: Vec<Note>, view: &View) -> Result<(), StatusError> {
        if self.request.dry_run {
            let gone = self.sink.assume_gone(self.goal.at, &objects);
            gone.map_err(propose_error)?;
            self.events += 1;
            // The restore's own deletions are among its items already.
            let others = objects
                .into_iter()
                .filter(|note| !self.restored.contains_key(&note.key));
            self.warnings
                .extend(others.map(|note| self.wait.assumed_gone(note)));
            return Ok(());
        }
        let mut line = self.progress(objects.len());
        line.waiting_for = Some(objects.iter().map(|note| note.key.to_string()).collect());
        self.send(line).await;
        self.wait
            .until_changed(self.call.replica(), view, &objects)
            .await;
        self.check_client_connected()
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
        let (goal, writers) = (&mut self.goal, Writers::new(self.call.replica().store()));
        let mut catalog =
            goal.catalog
                .build(registry.catalogs(), &goal.past, view, Some(&goal.scope))?;
        let (mut conflicts, mut merged) = (Vec::new(), BTreeSet::new());
        if let Some(undo) = &mut goal.undo {
            let inverse = undo.invert(&catalog, &writers, view, &self.restored, &mut goal.scope)?;
            add_new(&mut self.warnings, &mut undo.outside);
            (goal.past, conflicts, merged) = (inverse.past, inverse.conflicts, inverse.merged);
            if !conflicts.is_empty() && !undo.skip_conflicts {
                return Ok(Plan {
                    conflicts,
                    ..Plan::default()
                });
            }
        } else {
            goal.scope.expand(&catalog, &goal.past, view)?;
        }
        // The scope may now cover more definitions.
        if !goal.scope.is_whole {
            catalog =
                goal.catalog
                    .build(registry.catalogs(), &goal.past, view, Some(&goal.scope))?;
        }
        let mut env = registry.environment(Origin::Restore, &self.call.request().actor);
        env.requester = Some(self.call.requester.clone());
        let plan = plan(&Inputs {
            env: &env,
            rights: &self.rights,
            catalog: &catalog,
            view,
            past: &goal.past,
            since: goal.since,
            is_upload: goal.source.is_some(),
            merged: &merged,
            writers: &writers,
            scope: &goal.scope,
            restored: &self.restored,
            request: &self.request,
        })?;
        Ok(Plan { conflicts, ..plan })
    }

    /// The proposal of one event. `view` is its plan's.
    fn draft(&self, event: &[Step], view: &View) -> Result<Draft, StatusError> {
        let mut expectations =
            Vec::from_iter(event.iter().flat_map(|step| step.expectations.clone()));
        let mut changes = reallocate::changes(event);
        if !self.rights.viewer.is_administrator() {
            let charges = blocking(|| quota::charges(&self.call, view, event, &changes))?;
            expectations.extend(charges.expectations);
            changes.extend(charges.changes);
        }
        Ok(Draft::objects(self.goal.intent(), expectations, changes))
    }

    /// Takes over what was done under its id by whoever was asked before. True: there was something.
    fn catch_up(&mut self) -> Result<bool, StatusError> {
        let intent = self.goal.intent();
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
            (self.goal.at, &intent),
            &self.revisions,
            &mut self.report,
        )?;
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
            let mut event = next_event(&mut steps, &self.restored);
            detach(&mut event, &created)?;
            is_whole &= steps.is_empty();
            let draft = self.draft(&event, view)?;
            match self.sink.apply(&self.call, draft).await {
                Ok(revision) => {
                    self.events += 1;
                    self.revisions.extend(revision);
                    self.report.extend(&event);
                    created.extend(event.iter().filter_map(Step::chosen_uid));
                    event.retain(|step| !step.is_silent);
                    self.restored
                        .extend(event.into_iter().map(|step| (step.key, step.action)));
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
                    let is_independent = |step: &Step| {
                        step.action != Action::Create
                            && !step.swaps_claims
                            && !matches!(&*step.key.resource, CLAIMS | VOLUMES)
                    };
                    if self.goal.undo.is_some()
                        || !event
                            .iter()
                            .any(|step| step.key == key && is_independent(step))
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

    /// The items that are about to be sent. Their diffs show the values of Secrets.
    fn take_items(&mut self) -> Vec<protocol::RestoreItem> {
        let items = std::mem::take(&mut self.report.items);
        let keys = items
            .iter()
            .filter(|item| !item.diff.is_empty())
            .map(|item| eventstore::Key::from(&item.key));
        let shown = Vec::from_iter(keys.filter(|key| !self.rights.viewer.masks(key)));
        self.call
            .registry()
            .access_log()
            .read(&self.call.request().actor, &shown, "restore");
        items
    }

    /// A line of the stream. It takes the items that were not sent yet.
    fn progress(&mut self, to_do: usize) -> RestoreProgress {
        let items = match self.lines {
            Some(_) => self.take_items(),
            None => Vec::new(),
        };
        let done = self.restored.len();
        RestoreProgress {
            id: self.id(),
            at: self.goal.at,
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
}

/// Moves into `known` the notes that an earlier plan has not given.
fn add_new(known: &mut Vec<Note>, notes: &mut Vec<Note>) {
    let given: BTreeSet<_> = known.iter().map(|it| (&it.key, &it.why)).collect();
    notes.retain(|it| !given.contains(&(&it.key, &it.why)));
    known.append(notes);
}

/// What went wrong, and what was done before.
fn with_progress(mut error: StatusError, id: Uuid, revisions: &[u64]) -> StatusError {
    if !revisions.is_empty() {
        error.message += &format!(
            "; the restore was partly applied, in revision {}: run it again to continue, or take it back with 'reckon undo --id {id}'",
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
