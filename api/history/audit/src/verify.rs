//! `GET /reckon/v1/verify`: checks the digests of this server's history, all or those after a checkpoint. Answers in JSON lines: progress,
//! then the result.
//!
//! The check can read the whole database and take minutes, so one runs at a time, and it stops when its client disconnects.

use super::query::number;
use apiserver::request::RequestContext;
use apiserver::response::Reply;
use apiserver::response::unavailable;
use bytes::Bytes;
use eventstore_disk::{ReadError, Store, VerifyError};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use protocol::{Verification, VerifyLine, to_line};
use replica::Replica;
use tokio::sync::{Mutex, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tracing::Instrument;
use types::error::StatusError;

/// Between two lines of progress, in revisions.
const PROGRESS_REVISIONS: u64 = 1_000;
/// Lines that may wait for a slow reader; more are left out, but never the last.
pub const LINES_MAX: usize = 64;

/// Held by the check that goes on. A process is one server; only tests have several, which take turns too.
pub static TURN: Mutex<()> = Mutex::const_new(());

/// The checkpoint from which a check continues.
pub struct Start {
    revision: u64,
    digest: String,
}

impl Start {
    fn of(call: &RequestContext) -> Result<Option<Self>, StatusError> {
        match (number(call, "after")?, call.query.text("digest")) {
            (None, "") => Ok(None),
            (Some(revision), digest) if !digest.is_empty() => Ok(Some(Self {
                revision,
                digest: digest.to_owned(),
            })),
            _ => Err(StatusError::bad_request(
                "after and digest must be given together, as a checkpoint has them",
            )),
        }
    }

    /// The later events are chained to the stored digest, so that must be the checkpoint's.
    fn compare(&self, store: &Store) -> Result<(), String> {
        let event = store.recorded_at(self.revision).map_err(|error| match error {
            ReadError::Compacted { horizon, .. } => format!(
                "history before revision {horizon} was pruned; use a later checkpoint, or verify without one"
            ),
            error => error.to_string(),
        })?;
        let event = event.filter(|event| event.revision() == self.revision).ok_or(
            "no event ends at the checkpoint's revision: history was truncated, rewritten or restored",
        )?;
        if event.digest.to_string() != self.digest {
            return Err(format!(
                "history was rewritten, or is another cluster's: its digest is {}, and the checkpoint has {}",
                event.digest, self.digest
            ));
        }
        Ok(())
    }
}

pub async fn serve(call: &RequestContext) -> Result<Reply, StatusError> {
    let start = Start::of(call)?;
    let replica = call.replica().clone();
    // Another server may have signed the checkpoint a moment ago.
    if start
        .as_ref()
        .is_some_and(|start| start.revision > replica.view().revision)
    {
        let caught_up = replica.linearizable(call.deadline).await;
        caught_up.map_err(|error| unavailable(&error))?;
    }
    let (sender, receiver) = mpsc::channel(LINES_MAX);
    let task = async move {
        let turn = tokio::select! {
            turn = TURN.lock() => turn,
            () = sender.closed() => return,
        };
        let last = check(&replica, start.as_ref(), &sender);
        drop(turn);
        if let Some(last) = last {
            // Whoever asked may have gone.
            drop(sender.send(VerifyLine::Done(last)).await);
        }
    };
    tokio::spawn(task.in_current_span());
    let lines = futures::StreamExt::map(ReceiverStream::new(receiver), |line| {
        Ok(Frame::data(Bytes::from(to_line(&line))))
    });
    Ok(Reply::stream(
        "application/json",
        StreamBody::new(lines).boxed_unsync(),
    ))
}

/// The finding. None: it was broken off, for nobody waits for it, or the server stops.
pub fn check(
    replica: &Replica,
    start: Option<&Start>,
    lines: &mpsc::Sender<VerifyLine>,
) -> Option<Verification> {
    let store = replica.store();
    let failed = |revision, what| Verification {
        ok: false,
        revision,
        what: Some(what),
        ..Verification::default()
    };
    let after = start.map(|start| start.revision);
    if let Some(Err(what)) = start.map(|start| start.compare(store)) {
        return Some(failed(after, what));
    }
    let from = after.map_or(store.horizon().max(1), |after| after + 1);
    let to = store.view().revision;
    let mut told = 0;
    let found = store.verify_while(from..=to, |revision| {
        if revision >= told + PROGRESS_REVISIONS {
            told = revision;
            // A reader that lags misses a line of progress and nothing else.
            drop(lines.try_send(VerifyLine::Progress { revision, of: to }));
        }
        !lines.is_closed() && !has_ended(replica)
    });
    match found {
        Ok(verified) => Some(Verification {
            ok: true,
            after,
            events: Some(verified.events),
            versions: Some(verified.versions),
            revision: Some(verified.revision),
            digest: Some(verified.digest.to_string()),
            what: None,
        }),
        Err(VerifyError::Mismatch { revision, what }) => Some(failed(Some(revision), what)),
        Err(VerifyError::Store(error)) => Some(failed(None, error.to_string())),
        Err(VerifyError::Cancelled) => None,
    }
}

/// Whether nobody tells any more how this server's node stands.
fn has_ended(replica: &Replica) -> bool {
    let mut status = replica.node().watch();
    drop(status.borrow_and_update());
    status.has_changed().is_err()
}
