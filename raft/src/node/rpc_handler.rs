//! Handles incoming RPCs: Raft's own, and the methods that the layers above have registered.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError, RwLock};

use async_trait::async_trait;
use bytes::Bytes;
use openraft::errors::RaftError;
use openraft::raft::{
    AppendEntriesRequest, AppendError, TransferLeaderError, TransferLeaderRequest, VoteRequest,
};
use openraft::type_config::alias::SnapshotOf;
use seams::{ByteStream, Handler, PeerIdentity, Refusal, RefusalCode, Worker};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::donor::Donor;
use super::peers::Rounds;
use crate::ancestry::{Ancestry, Denied, Lineage, compare};
use crate::codec::{self, WireVote};
use crate::log_store::LogStore;
use crate::membership::{CallerAuthorizer, Rejection, RejectionKind, removed};
use crate::read_index::ReadIndex;
use crate::snapshot::{Chunk, Snapshot};
use crate::state_machine::Raft;
use crate::term::{has_id, term_number};
use crate::transport::messages::{
    APPEND, Append, AppendOutcome, AppendReply, COPY_BEGIN, COPY_END, COPY_READ, EXCHANGE,
    MAY_LEAD, Message, PRE_VOTE, READ, READ_VOTE, READ_WITH_VOTE, RequestVote, SNAPSHOT_BEGIN,
    SNAPSHOT_CHUNK, SNAPSHOT_END, SnapshotBegin, SnapshotEnd, TRANSFER, Transfer, TransferReply,
    VOTE, VoteReply, WITNESS,
};
use crate::transport::{Summary, TransportShared};
use crate::types::{Entry, LogId, NodeId, Position, Types, Vote};

/// Methods of upper layers, by name.
pub(crate) type Handlers = Arc<RwLock<BTreeMap<String, Arc<dyn Handler>>>>;

pub(crate) struct RpcHandler {
    pub(crate) raft: Raft,
    pub(crate) log: LogStore,
    pub(crate) transport: Arc<TransportShared>,
    pub(crate) reads: ReadIndex,
    pub(crate) handlers: Handlers,
    pub(crate) callers: Arc<CallerAuthorizer>,
    /// The thread that writes incoming snapshot files.
    pub(crate) files: Box<dyn Worker>,
    pub(crate) donor: Donor,
    pub(crate) rounds: Arc<Rounds>,
}

#[async_trait]
impl Handler for RpcHandler {
    async fn call(&self, from: &PeerIdentity, method: &str, body: Bytes) -> Result<Bytes, Refusal> {
        match method {
            APPEND => {
                let (message, entries) =
                    codec::decode_with_entries::<Message<Append>>(&body).map_err(invalid)?;
                if let Some(response) = self.depose(from, &message) {
                    return Ok(response);
                }
                let (leader, append) = self.check_sender(from, message)?;
                self.admit_leader(leader, append.vote, &[append.previous, append.committed])
                    .await?;
                self.append((from, leader), append, entries, body.len())
                    .await
            }
            VOTE | PRE_VOTE => {
                let message: Message<RequestVote> = codec::decode(&body).map_err(invalid)?;
                if self.is_own_cluster(&message) {
                    self.check_not_removed(message.from.id, &message.body)?;
                }
                let (candidate, ballot) = self.check_sender(from, message)?;
                self.vote(candidate, ballot, method == PRE_VOTE).await
            }
            EXCHANGE => {
                self.exchange(from, codec::decode(&body).map_err(invalid)?)
                    .await
            }
            WITNESS => {
                let (sender, _) = codec::decode_prefix::<Message<()>>(&body).map_err(invalid)?;
                self.identify(from, sender)?;
                Err(unavailable(
                    "the calling server is older than 0.6: upgrade it, as docs/operate/upgrade.md describes",
                ))
            }
            TRANSFER => {
                let transfer = self.decode(from, &body)?;
                self.transfer(transfer).await
            }
            MAY_LEAD => {
                let (): () = self.decode(from, &body)?;
                Ok(self.reply(!self.transport.step_down.is_active()))
            }
            READ => {
                let (): () = self.decode(from, &body)?;
                let index = self.reads.as_leader().await.map_err(unavailable)?;
                Ok(self.reply(index))
            }
            READ_WITH_VOTE => {
                let (member, vote) = self.decode_with_sender::<WireVote>(from, &body)?;
                let index = self.reads.for_member(member, vote.into()).await;
                let index = index.map_err(unavailable)?;
                Ok(self.reply(index))
            }
            READ_VOTE => {
                let (leader, vote) = self.decode_with_sender::<WireVote>(from, &body)?;
                self.transport.admit_leader(leader, vote.term, &[]).await?;
                Ok(self.reply(self.reads.own_vote()))
            }
            SNAPSHOT_BEGIN => {
                let (leader, begin) = self.decode_with_sender::<SnapshotBegin>(from, &body)?;
                self.admit_leader(leader, begin.vote, &[begin.meta.last])
                    .await?;
                self.transport.admit_snapshot(begin.meta.last)?;
                self.snapshot_begin(begin).await
            }
            SNAPSHOT_CHUNK => {
                let chunk = self.decode(from, &body)?;
                self.snapshot_chunk(chunk).await
            }
            SNAPSHOT_END => {
                let (leader, end) = self.decode_with_sender::<SnapshotEnd>(from, &body)?;
                self.admit_leader(leader, end.vote, &[]).await?;
                self.snapshot_end(end).await
            }
            COPY_BEGIN => {
                self.callers.check(from, method)?;
                let (receiver, begin) = self.decode_with_sender(from, &body)?;
                Ok(self.reply(self.donor.begin(receiver, begin)?))
            }
            COPY_END => {
                self.donor.end(self.decode(from, &body)?);
                Ok(self.reply(()))
            }
            _ => {
                self.registered_handler(from, method)?
                    .call(from, method, body)
                    .await
            }
        }
    }

