//! The response body of a watch. It is produced as the connection asks for it, with no task or queue of its own.
//!
//! A slow client is waited for: its feed holds one batch, and catches up from history.

use super::events::{Event, converted_events, seen};
use super::printer::{AROUND_BYTES, Printer};
use crate::catalogs::Catalogs;
use crate::filters::removed_values::Expiry;
use crate::handlers::secret_reads::SecretReads;
use crate::metrics::Open;
use crate::request::negotiate::Form;
use crate::request::selection::Selection;
use crate::response::errors;
use crate::secrets::Secrets;
use bytes::{Bytes, BytesMut};
use eventstore::Object;
use eventstore_disk::{Change, ReadError, Watch};
use http_body::Frame;
use kinds::kind::Kind;
use replica::Replica;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep, sleep_until};
use types::error::StatusError;

/// Between two bookmarks for those who want them.
pub(super) const BOOKMARK_EVERY: Duration = Duration::from_secs(60);
/// Changes taken from the store at once.
const BATCH_CHANGES: usize = 256;
/// A frame is sent when it has grown to this.
const FRAME_BYTES: usize = 64 << 10;
/// How often a watch of a removed resource checks whether it has delivered all changes from before the removal.
const DRAIN_POLL: Duration = Duration::from_millis(10);

/// client-go lists again after a watch that ends within a second without an event.
const MIN_WATCH: Duration = Duration::from_secs(2);

/// Why a watch ends.
pub(super) enum End {
    /// Its time is up, or this server is stale or has stopped serving.
    Now,
    /// Its resource left the catalog at this revision. The changes up to it are still delivered.
    Removed(u64),
}

pub(super) async fn ends(replica: Replica, catalogs: Catalogs, kind: Kind, until: Instant) -> End {
    let stale = async {
        sleep(MIN_WATCH).await;
        replica.stale().await;
    };
    tokio::select! {
        biased;
        () = sleep_until(until) => End::Now,
        () = stale => End::Now,
        () = replica.fence().raised() => End::Now,
        revision = catalogs.removed(&kind) => End::Removed(revision),
    }
}

pub(super) fn expired(error: &ReadError, from: u64) -> StatusError {
    // What a watch needs to begin.
    let needs = match error {
        ReadError::Compacted { horizon, .. } => horizon.to_string(),
        other => other.to_string(),
    };
    StatusError::expired(format!("too old resource version: {from} ({needs})"))
}

/// One watcher's state.
pub(super) struct Feed {
    pub watch: Watch,
    pub selection: Selection,
    pub printer: Printer,
    /// Some in a watch of Secrets.
    pub secrets: Option<(Secrets, SecretReads)>,
    /// Some if the watch starts over an hour ago, and its user may not see removed values.
    pub expiry: Option<Expiry>,
    /// What there is, to be sent as ADDED before anything else.
    pub initial: std::vec::IntoIter<Arc<Object>>,
    /// The revision that a bookmark names behind it.
    pub initial_ends: Option<u64>,
    /// Taken from the store, and not yet sent.
    pub taken: std::vec::IntoIter<Arc<Change>>,
    /// Takes the place of `taken` for Secrets, for a resource with several versions, and for a custom resource.
    pub converted: std::vec::IntoIter<Event>,
    /// The revision at which the resource left the catalog. `ends` has completed then.
    pub removed_at: Option<u64>,
    /// When the next bookmark is due, for those who want them.
    pub bookmark: Option<Pin<Box<Sleep>>>,
    pub ends: Pin<Box<dyn Future<Output = End> + Send>>,
    /// An error frame has been sent, and nothing follows it.
    pub over: bool,
    pub replica: Replica,
    pub _open: Open,
}

impl Feed {
    pub async fn next(mut self) -> Option<(io::Result<Frame<Bytes>>, Self)> {
        let bytes = self.bytes().await?;
        Some((Ok(Frame::data(bytes)), self))
    }

