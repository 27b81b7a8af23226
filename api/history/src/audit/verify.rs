//! `GET /reckon/v1/verify`: checks every digest of this server's history. Answers in JSON lines: progress, then the result.
//!
//! The check reads the whole database and can take minutes, so one runs at a time, and it stops when its client disconnects.

use apiserver::request::RequestContext;
use apiserver::response::Reply;
use bytes::Bytes;
use eventstore_disk::VerifyError;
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

pub(crate) async fn serve(call: &RequestContext) -> Result<Reply, StatusError> {
    let replica = call.replica().clone();
    let (sender, receiver) = mpsc::channel(LINES_MAX);
    let task = async move {
        let turn = tokio::select! {
            turn = TURN.lock() => turn,
            () = sender.closed() => return,
        };
        let last = check(&replica, &sender);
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
pub fn check(replica: &Replica, lines: &mpsc::Sender<VerifyLine>) -> Option<Verification> {
    let store = replica.store();
    let (from, to) = (store.horizon().max(1), store.view().revision);
    let mut told = 0;
    let found = store.verify_while(from..=to, |revision| {
        if revision >= told + PROGRESS_REVISIONS {
            told = revision;
            // A reader that lags misses a line of progress and nothing else.
            drop(lines.try_send(VerifyLine::Progress { revision, of: to }));
        }
        !lines.is_closed() && !has_ended(replica)
    });
    let failed = |revision, what| Verification {
        ok: false,
        revision,
        what: Some(what),
        ..Verification::default()
    };
    match found {
        Ok(verified) => Some(Verification {
            ok: true,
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
