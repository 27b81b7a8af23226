//! openraft's `RaftNetworkV2`: the client for one peer.
//!
//! One AppendEntries is in flight at a time. A follower that is out of disk space is probed once a second, with a single entry.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::Stream;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::SnapshotOf;
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use seams::{Network, Peer};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{sleep, timeout};

use super::bandwidth::transfer_time;
use super::commit_notice::without_notices;
use super::messages::{
    APPEND, AppendOutcome, AppendReply, PRE_VOTE, RequestVote, TRANSFER, Transfer, TransferReply,
    VOTE, VoteReply,
};
use super::shared::{EMPTY_APPEND_DEADLINE, TransportShared};
use crate::codec::{self, WireVote};
use crate::min_free_space::ENTRIES_RETRY_INTERVAL;
use crate::snapshot::Snapshot;
use crate::types::{Address, LogId, NodeId, Position, Types, Vote};

/// The deadline for entries and votes, which the peer syncs before it responds. Entries also get the time for their bytes.
const SYNCED_DEADLINE: Duration = Duration::from_secs(5);

/// Creates openraft's peer clients.
pub(crate) struct ClientFactory {
    pub(crate) transport: Arc<TransportShared>,
    /// The next heartbeat waits for this one's response, so the deadline must be short enough that two lost heartbeats cause no election.
    pub(crate) heartbeat_deadline: Duration,
}

impl RaftNetworkFactory<Types> for ClientFactory {
    type Network = PeerClient;

    async fn new_client(&mut self, target: NodeId, node: &Address) -> PeerClient {
        PeerClient {
            transport: self.transport.clone(),
            to: node.peer(target),
            disk_full: false,
            empty_deadline: EMPTY_APPEND_DEADLINE,
        }
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, node: &Address) -> PeerClient {
        PeerClient {
            empty_deadline: self.heartbeat_deadline,
            ..self.new_client(target, node).await
        }
    }
}

/// The Raft client for one peer.
pub(crate) struct PeerClient {
    pub(super) transport: Arc<TransportShared>,
    pub(super) to: Peer,
    /// The peer refused the last entries for lack of disk space.
    disk_full: bool,
    /// The deadline for an append without entries.
    empty_deadline: Duration,
}

impl PeerClient {
    pub(super) async fn call<Q: Serialize, A: DeserializeOwned>(
        &self,
        method: &'static str,
        body: Q,
        deadline: Duration,
    ) -> Result<A, Unreachable<Types>> {
        let message = codec::encode(&self.transport.envelope(body));
        self.call_encoded(method, message, deadline).await
    }

    async fn call_encoded<A: DeserializeOwned>(
        &self,
        method: &'static str,
        message: Bytes,
        deadline: Duration,
    ) -> Result<A, Unreachable<Types>> {
        // Every failure, even a refusal or a timeout, counts as unreachable, so that openraft backs off.
        self.transport
            .call_as_leader(&self.to, method, message, deadline)
            .await
            .map_err(|error| {
                tracing::debug!(%error, method, "failed to call peer");
                Unreachable::new(&error)
            })
    }

    /// The peer's vote, for openraft to adopt. A vote for this server in a later term than `own` is from before a rollback of its disk.
    /// openraft would lead that term a second time, so it is given as a vote for the peer.
    pub(super) fn peer_vote(&self, vote: WireVote, own: Option<Vote>) -> Vote {
        let vote = Vote::from(vote);
        let term = vote.leader_id().term;
        let is_for_this_server = vote.leader_id().voted_for == self.transport.known_peers.me().id;
        if is_for_this_server && own.is_none_or(|own| own.leader_id().term < term) {
            Vote::new(term, self.to.id)
        } else {
            vote
        }
    }

    async fn request_vote(
        &self,
        method: &'static str,
        rpc: VoteRequest<Types>,
        deadline: Duration,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let body = RequestVote {
            vote: (&rpc.vote).into(),
            last: rpc.last_log_id.map(Position::from),
            transfer: rpc.leadership_transfer_from.is_some(),
        };
        let voted: VoteReply = self.call(method, body, deadline).await?;
        Ok(VoteResponse::new(
            self.peer_vote(voted.vote, self.transport.log.vote()),
            voted.last.map(LogId::from),
            voted.granted && !self.transport.id_mismatch.blocks_election(),
        ))
    }
}

