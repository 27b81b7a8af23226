//! Handles incoming RPCs: Raft's own, and the methods that the layers above have registered.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::{Arc, PoisonError, RwLock};

use async_trait::async_trait;
use bytes::Bytes;
use openraft::errors::RaftError;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, TransferLeaderError, TransferLeaderRequest,
    VoteRequest,
};
use openraft::type_config::alias::SnapshotOf;
use seams::{ByteStream, Handler, PeerIdentity, Refusal, RefusalCode, Worker};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec::{self, FlatVote};
use crate::membership::{CallerAuthorizer, removed};
use crate::read_index::ReadIndex;
use crate::snapshot::{Chunk, Snapshot};
use crate::state_machine::Raft;
use crate::transport::TransportShared;
use crate::transport::messages::{
    APPEND, Append, AppendOutcome, Appended, AskVote, MAY_LEAD, Message, PRE_VOTE, READ, READ_BY,
    SNAPSHOT_BEGIN, SNAPSHOT_CHUNK, SNAPSHOT_END, SnapshotBegin, SnapshotEnd, TRANSFER, Transfer,
    Transferred, VOTE, Voted,
};
use crate::types::{Entry, LogId, NodeId, Position, Types, Vote};

/// Methods of upper layers, by name.
pub(crate) type Handlers = Arc<RwLock<BTreeMap<String, Arc<dyn Handler>>>>;

pub(crate) struct RpcHandler {
    pub(crate) raft: Raft,
    pub(crate) transport: Arc<TransportShared>,
    pub(crate) reads: ReadIndex,
    pub(crate) handlers: Handlers,
    pub(crate) callers: Arc<CallerAuthorizer>,
    /// The thread that writes incoming snapshot files.
    pub(crate) files: Box<dyn Worker>,
}

#[async_trait]
impl Handler for RpcHandler {
    async fn call(&self, from: &PeerIdentity, method: &str, body: Bytes) -> Result<Bytes, Refusal> {
        match method {
            APPEND => {
                let (message, entries) =
                    codec::decode_with_entries::<Message<Append>>(&body).map_err(invalid)?;
                if let Some(answer) = self.depose(from, &message) {
                    return Ok(answer);
                }
                let append = self.checked(from, message)?.1;
                self.append(from, append, entries, body.len()).await
            }
            VOTE | PRE_VOTE => {
                let message: Message<AskVote> = codec::decode(&body).map_err(invalid)?;
                if self.is_own_cluster(&message) {
                    self.not_removed(message.from.id, &message.body)?;
                }
                let (candidate, ask) = self.checked(from, message)?;
                self.vote(candidate, ask, method == PRE_VOTE).await
            }
            TRANSFER => {
                let transfer = self.open(from, &body)?;
                self.transfer(transfer).await
            }
            MAY_LEAD => {
                let (): () = self.open(from, &body)?;
                Ok(self.seal(!self.transport.step_down.is_active()))
            }
            READ => {
                let (): () = self.open(from, &body)?;
                let index = self.reads.as_leader().await.map_err(unavailable)?;
                self.read_by(from);
                Ok(self.seal(index))
            }
            READ_BY => {
                let (member, vote) = self.open_from::<FlatVote>(from, &body)?;
                let index = self.reads.asked_by(member, vote.into()).await;
                let index = index.map_err(unavailable)?;
                self.read_by(from);
                Ok(self.seal(index))
            }
            SNAPSHOT_BEGIN => {
                let begin = self.open(from, &body)?;
                self.snapshot_begin(begin).await
            }
            SNAPSHOT_CHUNK => {
                let chunk = self.open(from, &body)?;
                self.snapshot_chunk(chunk).await
            }
            SNAPSHOT_END => {
                let end = self.open(from, &body)?;
                self.snapshot_end(end).await
            }
            _ => self.upper(from, method)?.call(from, method, body).await,
        }
    }

    async fn stream(
        &self,
        from: &PeerIdentity,
        method: &str,
        body: Bytes,
    ) -> Result<ByteStream, Refusal> {
        self.upper(from, method)?.stream(from, method, body).await
    }

    async fn duplex(
        &self,
        from: &PeerIdentity,
        method: &str,
        incoming: ByteStream,
    ) -> Result<ByteStream, Refusal> {
        self.upper(from, method)?
            .duplex(from, method, incoming)
            .await
    }
}

impl RpcHandler {
    /// Decodes a message and checks its sender.
    fn open<T: DeserializeOwned>(&self, from: &PeerIdentity, body: &[u8]) -> Result<T, Refusal> {
        self.open_from(from, body).map(|(_, message)| message)
    }

    /// Decodes a message, checks its sender, and also returns the sender's id.
    fn open_from<T: DeserializeOwned>(
        &self,
        from: &PeerIdentity,
        body: &[u8],
    ) -> Result<(NodeId, T), Refusal> {
        self.checked(from, codec::decode(body).map_err(invalid)?)
    }

    fn is_own_cluster<T>(&self, message: &Message<T>) -> bool {
        message.from.cluster == self.transport.known_peers.me().cluster
    }

