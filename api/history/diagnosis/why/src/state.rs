//! The present state of an object: how it came to be deleted, what it waits for, and how it was scheduled.

use super::{autoscaling, deletion, pod};
use apiserver::registry::read_at::Moment;
use apiserver::request::RequestContext;
use apiserver::response::past_error;
use audit::viewer::Viewer;
use eventstore::{Key, View};
use protocol::{Actor, ActorKind, ObjectState, WaitReason};
use reconcilers::{Config, Waiting, World};
use seams::blocking;
use shares::Pool;
use std::sync::LazyLock;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use types::error::StatusError;

/// Each explanation takes a core, and memory for an index of the cluster's objects.
const MAX_EXPLANATIONS: usize = 2;
/// For waiting and for reading the past. It is below the time that the command waits for an answer.
const TIME_LIMIT: Duration = Duration::from_secs(20);
/// A message may list a reason for each node.
const MAX_MESSAGE_BYTES: usize = 1_000;

static RUNNING: LazyLock<Pool> = LazyLock::new(|| Pool::new(MAX_EXPLANATIONS));

/// Waits until this server may begin another explanation.
pub(super) async fn turn(call: &RequestContext) -> Result<shares::Share, StatusError> {
    let turn = timeout_at(
        call.deadline.min(Instant::now() + TIME_LIMIT),
        RUNNING.take(call.user.share_holder(), 1),
    );
    turn.await.map_err(|_| {
        StatusError::too_many_requests(
            "this server is busy explaining other objects; try again later",
            5,
        )
    })
}

/// Of a past moment, only the deletion is known. `created` is the revision of the object's creation, or of its oldest retained change.
pub(super) async fn of(
    call: &RequestContext,
    viewer: &Viewer,
    worlds: &crate::Worlds,
    moment: &Moment,
    key: &Key,
    created: Option<u64>,
) -> Result<ObjectState, StatusError> {
    let object = moment.get(key)?;
    let mut state = ObjectState {
        exists: object.is_some(),
        ..ObjectState::default()
    };
    if object.as_ref().is_none_or(|object| object.is_terminating()) {
        state.deletion =
            blocking(|| deletion::of(call, viewer, key, moment.revision())).map_err(past_error)?;
    }
    if object.is_none() || moment.is_past() {
        return Ok(state);
    }
    let deadline = call.deadline.min(Instant::now() + TIME_LIMIT);
    let (view, world) = worlds.current(call.replica().store()).await;
    let view = &view;
    blocking(|| {
        state.waiting = waiting(viewer, &world, key, view);
        state.autoscaling = autoscaling::last_rescale(call, viewer, &world, key)?;
        state.scheduling = match pod::pending(viewer, &world, key, view.time()) {
            None if pod::is_bound(&world, key) => {
                let store = call.replica().store();
                Some(
                    pod::bound(viewer, store, (view, world), key, created, deadline)
                        .map_err(past_error)?,
                )
            }
            pending => pending,
        };
        Ok(state)
    })
}

fn waiting(viewer: &Viewer, world: &World, key: &Key, view: &View) -> Vec<WaitReason> {
    let config = world.config().and_then(|stored| Config::read(stored));
    let reconcilers = reconcilers::all(&config.unwrap_or_default());
    let mut reasons = reconcilers::waiting_for(&reconcilers, world, key, view.time());
    for (_, waiting) in &mut reasons {
        // The decision assumes that its own creation of the pod is admitted.
        if let Waiting::Pod { name, until } = waiting
            && world
                .get(&Key::new("pods", key.namespace.clone(), name.as_str()))
                .is_none()
        {
            *until = "be created";
        }
    }
    let of_reconciler = |(name, waiting): &(&str, Waiting)| {
        let actor = Some(Actor::new(ActorKind::Reconciler, name));
        reason(actor, waiting.name(), viewer.waiting_text(key, waiting))
    };
    let mut items = Vec::from_iter(reasons.iter().map(of_reconciler));
    if let Some(cached) = world.get(key) {
        let of_pod = pod::waiting(world, cached).into_iter();
        items.extend(of_pod.map(|(actor, name, message)| reason(actor, &name, message)));
        let mut known = reasons.iter();
        if cached.object.is_terminating()
            && !cached.meta.finalizers.is_empty()
            && !known.any(|(_, waiting)| matches!(waiting, Waiting::Finalizers { .. }))
        {
            let finalizers = cached
                .meta
                .finalizers
                .iter()
                .map(ToString::to_string)
                .collect();
            let waiting = Waiting::Finalizers { finalizers };
            items.push(reason(None, waiting.name(), waiting.to_string()));
        }
    }
    items
}

fn reason(actor: Option<Actor>, name: &str, mut message: String) -> WaitReason {
    if message.len() > MAX_MESSAGE_BYTES {
        message.truncate(message.floor_char_boundary(MAX_MESSAGE_BYTES));
        message.push('…');
    }
    WaitReason {
        actor,
        reason: name.to_owned(),
        message,
    }
}