type AppendResults<'s> = BoxStream<'s, Result<AppendResult<Types>, RPCError<Types>>>;

impl RaftNetworkV2<Types> for PeerClient {
    type SnapshotData = Snapshot;

    async fn append_entries(
        &mut self,
        mut rpc: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        // Only a leader sends appends.
        self.transport.id_mismatch.record_leader_contact();
        if self.disk_full {
            rpc.entries.truncate(1);
        }
        let message = self.transport.encode_append(&rpc);
        let deadline = if rpc.entries.is_empty() {
            self.empty_deadline
        } else {
            SYNCED_DEADLINE + transfer_time(message.len())
        };
        let appended: AppendReply = self.call_encoded(APPEND, message, deadline).await?;
        self.transport
            .time
            .record_wall_clock(self.to.id, appended.wall_ms);
        let last = rpc.entries.last().map(|entry| entry.log_id);
        Ok(match appended.outcome {
            AppendOutcome::Success => {
                self.disk_full &= last.is_none();
                Ok(last.or(rpc.prev_log_id))
            }
            AppendOutcome::Partial(upto) => Ok(upto.map(LogId::from)),
            AppendOutcome::Conflict => {
                let impossible = || Unreachable::from_string("a conflict before the first entry");
                Err(AppendError::Conflict {
                    log_id: rpc.prev_log_id.ok_or_else(impossible)?,
                    hint: None,
                })
            }
            AppendOutcome::HigherVote(vote) => Err(AppendError::HigherVote(
                self.peer_vote(vote, Some(rpc.vote)),
            )),
            AppendOutcome::NoSpace => {
                self.disk_full = true;
                // Otherwise openraft would soon resend all entries. Heartbeats use another client, and are not delayed.
                sleep(ENTRIES_RETRY_INTERVAL).await;
                let disk_full = format!("{} has no disk space for the Raft log", self.to);
                return Err(Unreachable::from_string(disk_full).into());
            }
        })
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<AppendResults<'s>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        let transport = self.transport.clone();
        let to = self.to.clone();
        let notify = move |request: &AppendEntriesRequest<Types>| {
            let message = transport.encode_append(request);
            transport.may_lead(to.id).is_ok() && transport.network.notify(&to, APPEND, message)
        };
        stream_append_sequential(self, without_notices(input, notify), option)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.request_vote(VOTE, rpc, SYNCED_DEADLINE).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.transport
            .vote_grace
            .check_elapsed()
            .map_err(Unreachable::from_string)?;
        // openraft credits a response to whichever pre-vote is current, so the call must not outlast its own round.
        let asked = self.request_vote(PRE_VOTE, rpc, option.hard_ttl());
        let asked = timeout(option.hard_ttl(), asked);
        let (response, yielded) = self.transport.tie_break.during(asked).await;
        let mut response = response.map_err(|elapsed| Unreachable::new(&elapsed))??;
        response.vote_granted &= !yielded;
        Ok(response)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<Types, Snapshot>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let sent = std::pin::pin!(self.send_snapshot(vote, snapshot));
        let cancel = std::pin::pin!(cancel);
        match futures::future::select(cancel, sent).await {
            futures::future::Either::Left((closed, _)) => Err(closed.into()),
            futures::future::Either::Right((vote, _)) => Ok(SnapshotResponse::new(vote?)),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let body = Transfer {
            vote: request.from_leader().into(),
            to: *request.to_node_id(),
            last: request.last_log_id().copied().map(Position::from),
        };
        // The target may wait this long for its log to be flushed.
        let deadline = option.hard_ttl().max(EMPTY_APPEND_DEADLINE);
        let transferred: TransferReply = self.call(TRANSFER, body, deadline).await?;
        Ok(match transferred {
            TransferReply::Accepted => Ok(()),
            TransferReply::VoteChanged { expected, actual } => {
                Err(TransferLeaderError::VoteChanged {
                    expected: expected.into(),
                    actual: actual.into(),
                })
            }
            TransferReply::NotFlushed { expected, actual } => {
                Err(TransferLeaderError::LogNotFlushed {
                    expected: expected.map(LogId::from),
                    actual: actual.map(LogId::from),
                })
            }
        })
    }
}