    /// Tells a leader that was removed while it was cut off of the newer term. It steps down, and learns of its removal when it
    /// asks for votes.
    fn depose(&self, from: &PeerIdentity, message: &Message<Append>) -> Option<Bytes> {
        use openraft::async_runtime::watch::WatchReceiver;
        self.callers.check_raft(from).err()?;
        let mine = self.raft.metrics().borrow_watched().vote;
        (self.is_own_cluster(message) && mine > Vote::from(message.body.vote)).then(|| {
            self.seal(Appended {
                wall_ms: self.transport.time.wall_ms(),
                outcome: AppendOutcome::HigherVote((&mine).into()),
            })
        })
    }

    /// Authorizes and identifies the sender. Every Raft message passes through here.
    fn checked<T>(&self, from: &PeerIdentity, message: Message<T>) -> Result<(NodeId, T), Refusal> {
        // A server of another cluster is refused below, with a reason that it acts on.
        if self.is_own_cluster(&message) {
            self.callers.check_raft(from)?;
        }
        self.transport
            .known_peers
            .check(&message.from)
            .map_err(|reason| Refusal::new(RefusalCode::Forbidden, reason))?;
        Ok((message.from.id, message.body))
    }

    /// Refuses a candidate that was removed without learning of it. Only a leader that has applied an entry of its term knows every member
    /// of that term. A candidate from a later term is not refused, because a newer leader may have added it.
    fn not_removed(&self, from: NodeId, ask: &AskVote) -> Result<(), Refusal> {
        use openraft::async_runtime::watch::WatchReceiver;
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let established = metrics.state == openraft::ServerState::Leader
            && metrics
                .last_applied
                .is_some_and(|id| id.leader_id.term == metrics.current_term);
        let asked = Vote::from(ask.vote).leader_id().term;
        let member = [
            &metrics.membership_config,
            &metrics.committed_membership_config,
        ]
        .iter()
        .any(|membership| membership.get_node(&from).is_some());
        if !established || member || asked > metrics.current_term + 1 {
            return Ok(());
        }
        Err(Refusal::new(RefusalCode::Forbidden, removed(from)))
    }

    fn seal<T: Serialize>(&self, body: T) -> Bytes {
        codec::encode(&Message {
            from: self.transport.known_peers.me().clone(),
            body,
        })
    }

    /// Sends the commit index to `follower` at once, because a read there is waiting to apply it.
    fn read_by(&self, follower: &PeerIdentity) {
        if let Some(commit_waiters) = self.transport.commit_waiters_on(&follower.name) {
            commit_waiters.by_reader();
        }
    }

    /// Authorizes a call of an upper layer's method, and finds its handler.
    fn upper(&self, from: &PeerIdentity, method: &str) -> Result<Arc<dyn Handler>, Refusal> {
        self.callers.check(from, method)?;
        let handlers = self.handlers.read().unwrap_or_else(PoisonError::into_inner);
        handlers
            .get(method)
            .cloned()
            .ok_or_else(|| Refusal::new(RefusalCode::UnknownMethod, method))
    }

    async fn append(
        &self,
        leader: &PeerIdentity,
        append: Append,
        entries: Vec<Entry>,
        bytes: usize,
    ) -> Result<Bytes, Refusal> {
        if let Err(reason) = self.transport.known_peers.learn_all(&append.known) {
            self.transport.is_refused(reason.clone());
            // Not `Forbidden`, which would stop the caller. It is this server that must stop.
            return Err(Refusal::new(RefusalCode::Unavailable, reason));
        }
        if !entries.is_empty() && !self.transport.min_free_space.takes(bytes as u64) {
            return Ok(self.seal(Appended {
                wall_ms: self.transport.time.wall_ms(),
                outcome: AppendOutcome::NoSpace,
            }));
        }
        let request = AppendEntriesRequest {
            vote: append.vote.into(),
            prev_log_id: append.previous.map(LogId::from),
            entries,
            leader_commit: append.committed.map(LogId::from),
        };
        let answer = self.raft.append_entries(request).await.map_err(failed)?;
        let outcome = match answer {
            AppendEntriesResponse::Success => AppendOutcome::Success,
            AppendEntriesResponse::PartialSuccess(upto) => {
                AppendOutcome::Partial(upto.map(Position::from))
            }
            AppendEntriesResponse::Conflict => AppendOutcome::Conflict,
            AppendEntriesResponse::HigherVote(vote) => AppendOutcome::HigherVote((&vote).into()),
        };
        // A deposed leader does not count as a leader, and its clock is ignored.
        if !matches!(outcome, AppendOutcome::HigherVote(_)) {
            self.callers.heard_leader(leader);
            self.transport.id_mismatch.heard_leader();
            self.transport.step_down.heard_leader();
            if let Some(clock_ms) = append.clock_ms {
                self.transport.time.heard(clock_ms);
            }
        }
        Ok(self.seal(Appended {
            wall_ms: self.transport.time.wall_ms(),
            outcome,
        }))
    }

