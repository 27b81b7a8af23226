//! Appends entries on the leader, with bounds on their size and on how many are in flight.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, ForwardReason, ForwardToLeader};
use openraft::impls::ProgressResponder;
use openraft::type_config::alias::CommittedLeaderIdOf;
use seams::Peer;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::Node;
use crate::term::Term;
use crate::types::{Payload, Position, Types};

/// The largest payload of an entry, in bytes.
pub const ENTRY_BYTES_MAX: usize = 9 << 20;
/// The most appends in flight.
pub const APPENDS_MAX: usize = 8_192;
/// The most payload bytes in flight.
pub const APPENDS_BYTES_MAX: usize = 128 << 20;

/// A leader accepts entries only while a majority has recently acknowledged it. That lease lapses briefly after an election or on a busy
/// machine, so an append waits this long for it.
const CONFIRMED_DEADLINE: Duration = Duration::from_secs(1);
const CONFIRMED_RETRY: Duration = Duration::from_millis(5);

/// Why an append failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    /// Nothing was appended. Ask the leader, if one is known.
    #[error("this server is not the leader; {}", match .leader { Some(leader) => format!("the leader is {leader}"), None => "no leader is known".to_owned() })]
    NotLeader { leader: Option<Peer> },
    /// Nothing was appended: the requested term is not the current one.
    #[error("term {asked} has ended; the current term is {term}")]
    TermChanged { asked: u64, term: u64 },
    /// Nothing was appended: [`APPENDS_MAX`] or [`APPENDS_BYTES_MAX`] was reached.
    #[error("too many appends are in flight")]
    Full,
    /// Nothing was appended.
    #[error("an entry of {bytes} bytes exceeds the limit of {ENTRY_BYTES_MAX}")]
    TooLarge { bytes: usize },
    /// Leadership was lost while the entry was in flight. It may still be committed.
    #[error("leadership was lost while the entry was in flight; it may or may not be committed")]
    Unknown,
    #[error("this server is stopping")]
    Stopped,
}

/// Why one attempt to append failed.
enum AttemptError {
    /// Nothing was appended: this leader waits to be confirmed by a majority.
    Unconfirmed,
    Final(AppendError),
}

impl From<AppendError> for AttemptError {
    fn from(error: AppendError) -> Self {
        Self::Final(error)
    }
}

/// Permits for the appends in flight.
pub(crate) struct Limits {
    count: Semaphore,
    bytes: Semaphore,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            count: Semaphore::new(APPENDS_MAX),
            bytes: Semaphore::new(APPENDS_BYTES_MAX),
        }
    }
}

impl Node {
    /// Appends an entry and waits until it is committed and applied on this server. With `term`, it appends only in that term.
    ///
    /// Appends that arrive during a sync or a replication round are batched, so throughput grows with concurrency. A leader that is
    /// partitioned from the majority waits until it is deposed ([`AppendError::Unknown`]) or reconnected, so callers need their own
    /// deadline.
    pub fn append(
        &self,
        payload: Bytes,
        term: Option<u64>,
    ) -> BoxFuture<'_, Result<Position, AppendError>> {
        Box::pin(async move {
            let bytes = payload.len();
            if bytes > ENTRY_BYTES_MAX {
                return Err(AppendError::TooLarge { bytes });
            }

            let limits = &self.inner().appends;
            let _count = limits.count.try_acquire().map_err(|_| AppendError::Full)?;
            let _bytes = limits
                .bytes
                .try_acquire_many(bytes as u32)
                .map_err(|_| AppendError::Full)?;

            let until = Instant::now() + CONFIRMED_DEADLINE;
            loop {
                match self.try_append(payload.clone(), term).await {
                    Err(AttemptError::Unconfirmed) if Instant::now() < until => {
                        tokio::time::sleep(CONFIRMED_RETRY).await
                    }
                    Err(AttemptError::Unconfirmed) => {
                        return Err(AppendError::NotLeader { leader: None });
                    }
                    Err(AttemptError::Final(error)) => return Err(error),
                    Ok(position) => return Ok(position),
                }
            }
        })
    }

    async fn try_append(
        &self,
        payload: Bytes,
        term: Option<u64>,
    ) -> Result<Position, AttemptError> {
        let (responder, done) = ProgressResponder::<Types, _>::complete_only();
        let mut write = self.raft().write(Payload(payload)).responder(responder);
        if let Some(term) = term {
            write = write.with_leader(CommittedLeaderIdOf::<Types>::new(Term(term)));
        }
        write.await.map_err(|_| AppendError::Stopped)?;

        match done.await {
            Ok(Ok(written)) => Ok(written.log_id.into()),
            Ok(Err(ClientWriteError::ForwardToLeader(forward))) => {
                Err(self.not_leader_error(forward, term))
            }
            // Another leader discarded the entry, or this node failed.
            Ok(Err(_)) | Err(_) => Err(AppendError::Unknown.into()),
        }
    }

    fn not_leader_error(
        &self,
        forward: ForwardToLeader<Types>,
        asked: Option<u64>,
    ) -> AttemptError {
        if forward.reason == ForwardReason::LeaseExpired {
            return AttemptError::Unconfirmed;
        }

        let term = self.raft().metrics().borrow_watched().current_term.0;
        let error = match asked {
            Some(asked) if asked != term => AppendError::TermChanged { asked, term },
            _ => AppendError::NotLeader {
                leader: forward
                    .leader_id
                    .zip(forward.leader_node)
                    .map(|(id, node)| node.peer(id)),
            },
        };
        error.into()
    }
}