    async fn stream(
        &self,
        from: &PeerIdentity,
        method: &str,
        body: Bytes,
    ) -> Result<ByteStream, Refusal> {
        if method == COPY_READ {
            self.callers.check(from, method)?;
            let chunk = self.donor.read(self.decode(from, &body)?).await?;
            return Ok(Box::pin(futures::stream::iter([Ok(codec::encode(&chunk))])));
        }
        self.registered_handler(from, method)?
            .stream(from, method, body)
            .await
    }

    async fn duplex(
        &self,
        from: &PeerIdentity,
        method: &str,
        incoming: ByteStream,
    ) -> Result<ByteStream, Refusal> {
        self.registered_handler(from, method)?
            .duplex(from, method, incoming)
            .await
    }
}

impl RpcHandler {
    /// Decodes a message and checks its sender.
    fn decode<T: DeserializeOwned>(&self, from: &PeerIdentity, body: &[u8]) -> Result<T, Refusal> {
        self.decode_with_sender(from, body)
            .map(|(_, message)| message)
    }

    /// Decodes a message, checks its sender, and also returns the sender's id.
    fn decode_with_sender<T: DeserializeOwned>(
        &self,
        from: &PeerIdentity,
        body: &[u8],
    ) -> Result<(NodeId, T), Refusal> {
        self.check_sender(from, codec::decode(body).map_err(invalid)?)
    }

    fn is_own_cluster<T>(&self, message: &Message<T>) -> bool {
        message.from.cluster == self.transport.known_peers.me().cluster
    }

    /// Reports the newer term to a leader that was removed during a partition. It steps down, and learns of its removal when it
    /// asks for votes.
    fn depose(&self, from: &PeerIdentity, message: &Message<Append>) -> Option<Bytes> {
        use openraft::async_runtime::watch::WatchReceiver;
        self.callers.check_raft(from).err()?;
        let mine = self.raft.metrics().borrow_watched().vote;
        let theirs = Lineage::ending_at(message.body.committed);
        let has_diverged = compare(&self.log.committed_lineage(), &theirs) == Ancestry::Diverged;
        let is_stale = mine > Vote::from(message.body.vote);
        (self.is_own_cluster(message) && is_stale && !has_diverged).then(|| {
            self.reply(AppendReply {
                wall_ms: self.transport.time.wall_ms(),
                outcome: AppendOutcome::HigherVote((&mine).into()),
            })
        })
    }

    /// Identifies the sender, and refuses one of another history. Every Raft message but the exchange passes through here.
    fn check_sender<T>(
        &self,
        from: &PeerIdentity,
        message: Message<T>,
    ) -> Result<(NodeId, T), Refusal> {
        let (sender, body) = self.identify(from, message)?;
        if self.transport.has_diverged(sender) {
            Err(Denied::Diverged.into())
        } else {
            Ok((sender, body))
        }
    }

