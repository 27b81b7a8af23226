//! openraft's messages over [`seams::Network`]: the sending side.
//!
//! Each message carries who sends it, and the answer who answers; either end refuses a server that is not the one it was.
//! Appends carry the leader's clock down, and their answers the members' wall clocks up. Entries are sent one message
//! after another to a follower, each with all that has come meanwhile, bounded in bytes by the log store. Who has no room for them
//! is asked again seldom, and for one only until it takes it.

pub(crate) mod commit_pacing;
pub(crate) mod send_snapshot;

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::Stream;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult,
    TransferLeaderError, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::SnapshotOf;
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use seams::{Entropy, Network, NetworkError, Peer, RefusalCode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::clock::timekeeper::Timekeeper;
use crate::codec::{self, FlatVote};
use crate::election::cluster_id_mismatch::Doubt;
use crate::election::step_down::Aside;
use crate::election::{TieBreak, Voting};
use crate::log_store::log_retention::Held;
use crate::membership::identity::{Acquaintances, Identity, is_of_another_cluster};
use crate::min_free_space::{ENTRIES_EVERY, Floor};
use crate::snapshot::{Snapshot, Snapshots};
use crate::transport::commit_pacing::{Awaited, paced, questions};
use crate::types::{Address, LogId, NodeId, Position, Types, Vote};

pub(crate) const APPEND: &str = "raft.append";
pub(crate) const VOTE: &str = "raft.vote";
pub(crate) const PRE_VOTE: &str = "raft.pre-vote";
pub(crate) const TRANSFER: &str = "raft.transfer";
/// Whether a server would take leadership over.
pub(crate) const MAY_LEAD: &str = "raft.may-lead";
pub(crate) const READ: &str = "raft.read";
/// The same, with the vote of the member that asks.
pub(crate) const READ_BY: &str = "raft.read-by";

/// For an append without entries that is no heartbeat.
const EMPTY_APPEND_DEADLINE: Duration = Duration::from_secs(1);
/// For entries and votes, which the other syncs before it answers.
const SYNCED_DEADLINE: Duration = Duration::from_secs(5);

/// A message between servers.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Message<T> {
    pub(crate) from: Identity,
    pub(crate) body: T,
}