    async fn vote(&self, from: NodeId, ask: AskVote, pre: bool) -> Result<Bytes, Refusal> {
        let last = ask.last.map(LogId::from);
        let mut request = VoteRequest::new(Vote::from(ask.vote), last);
        request.leadership_transfer = ask.transfer;
        let answer = if pre {
            let answer = self.raft.pre_vote(request).await;
            // Checked afterwards, because the pre-vote may have been queued behind a vote.
            self.transport.vote_grace.is_over().map_err(unavailable)?;
            answer
        } else {
            self.raft.vote(request).await
        };
        let answer = answer.map_err(failed)?;
        if pre && answer.vote_granted {
            let me = self.transport.known_peers.me().id;
            self.transport.tie_break.granted(me, from);
        }
        let is_shorter = last < answer.last_log_id;
        if !answer.vote_granted && is_shorter && self.transport.step_down.refused_shorter() {
            tracing::warn!(
                "no leader, and only this server has the whole log; campaigning in order to replicate it"
            );
            self.raft.trigger().elect(true).await.map_err(unavailable)?;
        }
        Ok(self.seal(Voted {
            vote: (&answer.vote).into(),
            granted: answer.vote_granted,
            last: answer.last_log_id.map(Position::from),
        }))
    }

    async fn transfer(&self, transfer: Transfer) -> Result<Bytes, Refusal> {
        // Counts as contact with a leader, which sends no more appends once it starts a transfer.
        self.transport.id_mismatch.heard_leader();
        if self.transport.step_down.is_active() {
            return Err(unavailable(
                "this server is fenced or stopping and cannot become the leader",
            ));
        }
        let request = TransferLeaderRequest::new(
            transfer.vote.into(),
            transfer.to,
            transfer.last.map(LogId::from),
        );
        let answer = self
            .raft
            .handle_transfer_leader(request)
            .await
            .map_err(unavailable)?;
        Ok(self.seal(match answer {
            Ok(()) => Transferred::Accepted,
            Err(TransferLeaderError::VoteChanged { expected, actual }) => {
                Transferred::VoteChanged {
                    expected: (&expected).into(),
                    actual: (&actual).into(),
                }
            }
            Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
                Transferred::NotFlushed {
                    expected: expected.map(Position::from),
                    actual: actual.map(Position::from),
                }
            }
        }))
    }

    /// Responds with this server's vote if that is higher, so that a stale leader abandons the transfer.
    async fn snapshot_begin(&self, begin: SnapshotBegin) -> Result<Bytes, Refusal> {
        use openraft::async_runtime::watch::WatchReceiver;
        let mine = self.raft.metrics().borrow_watched().vote;
        let theirs = Vote::from(begin.vote);
        if mine > theirs {
            return Ok(self.seal(FlatVote::from(&mine)));
        }
        // On the file thread, because this first removes any partial snapshot, which can have thousands of files.
        let transport = self.transport.clone();
        let begun = seams::run(&*self.files, move || {
            let TransportShared {
                snapshots,
                min_free_space,
                ..
            } = &*transport;
            let fits = |bytes| min_free_space.fits(bytes);
            snapshots.receive(begin.transfer, begin.meta, begin.files, fits)
        });
        let begun = begun.await.map_err(unavailable)?;
        begun.map_err(|error| match error.kind() {
            ErrorKind::StorageFull => Refusal::new(RefusalCode::NoSpace, error.to_string()),
            _ => unavailable(error),
        })?;
        Ok(self.seal(FlatVote::from(&theirs)))
    }

    async fn snapshot_chunk(&self, chunk: Chunk) -> Result<Bytes, Refusal> {
        let snapshots = self.transport.snapshots.clone();
        let taken = seams::run(&*self.files, move || snapshots.chunk(&chunk))
            .await
            .map_err(unavailable)?;
        taken.map_err(|error| Refusal::new(RefusalCode::Failed, error.to_string()))?;
        Ok(self.seal(()))
    }

    async fn snapshot_end(&self, end: SnapshotEnd) -> Result<Bytes, Refusal> {
        let snapshots = self.transport.snapshots.clone();
        let received = seams::run(&*self.files, move || snapshots.received(end.transfer))
            .await
            .map_err(unavailable)?;
        let (meta, data) =
            received.map_err(|error| Refusal::new(RefusalCode::Failed, error.to_string()))?;
        let snapshot = SnapshotOf::<Types, Snapshot> {
            meta,
            snapshot: data,
        };
        let answer = self
            .raft
            .install_full_snapshot(end.vote.into(), snapshot)
            .await
            .map_err(unavailable)?;
        Ok(self.seal(FlatVote::from(&answer.vote)))
    }
}

fn invalid(error: std::io::Error) -> Refusal {
    Refusal::new(RefusalCode::Invalid, error.to_string())
}

fn unavailable(error: impl ToString) -> Refusal {
    Refusal::new(RefusalCode::Unavailable, error.to_string())
}

fn failed(error: RaftError<Types>) -> Refusal {
    unavailable(error)
}