    /// Authorizes and identifies the sender.
    fn identify<T>(
        &self,
        from: &PeerIdentity,
        message: Message<T>,
    ) -> Result<(NodeId, T), Refusal> {
        // A server of another cluster is refused below, with a reason that it acts on.
        if self.is_own_cluster(&message) {
            self.callers.check_raft(from)?;
        } else if self.transport.is_drill.load(Ordering::Relaxed) {
            return Err(unavailable("this server is a recovery drill"));
        }
        self.transport
            .known_peers
            .check(&message.from)
            .map_err(|reason| Refusal::new(RefusalCode::Forbidden, reason))?;
        Ok((message.from.id, message.body))
    }

    /// Refuses a candidate that was removed without learning of it. Only a leader that has applied an entry of its term knows every member
    /// of that term. A candidate from a later term is not refused, because a newer leader may have added it.
    fn check_not_removed(&self, from: NodeId, ballot: &RequestVote) -> Result<(), Refusal> {
        use openraft::async_runtime::watch::WatchReceiver;
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let established = metrics.state == openraft::ServerState::Leader
            && metrics
                .last_applied
                .is_some_and(|id| id.leader_id.term == metrics.current_term);
        let is_later = term_number(ballot.vote.term) > term_number(metrics.current_term.0) + 1;
        let member = [
            &metrics.membership_config,
            &metrics.committed_membership_config,
        ]
        .iter()
        .any(|membership| membership.get_node(&from).is_some());
        if !established || member || is_later {
            return Ok(());
        }
        let mut message = removed(from);
        if ballot.last.is_some_and(|last| self.log.lacks(last)) {
            // It may have joined in another history, whose majority needs it.
            if !self.log.is_removed(from) {
                return Ok(());
            }
            message += ". Its log has entries that the cluster lacks: if other servers' disks were rolled back, first keep a copy of its data directory";
        }
        Err(Refusal::new(RefusalCode::Forbidden, message))
    }

    fn reply<T: Serialize>(&self, body: T) -> Bytes {
        codec::encode(&Message {
            from: self.transport.known_peers.me().clone(),
            body,
        })
    }

    /// Authorizes a call of an upper layer's method, and finds its handler.
    fn registered_handler(
        &self,
        from: &PeerIdentity,
        method: &str,
    ) -> Result<Arc<dyn Handler>, Refusal> {
        self.callers.check(from, method)?;
        if self.rounds.has_diverged(&from.name) {
            return Err(Denied::Diverged.into());
        }
        let handlers = self.handlers.read().unwrap_or_else(PoisonError::into_inner);
        handlers
            .get(method)
            .cloned()
            .ok_or_else(|| Refusal::new(RefusalCode::UnknownMethod, method))
    }

    async fn exchange(
        &self,
        from: &PeerIdentity,
        message: Message<Summary>,
    ) -> Result<Bytes, Refusal> {
        if self.transport.known_peers.knows_other_disk(&message.from) {
            self.callers.check_raft(from)?;
            if let Some(reply) = self.transport.answer_namesake(&message.body).await {
                return Ok(self.reply(reply));
            }
        }
        // A disk from the time when this server was the only voter names no peer, so the caller need not be a member.
        let is_witness = self.is_own_cluster(&message)
            && self.is_only_voter()
            && self.transport.proves_rollback(&message.body);
        let (caller, theirs) = if is_witness {
            (message.from.id, message.body)
        } else {
            self.identify(from, message)?
        };
        let reply = self.transport.answer_exchange(caller, theirs).await;
        self.transport.peers.update(caller, |record| {
            record.witness_name = is_witness.then(|| from.name.clone());
        });
        Ok(self.reply(reply))
    }

    fn is_only_voter(&self) -> bool {
        use openraft::async_runtime::watch::WatchReceiver;
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.voter_ids().eq([metrics.id])
    }

    /// `entries` are any that the leader is known to have.
    async fn admit_leader(
        &self,
        leader: NodeId,
        vote: WireVote,
        entries: &[Option<Position>],
    ) -> Result<(), Refusal> {
        let admit = || self.transport.admit_leader(leader, vote.term, entries);
        admit().await?;
        if has_id(vote.term) && self.log.vote() < Some(vote.into()) {
            // An earlier leader can commit more until this server has accepted the new one's vote. So accept only that, and check again.
            self.heartbeat(vote, None).await?;
            admit().await?;
        }
        Ok(())
    }

