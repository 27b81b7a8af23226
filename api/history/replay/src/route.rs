//! `GET /reckon/v1/replay`: replays this server's history, and answers in JSON lines. It stops when its client disconnects.

use super::{Replay, Request};
use apiserver::request::RequestContext;
use apiserver::response::{Reply, unavailable};
use audit::viewer::Viewer;
use bytes::Bytes;
use eventstore_disk::ReadBudget;
use futures::StreamExt;
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use protocol::to_line;
use shares::Pool;
use std::sync::LazyLock;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tracing::Instrument;
use types::error::StatusError;

/// Each replay takes a core, and memory for a copy of the cluster's objects. One user gets half of them.
const MAX_REPLAYS: usize = 4;

static RUNNING: LazyLock<Pool> = LazyLock::new(|| Pool::new(MAX_REPLAYS));

/// A replay cannot go back, so the authorizers that must be waited for are asked beforehand about the request's namespace.
async fn confirm_rights(call: &RequestContext, viewer: &Viewer) {
    let namespace = call.query.text("namespace");
    loop {
        for kind in call.catalog.stored() {
            let namespace = if kind.namespaced { namespace } else { "" };
            viewer.sees_collection(&kind.resource().into(), &namespace.into());
        }
        viewer.sees_removed_values(namespace);
        if !viewer.confirm().await {
            return;
        }
    }
}

/// `?[from=][&to=][&controller=][&breakOn=KIND/NAME][&namespace=][&verbose=true][&showSecrets=true]`
pub async fn serve(call: &RequestContext, viewer: &Viewer) -> Result<Reply, StatusError> {
    let replica = call.replica();
    let current = replica.linearizable(call.deadline).await;
    current.map_err(|error| unavailable(&error))?;
    let text = |name| {
        call.query
            .get(name)
            .filter(|text| !text.is_empty())
            .map(str::to_owned)
    };
    let request = Request {
        from: text("from"),
        to: text("to"),
        controller: text("controller"),
        break_on: text("breakOn"),
        namespace: text("namespace"),
        verbose: call.query.flag("verbose"),
        show_secrets: call.query.flag("showSecrets"),
    };
    let replay = Replay::new(
        replica.store().clone(),
        call.catalog.clone(),
        viewer.clone(),
        true,
        &request,
        replica.now(),
    )?;
    if let Some(key) = replay.breakpoint() {
        viewer.require(key).await?;
    }
    confirm_rights(call, viewer).await;
    let permit = RUNNING
        .try_take(call.user.share_holder(), 1)
        .ok_or_else(|| {
            let message =
                "this server is already running this user's share of replays; try again later";
            StatusError::too_many_requests(message, 5)
        })?;
    let worker = replica.seams().runtime.worker("replay");
    let worker = worker.map_err(|error| StatusError::internal(&error.to_string()))?;
    let (sender, receiver) = mpsc::channel(Replay::MAX_QUEUED_LINES);
    let task = async move {
        // The response ends only after the permit is free, so that a client's next replay finds it.
        replay.run(worker, sender.clone()).await;
        drop(permit);
    };
    tokio::spawn(ReadBudget::current().scope(task).in_current_span());
    let lines =
        ReceiverStream::new(receiver).map(|line| Ok(Frame::data(Bytes::from(to_line(&line)))));
    Ok(Reply::stream(
        "application/json",
        BodyExt::boxed_unsync(StreamBody::new(lines)),
    ))
}