    /// What to send next; None when it is over.
    async fn bytes(&mut self) -> Option<Bytes> {
        if self.over {
            return None;
        }
        loop {
            let bytes = self.pending();
            if !bytes.is_empty() {
                return Some(bytes);
            }
            if let Some(revision) = self.removed_at
                && self.watch.bookmark().unwrap_or(self.watch.cursor()) >= revision
            {
                return None;
            }
            tokio::select! {
                biased;
                end = &mut self.ends, if self.removed_at.is_none() => match end {
                    End::Now => return None,
                    End::Removed(revision) => self.removed_at = Some(revision),
                },
                batch = self.watch.next_batch(BATCH_CHANGES) => match batch {
                    Ok(batch) => {
                        if let Err(error) = self.take(batch.changes).await {
                            self.over = true;
                            return Some(self.printer.error(&error));
                        }
                    }
                    Err(error) => {
                        self.over = true;
                        return Some(self.printer.error(&match &error {
                            ReadError::Compacted { .. } => expired(&error, self.watch.cursor()),
                            _ => errors::past(error),
                        }));
                    }
                },
                () = drain_poll(self.removed_at.is_some()) => {}
                () = due(&mut self.bookmark) => {
                    self.bookmark = Some(Box::pin(sleep(BOOKMARK_EVERY)));
                    if let Some(revision) = self.watch.bookmark() {
                        return Some(self.printer.bookmark(revision, false));
                    }
                }
            }
        }
    }

    /// Queues a batch for sending, in the watch's version.
    async fn take(&mut self, mut changes: Vec<Arc<Change>>) -> Result<(), StatusError> {
        if let Some(revision) = self.removed_at {
            changes.retain(|change| change.revision <= revision);
        }
        if let Some(expiry) = &self.expiry {
            seams::blocking(|| check_expiry(expiry, &self.selection, &changes))?;
        }
        let kind = &self.printer.target.kind;
        if let Some((secrets, reads)) = &self.secrets {
            let mut events = Vec::with_capacity(changes.len());
            for change in &changes {
                if let Some((what, secret)) =
                    seen(&self.selection, change, &change.before, &change.after)
                {
                    events.push((what, secrets.open(&secret)?));
                }
            }
            reads.record(events.iter().map(|(_, secret)| secret));
            self.converted = events.into_iter();
        } else if !kind.converts() && kind.definition.is_none() {
            self.taken = changes.into_iter();
        } else {
            self.converted = Box::pin(converted_events(kind, &self.selection, &changes))
                .await?
                .into_iter();
        }
        Ok(())
    }

    /// How long the next frame will be, where that is known: one that grows is copied each time.
    fn expected_bytes(&self) -> usize {
        if !self.selection.is_empty() || !matches!(self.printer.accept.form, Form::Whole) {
            return 0;
        }
        let mut bytes = 0;
        for change in self.taken.as_slice() {
            bytes += change.object().bytes.len() + AROUND_BYTES;
            if bytes >= FRAME_BYTES {
                break;
            }
        }
        bytes
    }

    /// A frame of what is there to be sent; empty when nothing is.
    fn pending(&mut self) -> Bytes {
        let mut pending = BytesMut::with_capacity(self.expected_bytes());
        while pending.len() < FRAME_BYTES {
            if let Some(object) = self.initial.next() {
                if self.selection.matches(&object) {
                    self.printer
                        .event(&mut pending, "ADDED", &object, &self.replica);
                }
            } else if let Some(revision) = self.initial_ends.take() {
                pending.extend_from_slice(&self.printer.bookmark(revision, true));
            } else if let Some(change) = self.taken.next() {
                if let Some((what, object)) =
                    seen(&self.selection, &change, &change.before, &change.after)
                {
                    self.printer
                        .event(&mut pending, what, &object, &self.replica);
                }
            } else if let Some((what, object)) = self.converted.next() {
                self.printer
                    .event(&mut pending, what, &object, &self.replica);
            } else {
                break;
            }
        }
        pending.freeze()
    }
}

/// Fails if the changes would send a value that was removed over an hour ago.
fn check_expiry(
    expiry: &Expiry,
    selection: &Selection,
    changes: &[Arc<Change>],
) -> Result<(), StatusError> {
    for change in changes.iter().filter(|it| it.revision <= expiry.revision) {
        let (before, after) = (&change.before, &change.after);
        if selection.depends_on_version() {
            // Only their conversions tell which version is sent.
            before
                .iter()
                .chain(after)
                .try_for_each(|it| expiry.check(it))?;
        } else if let Some((what, _)) = seen(selection, change, before, after) {
            let sent = if what == "DELETED" { before } else { after };
            sent.iter().try_for_each(|it| expiry.check(it))?;
        }
    }
    Ok(())
}

/// Waits for a bookmark's time; for ever where none is wanted.
async fn due(bookmark: &mut Option<Pin<Box<Sleep>>>) {
    match bookmark {
        Some(sleep) => sleep.await,
        None => std::future::pending().await,
    }
}

async fn drain_poll(draining: bool) {
    if draining {
        Box::pin(sleep(DRAIN_POLL)).await
    } else {
        std::future::pending().await
    }
}