    /// Tells Raft that the leader has `previous`. Raft truncates an entry that conflicts with it.
    async fn heartbeat(&self, vote: WireVote, previous: Option<Position>) -> Result<(), Refusal> {
        let request = AppendEntriesRequest {
            vote: vote.into(),
            prev_log_id: previous.map(LogId::from),
            entries: Vec::new(),
            leader_commit: None,
        };
        // The leader's own message gets the same rejection.
        let _ = self.raft.append_entries(request).await.map_err(failed)?;
        Ok(())
    }

    async fn append(
        &self,
        (leader, leader_id): (&PeerIdentity, NodeId),
        append: Append,
        entries: Vec<Entry>,
        bytes: usize,
    ) -> Result<Bytes, Refusal> {
        if let Err(reason) = self.transport.known_peers.record_all(&append.known) {
            self.transport.report_refusal(Rejection {
                kind: RejectionKind::Other,
                reason: reason.clone(),
            });
            // Not `Forbidden`, which would stop the caller. It is this server that must stop.
            return Err(Refusal::new(RefusalCode::Unavailable, reason));
        }
        if !entries.is_empty() && !self.transport.min_free_space.admit_entries(bytes as u64) {
            return Ok(self.reply(AppendReply {
                wall_ms: self.transport.time.wall_ms(),
                outcome: AppendOutcome::NoSpace,
            }));
        }
        let term = append.vote.term;
        let is_heartbeat = entries.is_empty();
        let request = AppendEntriesRequest {
            vote: append.vote.into(),
            prev_log_id: append.previous.map(LogId::from),
            entries,
            leader_commit: append.committed.map(LogId::from),
        };
        let response = self.raft.append_entries(request).await.map_err(failed)?;
        let outcome = match response {
            Ok(_) => AppendOutcome::Success,
            Err(AppendError::Conflict { .. }) => {
                self.rounds.on_conflict(leader_id).await;
                AppendOutcome::Conflict
            }
            Err(AppendError::HigherVote(vote)) => AppendOutcome::HigherVote((&vote).into()),
        };
        // A deposed leader does not count as a leader, and its clock is ignored.
        if !matches!(outcome, AppendOutcome::HigherVote(_)) {
            self.callers.record_leader_contact(leader);
            self.transport.id_mismatch.record_leader_contact();
            self.transport.step_down.record_leader_contact();
            if let Some(clock_ms) = append.clock_ms {
                self.transport.time.record_leader_clock(term, clock_ms);
            }
        }
        // openraft answers a heartbeat without the disk. The leader would count this server towards a quorum, and let a healthy member
        // be removed.
        if is_heartbeat && matches!(outcome, AppendOutcome::Success) && self.log.is_stalled() {
            return Err(unavailable("this server's disk is stalled"));
        }
        Ok(self.reply(AppendReply {
            wall_ms: self.transport.time.wall_ms(),
            outcome,
        }))
    }

    async fn vote(&self, from: NodeId, ballot: RequestVote, pre: bool) -> Result<Bytes, Refusal> {
        let admitted = self
            .transport
            .admit_candidate(from, ballot.vote.term, ballot.last);
        let last = admitted.await?.map(LogId::from);
        if self.transport.step_down.is_held() && !self.transport.id_mismatch.has_seen_leader() {
            return Err(unavailable(
                "this server's cluster may have been replaced by a recovery",
            ));
        }
        let mut request = VoteRequest::new(Vote::from(ballot.vote), last);
        if ballot.transfer {
            request.leadership_transfer_from = self.leader_before(ballot.vote.term).await?;
        }
        let response = if pre {
            let response = self.raft.pre_vote(request).await;
            // Checked afterwards, because the pre-vote may have been queued behind a vote.
            self.transport
                .vote_grace
                .check_elapsed()
                .map_err(unavailable)?;
            response
        } else {
            self.raft.vote(request).await
        };
        let response = response.map_err(failed)?;
        if pre && response.vote_granted {
            let me = self.transport.known_peers.me().id;
            self.transport.tie_break.granted(me, from);
        }
        let is_shorter = last < response.last_log_id;
        if !response.vote_granted
            && is_shorter
            && self.transport.step_down.record_shorter_candidate()
        {
            tracing::warn!(
                "no leader, and only this server has the whole log; campaigning in order to replicate it"
            );
            self.raft.trigger().elect(true).await.map_err(unavailable)?;
        }
        Ok(self.reply(VoteReply {
            vote: (&response.vote).into(),
            granted: response.vote_granted,
            last: response.last_log_id.map(Position::from),
        }))
    }

