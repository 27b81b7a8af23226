//! The state that all peer clients and the RPC handler share, and the envelope that checks identities on every call.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::Bytes;
use openraft::raft::AppendEntriesRequest;
use seams::{Entropy, Network, NetworkError, Peer};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use super::messages::{Append, Message};
use crate::clock::Timekeeper;
use crate::codec;
use crate::election::{ClusterIdMismatch, StepDown, TieBreak};
use crate::log_store::{LogRetention, LogStore, VoteGrace};
use crate::membership::{KnownPeers, Rejection, RejectionKind};
use crate::min_free_space::MinFreeSpace;
use crate::snapshot::Snapshots;
use crate::state_machine::Reporter;
use crate::types::{Position, Types};

/// The deadline for an append without entries, other than a heartbeat.
pub(super) const EMPTY_APPEND_DEADLINE: Duration = Duration::from_secs(1);

/// The state shared by all of this server's Raft connections.
pub(crate) struct TransportShared {
    pub(crate) network: Arc<super::Redirecting>,
    pub(crate) log: LogStore,
    pub(crate) peers: super::PeerTable,
    /// Whether this server may have formed its cluster, as opposed to joining it.
    pub(crate) is_initial_member: bool,
    pub(crate) reporter: Option<Arc<dyn Reporter>>,
    pub(crate) rollback: crate::election::RollbackGuard,
    /// See [`crate::Node::become_drill`].
    pub(crate) is_drill: AtomicBool,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) known_peers: KnownPeers,
    pub(crate) time: Timekeeper,
    pub(crate) vote_grace: Arc<VoteGrace>,
    pub(crate) tie_break: TieBreak,
    pub(crate) snapshots: Snapshots,
    /// The first permanent refusal by a peer, which stops this node.
    pub(crate) refused: watch::Sender<Option<Rejection>>,
    /// Decides whether a refusal by another cluster stops this node.
    pub(crate) id_mismatch: ClusterIdMismatch,
    /// Whether this server avoids leadership ([`crate::Node::step_down`]).
    pub(crate) step_down: StepDown,
    /// The thread that reads outgoing snapshot files.
    pub(crate) files: Box<dyn seams::Worker>,
    /// The log that lagging followers still need.
    pub(crate) retention: LogRetention,
    /// The minimum free space on this server's disk.
    pub(crate) min_free_space: MinFreeSpace,
}

impl TransportShared {
    /// Calls a peer with this server's identity, and checks the identity in the response.
    pub(crate) async fn call<Q: Serialize, A: DeserializeOwned>(
        &self,
        to: &Peer,
        method: &'static str,
        body: Q,
        deadline: Duration,
    ) -> Result<A, NetworkError> {
        let message = codec::encode(&self.envelope(body));
        self.call_encoded(to, method, message, deadline).await
    }

    /// Reports that the cluster refuses this server permanently. The first reason is kept, because other peers keep repeating it.
    pub(crate) fn report_refusal(&self, rejection: Rejection) {
        self.refused.send_if_modified(|refused| {
            let first = refused.is_none();
            refused.get_or_insert(rejection);
            first
        });
    }

    pub(super) fn envelope<T>(&self, body: T) -> Message<T> {
        Message {
            from: self.known_peers.me().clone(),
            body,
        }
    }

    pub(super) fn encode_append(&self, rpc: &AppendEntriesRequest<Types>) -> Bytes {
        let body = Append {
            clock_ms: self.time.leader_ms(),
            known: self.known_peers.known(),
            vote: (&rpc.vote).into(),
            previous: rpc.prev_log_id.map(Position::from),
            committed: rpc.leader_commit.map(Position::from),
        };
        codec::encode_with_entries(&self.envelope(body), &rpc.entries)
    }

    pub(super) async fn call_encoded<A: DeserializeOwned>(
        &self,
        to: &Peer,
        method: &'static str,
        message: Bytes,
        deadline: Duration,
    ) -> Result<A, NetworkError> {
        self.receive(to, self.network.call(to, method, message, deadline).await)
    }

    /// Decodes a response, and reports a permanent refusal.
    pub(super) fn receive<A: DeserializeOwned>(
        &self,
        to: &Peer,
        response: Result<Bytes, NetworkError>,
    ) -> Result<A, NetworkError> {
        if let Some(rejection) = response.as_ref().err().and_then(Rejection::from_error) {
            let is_fatal = match rejection.kind {
                RejectionKind::ClusterIdMismatch => {
                    self.id_mismatch.record_refusal(&rejection.reason)
                }
                RejectionKind::Removed | RejectionKind::Other => true,
            };
            if is_fatal {
                self.report_refusal(rejection);
            }
        }
        self.open(to, &response?)
    }

    /// Like [`Self::call`], but a refusal never stops this node.
    pub(crate) async fn probe<Q: Serialize, A: DeserializeOwned>(
        &self,
        to: &Peer,
        method: &'static str,
        body: Q,
        deadline: Duration,
    ) -> Result<A, NetworkError> {
        let message = codec::encode(&self.envelope(body));
        self.open(to, &self.network.call(to, method, message, deadline).await?)
    }

    /// Decodes a response, and checks its sender.
    fn open<A: DeserializeOwned>(&self, to: &Peer, response: &[u8]) -> Result<A, NetworkError> {
        let unreachable = |reason: String| NetworkError::Unreachable {
            peer: to.to_string(),
            reason,
        };
        let response: Message<A> =
            codec::decode(response).map_err(|error| unreachable(error.to_string()))?;
        self.known_peers
            .check(&response.from)
            .map_err(unreachable)?;
        // A removed server may still run at its replacement's address, or be reached over an old connection. Its acknowledgements and votes
        // must not count for the replacement.
        if response.from.id != to.id {
            let (other, id) = (response.from.id, to.id);
            return Err(unreachable(format!(
                "expected server {id} at this address, found server {other}"
            )));
        }
        Ok(response.body)
    }
}