/// The entries come behind it, each as [`codec::encode_entry`] makes it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Append {
    /// The leader's clock, once it has one.
    pub(crate) clock_ms: Option<u64>,
    /// Which disks the leader knows.
    pub(crate) known: Vec<(NodeId, u64)>,
    pub(crate) vote: FlatVote,
    pub(crate) previous: Option<Position>,
    pub(crate) committed: Option<Position>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Appended {
    pub(crate) wall_ms: u64,
    pub(crate) outcome: AppendOutcome,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum AppendOutcome {
    Success,
    Partial(Option<Position>),
    Conflict,
    HigherVote(FlatVote),
    /// There is no room for entries. To a leader of the release before, no answer.
    NoRoom,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct AskVote {
    pub(crate) vote: FlatVote,
    pub(crate) last: Option<Position>,
    pub(crate) transfer: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Voted {
    pub(crate) vote: FlatVote,
    pub(crate) granted: bool,
    pub(crate) last: Option<Position>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Transfer {
    pub(crate) vote: FlatVote,
    pub(crate) to: NodeId,
    pub(crate) last: Option<Position>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Transferred {
    Accepted,
    VoteChanged {
        expected: FlatVote,
        actual: FlatVote,
    },
    NotFlushed {
        expected: Option<Position>,
        actual: Option<Position>,
    },
}

/// What all connections of this server share.
pub(crate) struct Wires {
    pub(crate) network: Arc<dyn Network>,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) acquaintances: Acquaintances,
    pub(crate) time: Timekeeper,
    pub(crate) voting: Arc<Voting>,
    pub(crate) tie_break: TieBreak,
    pub(crate) snapshots: Snapshots,
    /// Why another server will have nothing to do with this one, once one has said so.
    pub(crate) refused: watch::Sender<Option<String>>,
    /// Whether its own cluster is left, where another's refuses it.
    pub(crate) doubt: Doubt,
    /// This server leads no more ([`crate::Node::stand_aside`]).
    pub(crate) aside: Aside,
    /// Reads of snapshot files.
    pub(crate) files: Box<dyn seams::Worker>,
    /// Who needs the log that is behind a snapshot.
    pub(crate) held: Held,
    /// What is to stay free of this server's own disk.
    pub(crate) floor: Floor,
    /// Of each follower, by its name, whether somebody there waits for a commit.
    pub(crate) awaited: Mutex<BTreeMap<String, Arc<Awaited>>>,
}

impl Wires {
    /// Asks a peer, in our own envelope.
    pub(crate) async fn ask<Q: Serialize, A: DeserializeOwned>(
        &self,
        to: &Peer,
        method: &'static str,
        body: Q,
        deadline: Duration,
    ) -> Result<A, NetworkError> {
        let message = codec::encode(&self.sealed(body));
        self.ask_sealed(to, method, message, deadline).await
    }

    /// Who waits for a commit on this follower. Others than this leader's followers have nothing to wait for.
    pub(crate) fn awaited_on(&self, follower: &str) -> Option<Arc<Awaited>> {
        let awaited = self.awaited.lock().unwrap_or_else(PoisonError::into_inner);
        awaited.get(follower).cloned()
    }

    fn follow(&self, follower: &Peer) -> Arc<Awaited> {
        let mut awaited = self.awaited.lock().unwrap_or_else(PoisonError::into_inner);
        awaited.entry(follower.name.clone()).or_default().clone()
    }

    /// This server is none of the cluster's any more. What was said first stays: others say the same in their words, again and again.
    pub(crate) fn is_refused(&self, reason: String) {
        self.refused.send_if_modified(|refused| {
            let first = refused.is_none();
            refused.get_or_insert(reason);
            first
        });
    }

    fn sealed<T>(&self, body: T) -> Message<T> {
        Message {
            from: self.acquaintances.me().clone(),
            body,
        }
    }

    fn sealed_append(&self, rpc: &AppendEntriesRequest<Types>) -> Bytes {
        let body = Append {
            clock_ms: self.time.leader_ms(),
            known: self.acquaintances.known(),
            vote: (&rpc.vote).into(),
            previous: rpc.prev_log_id.map(Position::from),
            committed: rpc.leader_commit.map(Position::from),
        };
        codec::encode_with_entries(&self.sealed(body), &rpc.entries)
    }

    /// Sends an append and waits for nothing.
    fn notify(&self, to: Peer, rpc: &AppendEntriesRequest<Types>) {
        let (network, message) = (self.network.clone(), self.sealed_append(rpc));
        seams::spawn(async move {
            network
                .notify(&to, APPEND, message, EMPTY_APPEND_DEADLINE)
                .await
        });
    }

    async fn ask_sealed<A: DeserializeOwned>(
        &self,
        to: &Peer,
        method: &'static str,
        message: Bytes,
        deadline: Duration,
    ) -> Result<A, NetworkError> {
        let answer = self.network.call(to, method, message, deadline).await;
        if let Err(NetworkError::Refused {
            peer,
            code: RefusalCode::Forbidden,
            message,
        }) = &answer
        {
            let reason = format!("{peer} refuses this server: {message}");
            if !is_of_another_cluster(message) || self.doubt.refused(&reason) {
                self.is_refused(reason);
            }
        }
        let answer = answer?;
        let wrong = |reason: String| NetworkError::Unreachable {
            peer: to.to_string(),
            reason,
        };
        let answer: Message<A> =
            codec::decode(&answer).map_err(|error| wrong(error.to_string()))?;
        self.acquaintances.check(&answer.from).map_err(wrong)?;
        // One that was removed may still run where its replacement is to be, or a connection lead to where that was: what it has and how it
        // votes is not the other's.
        if answer.from.id != to.id {
            let (other, id) = (answer.from.id, to.id);
            return Err(wrong(format!("server {other} answers there, not {id}")));
        }
        Ok(answer.body)
    }
}

/// Makes the connections that openraft asks for.
pub(crate) struct Links {
    pub(crate) wires: Arc<Wires>,
    /// The next heartbeat waits for the answer to this one: two that are lost must not make a follower stand for election.
    pub(crate) heartbeat_deadline: Duration,
}

impl RaftNetworkFactory<Types> for Links {
    type Network = Link;

    async fn new_client(&mut self, target: NodeId, node: &Address) -> Link {
        Link {
            wires: self.wires.clone(),
            to: node.peer(target),
            full: false,
            empty_deadline: EMPTY_APPEND_DEADLINE,
        }
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, node: &Address) -> Link {
        Link {
            empty_deadline: self.heartbeat_deadline,
            ..self.new_client(target, node).await
        }
    }
}

/// The way to one server.
pub(crate) struct Link {
    wires: Arc<Wires>,
    to: Peer,
    /// It had no room for entries when it was last sent some.
    full: bool,
    /// For an append without entries.
    empty_deadline: Duration,
}

impl Link {
    async fn ask<Q: Serialize, A: DeserializeOwned>(
        &self,
        method: &'static str,
        body: Q,
        deadline: Duration,
    ) -> Result<A, Unreachable<Types>> {
        let message = codec::encode(&self.wires.sealed(body));
        self.ask_sealed(method, message, deadline).await
    }

    async fn ask_sealed<A: DeserializeOwned>(
        &self,
        method: &'static str,
        message: Bytes,
        deadline: Duration,
    ) -> Result<A, Unreachable<Types>> {
        // Every failure counts as unreachable, also a refusal or a timeout: openraft then waits before it tries again.
        self.wires
            .ask_sealed(&self.to, method, message, deadline)
            .await
            .map_err(|error| {
                tracing::debug!(%error, method, "no answer");
                Unreachable::new(&error)
            })
    }

    async fn ask_vote(
        &self,
        method: &'static str,
        rpc: VoteRequest<Types>,
        deadline: Duration,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let body = AskVote {
            vote: (&rpc.vote).into(),
            last: rpc.last_log_id.map(Position::from),
            transfer: rpc.leadership_transfer,
        };
        let voted: Voted = self.ask(method, body, deadline).await?;
        Ok(VoteResponse::new(
            Vote::from(voted.vote),
            voted.last.map(LogId::from),
            voted.granted && !self.wires.doubt.stands(),
        ))
    }
}

/// To the appends of one stream, in order.
type Answers<'s> = BoxStream<'s, Result<StreamAppendResult<Types>, RPCError<Types>>>;

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = Snapshot;

    async fn append_entries(
        &mut self,
        mut rpc: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, RPCError<Types>> {
        // Only who leads sends any.
        self.wires.doubt.heard_leader();
        if self.full {
            rpc.entries.truncate(1);
        }
        let deadline = if rpc.entries.is_empty() {
            self.empty_deadline
        } else {
            SYNCED_DEADLINE
        };
        let message = self.wires.sealed_append(&rpc);
        let appended: Appended = self.ask_sealed(APPEND, message, deadline).await?;
        self.wires.time.answered(self.to.id, appended.wall_ms);
        let last = rpc.entries.last().map(|entry| entry.log_id);
        Ok(match appended.outcome {
            AppendOutcome::Success if self.full && last.is_some() => {
                self.full = false;
                AppendEntriesResponse::PartialSuccess(last)
            }
            AppendOutcome::Success => AppendEntriesResponse::Success,
            AppendOutcome::Partial(upto) => {
                AppendEntriesResponse::PartialSuccess(upto.map(LogId::from))
            }
            AppendOutcome::Conflict => AppendEntriesResponse::Conflict,
            AppendOutcome::HigherVote(vote) => AppendEntriesResponse::HigherVote(vote.into()),
            AppendOutcome::NoRoom => {
                self.full = true;
                // openraft would be back in a moment with all of them. Heartbeats go another way.
                sleep(ENTRIES_EVERY).await;
                let full = format!("{} has no room for the log", self.to);
                return Err(Unreachable::from_string(full).into());
            }
        })
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<Answers<'s>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        let awaited = self.wires.follow(&self.to);
        let (wires, to) = (self.wires.clone(), self.to.clone());
        let notify = move |commit: &_| wires.notify(to.clone(), commit);
        stream_append_sequential(self, questions(paced(input, awaited), notify), option)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.ask_vote(VOTE, rpc, SYNCED_DEADLINE).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.wires
            .voting
            .is_over()
            .map_err(Unreachable::from_string)?;
        // openraft counts an answer for whichever pre-vote is under way, so it must not outlast its own.
        let asked = self.ask_vote(PRE_VOTE, rpc, option.hard_ttl());
        let (answer, yielded) = self.wires.tie_break.during(asked).await;
        let mut answer = answer?;
        answer.vote_granted &= !yielded;
        Ok(answer)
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
        // The target waits for its log to be flushed, as long as this at most.
        let deadline = option.hard_ttl().max(EMPTY_APPEND_DEADLINE);
        let transferred: Transferred = self.ask(TRANSFER, body, deadline).await?;
        Ok(match transferred {
            Transferred::Accepted => Ok(()),
            Transferred::VoteChanged { expected, actual } => {
                Err(TransferLeaderError::VoteChanged {
                    expected: expected.into(),
                    actual: actual.into(),
                })
            }
            Transferred::NotFlushed { expected, actual } => {
                Err(TransferLeaderError::LogNotFlushed {
                    expected: expected.map(LogId::from),
                    actual: actual.map(LogId::from),
                })
            }
        })
    }
}