    /// The vote of the leader whose transfer started the election in `term`, if this server follows it. The request does not name that
    /// leader, but a transfer's target campaigns in the next term, and a term has only one leader.
    async fn leader_before(&self, term: u64) -> Result<Option<Vote>, Refusal> {
        let vote = self.raft.with_raft_state(|state| *state.vote_ref()).await;
        let vote = vote.map_err(unavailable)?;
        let is_next = term_number(vote.leader_id().term.0) + 1 == term_number(term);
        Ok(is_next.then_some(vote))
    }

    async fn transfer(&self, transfer: Transfer) -> Result<Bytes, Refusal> {
        // Counts as contact with a leader, which sends no more appends once it starts a transfer.
        self.transport.id_mismatch.record_leader_contact();
        if self.transport.step_down.is_active() {
            return Err(unavailable(
                "this server is fenced, damaged or stopping and cannot become the leader",
            ));
        }
        let request = TransferLeaderRequest::new(
            transfer.vote.into(),
            transfer.to,
            transfer.last.map(LogId::from),
        );
        let response = self
            .raft
            .handle_transfer_leader(request)
            .await
            .map_err(unavailable)?;
        Ok(self.reply(match response {
            Ok(()) => TransferReply::Accepted,
            Err(TransferLeaderError::VoteChanged { expected, actual }) => {
                TransferReply::VoteChanged {
                    expected: (&expected).into(),
                    actual: (&actual).into(),
                }
            }
            Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
                TransferReply::NotFlushed {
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
            return Ok(self.reply(WireVote::from(&mine)));
        }
        // On the file thread, because this first removes any partial snapshot, which can have thousands of files.
        let transport = self.transport.clone();
        let started = seams::run(&*self.files, move || {
            let TransportShared {
                snapshots,
                min_free_space,
                ..
            } = &*transport;
            let fits = |bytes| min_free_space.fits(bytes);
            snapshots.begin_receive(begin.transfer, begin.meta, begin.files, fits)
        });
        let started = started.await.map_err(unavailable)?;
        started.map_err(|error| match error.kind() {
            ErrorKind::StorageFull => Refusal::new(RefusalCode::NoSpace, error.to_string()),
            _ => unavailable(error),
        })?;
        Ok(self.reply(WireVote::from(&theirs)))
    }

    async fn snapshot_chunk(&self, chunk: Chunk) -> Result<Bytes, Refusal> {
        let snapshots = self.transport.snapshots.clone();
        let stored = seams::run(&*self.files, move || snapshots.receive_chunk(&chunk))
            .await
            .map_err(unavailable)?;
        stored.map_err(|error| Refusal::new(RefusalCode::Failed, error.to_string()))?;
        Ok(self.reply(()))
    }

    /// openraft expects a snapshot's term to be at least that of the entries that it replaces. If the uncommitted tail has a higher one,
    /// this returns a position that conflicts with the first entry of that term.
    fn conflict_before(&self, snapshot: Option<Position>) -> Option<Position> {
        let snapshot = snapshot.filter(|it| Some(*it) > self.log.committed())?;
        let index = self
            .log
            .with_lineage(|it| it.first_index_after(snapshot.term))?;
        (index <= snapshot.index).then_some(Position { index, ..snapshot })
    }

    async fn snapshot_end(&self, end: SnapshotEnd) -> Result<Bytes, Refusal> {
        let snapshots = self.transport.snapshots.clone();
        let received = seams::run(&*self.files, move || snapshots.finish_receive(end.transfer))
            .await
            .map_err(unavailable)?;
        let (meta, data) =
            received.map_err(|error| Refusal::new(RefusalCode::Failed, error.to_string()))?;
        let last = meta.last_log_id.map(Position::from);
        self.transport.admit_snapshot(last)?;
        // The snapshot's lineage must be durable before the snapshot is.
        self.log.flush().await.map_err(unavailable)?;
        if let Some(conflict) = self.conflict_before(last) {
            self.heartbeat(end.vote, Some(conflict)).await?;
        }
        let snapshot = SnapshotOf::<Types, Snapshot> {
            meta,
            snapshot: data,
        };
        let response = self
            .raft
            .install_full_snapshot(end.vote.into(), snapshot)
            .await
            .map_err(unavailable)?;
        Ok(self.reply(WireVote::from(&response.vote)))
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
