//! Runs the package `diagnosis` for one object, and for `GET /reckon/v1/faults`.

use std::cell::LazyCell;
use std::time::Duration;

use apiserver::registry::read_at::Moment;
use apiserver::request::RequestContext;
use apiserver::response::Reply;
use diagnosis::{Case, Reader, Sandbox, Scene, survey};
use eventstore::Key;
use futures::future::{join, join_all};
use past::Read;
use protocol::{Diagnosis, FaultGroup};
use seams::blocking;
use tokio::time::Instant;

use super::records::Stored;
use super::{log, server_events, state};
use crate::Worlds;
use audit::compare::moment_or_now;
use audit::query::{number, unseen_revision};
use audit::unseen;
use audit::viewer::Viewer;

/// Below the time that the command waits for an answer.
const TIME_LIMIT: Duration = Duration::from_secs(15);
/// For all trials of one request.
const TRIAL_TIME: Duration = Duration::from_secs(8);

const MAX_FURTHER_EVENTS: usize = 200;

pub(super) struct Inquiry<'a> {
    pub call: &'a RequestContext,
    pub viewer: &'a Viewer,
    pub worlds: &'a Worlds,
    pub moment: &'a Moment,
}

/// `?[namespace=][&at=][&affectedBy=[&alsoBy=][&baseline=]][&probes=true]`
pub async fn faults(call: &RequestContext, viewer: &Viewer, worlds: &Worlds) -> Read<Reply> {
    let (moment, namespace) = (
        &moment_or_now(call, call.query.text("at")).await?,
        call.query.text("namespace"),
    );
    viewer.require_collection("pods", namespace).await?;
    let own = Key::namespace_object(namespace);
    if !namespace.is_empty()
        && viewer.sees_at(&own, moment.revision())
        && moment.get(&own)?.is_none()
    {
        return Err(types::error::StatusError::bad_request(format!(
            "the namespace {namespace:?} does not exist at that moment"
        )));
    }
    let event = |revision| {
        Stored::new(call, viewer, None, call.deadline)
            .event(Some(revision))?
            .ok_or_else(|| unseen_revision(call, revision))
    };
    let events = affected_by(call)?
        .into_iter()
        .map(event)
        .collect::<Read<Vec<_>>>()?;
    let (inquiry, turn) = (
        &Inquiry {
            call,
            viewer,
            worlds,
            moment,
        },
        state::turn(call).await?,
    );
    let question = survey::Question {
        namespace,
        affected_by: &events,
        baseline: number(call, "baseline")?,
        wants_probes: call.query.flag("probes"),
    };
    let (mut faults, groups) = inquiry
        .run(namespace, |scene, sandboxes| {
            survey::of(scene, question, sandboxes)
        })
        .await?;
    drop(turn);
    let groups = groups.into_iter().map(
        |survey::Group {
             case,
             state,
             affected,
         }| async move {
            FaultGroup {
                key: case.key().into(),
                state,
                affected,
                diagnosis: inquiry.close(case).await,
            }
        },
    );
    faults.groups = join_all(groups).await;
    let scope = &eventstore::Key::new("", call.query.text("namespace"), "");
    faults
        .unseen
        .retain(|it| it.reason != protocol::UnseenReason::Scope);
    faults.unseen.extend(unseen::unrecorded(
        call,
        scope,
        &(faults.revision..=faults.revision),
    ));
    Ok(Reply::json(200, &faults))
}

fn affected_by(call: &RequestContext) -> Read<Vec<u64>> {
    let further = call
        .query
        .text("alsoBy")
        .split_terminator(',')
        .map(str::parse);
    let further = further.collect::<Result<Vec<u64>, _>>().ok();
    let further = further
        .filter(|it| it.len() <= MAX_FURTHER_EVENTS)
        .ok_or_else(|| {
            let why = format!(
                "alsoBy must have at most {MAX_FURTHER_EVENTS} revisions, separated by commas"
            );
            types::error::StatusError::bad_request(why)
        })?;
    Ok(number(call, "affectedBy")?
        .into_iter()
        .chain(further)
        .collect())
}

impl Inquiry<'_> {
    pub async fn open(&self, key: &Key) -> Read<Option<Case>> {
        self.run(&key.namespace, |scene, sandboxes| {
            Case::open(scene, key, sandboxes)
        })
        .await
    }

    pub async fn close(&self, mut case: Case) -> Diagnosis {
        let Self {
            call,
            viewer,
            moment,
            ..
        } = *self;
        let [own, root] = case.runs().map(|run| log::of(call, run, moment));
        let logs = join(own, root).await.into();
        let searched = case.searched_from()..=moment.revision();
        let mut gaps = unseen::unrecorded(call, case.key(), &searched);
        gaps.retain(|it| it.reason == protocol::UnseenReason::Gap);
        case.add_unseen(gaps);
        let mut diagnosis =
            blocking(|| case.close(&Stored::new(call, viewer, None, call.deadline), logs));
        server_events::add(call, moment.revision(), &mut diagnosis).await;
        diagnosis
    }

    /// An empty namespace stands for the cluster.
    async fn run<T>(
        &self,
        namespace: &str,
        work: impl FnOnce(Scene, &dyn Fn() -> Option<Box<dyn Sandbox>>) -> Read<T>,
    ) -> Read<T> {
        let Self {
            call,
            viewer,
            worlds,
            moment,
        } = *self;
        let (store, deadline) = (
            call.replica().store(),
            call.deadline.min(Instant::now() + TIME_LIMIT),
        );
        // Controllers that have panicked or hung would do the same here.
        let may_decide = call.replica().controllers().fault().is_none();
        let present = if may_decide && !moment.is_past() {
            Some(worlds.current(store).await)
        } else {
            None
        };
        let view = match moment {
            Moment::Now(view) => Some(present.as_ref().map_or(view, |(view, _)| view)),
            Moment::Past { .. } => None,
        };
        let (at, time) = (
            view.map_or(moment.revision(), |it| it.revision),
            moment.time()?.unwrap_or(call.replica().now()),
        );
        blocking(|| {
            let records = Stored::new(
                call,
                viewer,
                present.as_ref().map(|(_, world)| world),
                deadline,
            );
            let scope = replay::Scope {
                catalog: &call.catalog,
                namespaces: &[namespace],
            };
            let sandbox = LazyCell::new(|| {
                let deadline = may_decide.then(|| deadline.min(Instant::now() + TRIAL_TIME))?;
                let (view, world) = present
                    .clone()
                    .or_else(|| replay::state_at(store, at, scope, deadline).ok())?;
                Some((worlds.new_sandbox)(call.registry(), view, world, deadline))
            });
            work(
                Scene {
                    reader: &Reader::new(&records),
                    at,
                    time,
                    view,
                },
                &|| sandbox.as_ref().map(|it| it.fork()),
            )
        })
    }
}
