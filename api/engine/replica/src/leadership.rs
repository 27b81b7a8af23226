//! Calls that any server can make to the leader: read the replication status, and transfer leadership.

use crate::{Replica, Unavailable};
use bytes::Bytes;
use eventstore::{decode, encode};
use raft::{NodeId, ReplicationStatus, TransferError};
use seams::{NetworkError, Refusal, RefusalCode};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// The names of the two peer RPCs.
pub const METHOD_REPLICATION_STATUS: &str = "members.standing";
pub const METHOD_TRANSFER_LEADERSHIP: &str = "members.hand-over";

/// The pause between attempts to reach a leader.
const RETRY: Duration = Duration::from_millis(100);
const RPC_TIMEOUT: Duration = Duration::from_secs(2);
/// Raft itself takes 4 s at most.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a membership operation waits for a leader.
const LEADER_WAIT: Duration = Duration::from_secs(10);

impl Replica {
    /// Gets every member's replication progress from the current leader.
    pub async fn replication_status(
        &self,
        deadline: Instant,
    ) -> Result<ReplicationStatus, Unavailable> {
        let deadline = deadline.min(Instant::now() + LEADER_WAIT);
        loop {
            if let Some(replication_status) = self.node().settled_replication_status().await {
                return Ok(replication_status);
            }
            let status = self.node().status();
            if let Some(leader) = status.leader.filter(|leader| leader.id != status.id) {
                let reply = self
                    .node()
                    .call(
                        &leader,
                        METHOD_REPLICATION_STATUS,
                        Bytes::new(),
                        RPC_TIMEOUT,
                    )
                    .await;
                if let Some(replication_status) = reply.ok().and_then(|bytes| decode(&bytes).ok()) {
                    return Ok(replication_status);
                }
            }
            let next = Instant::now() + RETRY;
            if next > deadline {
                return Err(Unavailable(
                    "failed to reach a leader: a majority of the servers must be running. If the majority is permanently lost, see \
                     --recover-from-disk in 'reckon server --help'"
                        .to_owned(),
                ));
            }
            sleep_until(next).await;
        }
    }

    /// Asks `from`, if it is still the leader, to transfer leadership to `to`, or by default to the most up-to-date member.
    pub async fn transfer_leadership(
        &self,
        from: NodeId,
        to: Option<NodeId>,
        deadline: Instant,
    ) -> Result<(), String> {
        let status = self.node().status();
        if from == status.id {
            return self
                .transfer_local_leadership(to)
                .await
                .map_err(|error| error.to_string());
        }
        let Some(leader) = status.leader.filter(|leader| leader.id == from) else {
            return Err(
                "the leader has changed: check 'reckon member list' and try again".to_owned(),
            );
        };
        let limit = TRANSFER_TIMEOUT.min(deadline.saturating_duration_since(Instant::now()));
        let reply = self
            .node()
            .call(
                &leader,
                METHOD_TRANSFER_LEADERSHIP,
                encode(&to).into(),
                limit,
            )
            .await;
        match reply {
            Ok(_) => Ok(()),
            Err(NetworkError::Refused { message, .. }) => Err(message),
            Err(error) => Err(error.to_string()),
        }
    }

    async fn transfer_local_leadership(&self, to: Option<NodeId>) -> Result<(), TransferError> {
        self.node().transfer_leadership(to).await.map(drop)
    }

    /// The leader's handler of both RPCs.
    pub async fn serve_leadership_call(&self, method: &str, body: &[u8]) -> Result<Bytes, Refusal> {
        let unavailable = |why: String| Refusal::new(RefusalCode::Unavailable, why);
        if method == METHOD_REPLICATION_STATUS {
            let replication_status = self.node().settled_replication_status().await;
            let replication_status = replication_status
                .ok_or_else(|| unavailable("this server is not the leader".to_owned()))?;
            return Ok(encode(&replication_status).into());
        }
        let to: Option<NodeId> =
            decode(body).map_err(|error| Refusal::new(RefusalCode::Invalid, error.to_string()))?;
        self.transfer_local_leadership(to)
            .await
            .map_err(|error| unavailable(error.to_string()))?;
        Ok(Bytes::new())
    }
}
