//! What servers of one CA tell each other about their clusters, whether or not they are members of the same.

use std::net::SocketAddr;
use std::time::Duration;

use archive::lineage;
use bytes::Bytes;
use replica::Replica;
use seams::{NetworkError, Peer};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// Takes and returns a [`Greeting`] as JSON.
pub(super) const METHOD: &str = "greeting";

#[derive(Serialize, Deserialize)]
pub(crate) struct Greeting {
    pub cluster: Uuid,
    /// The cluster's name in Raft. A member that is catching up has it before it has the id.
    group: String,
    pub server: String,
    pub is_serving: bool,
    /// Empty unless it is serving.
    pub replaces: Vec<Uuid>,
    /// In place of those, if it has taken nothing over from them, and may be a drill.
    #[serde(default)]
    copies: Vec<Uuid>,
}

impl Greeting {
    pub fn of(replica: &Replica) -> Self {
        let (node, view) = (replica.node(), replica.view());
        let is_serving = node.term_and_leader().is_some()
            && node.status().recovered
            && !replica.is_majority_lost();
        let (lineage, mut replaces) = (lineage::read(&view), Vec::new());
        if let Some(predecessor) = lineage
            .predecessor
            .filter(|it| is_serving && it.successor == view.cluster)
        {
            replaces = lineage.ancestors;
            replaces.push(predecessor.cluster);
            replaces.dedup();
        }
        Self {
            cluster: view.cluster,
            group: node.cluster().to_owned(),
            server: replica.name().to_owned(),
            is_serving,
            replaces,
            copies: Vec::new(),
        }
    }

    /// A greeting that only warns.
    pub(super) fn of_copy(replica: &Replica) -> Self {
        let mut greeting = Self::of(replica);
        greeting.copies = std::mem::take(&mut greeting.replaces);
        greeting
    }

    pub(super) fn is_copy_of(&self, other: &Self) -> bool {
        self.group != other.group && self.copies.contains(&other.cluster)
    }

    pub fn supersedes(&self, other: &Self) -> bool {
        self.group != other.group && self.replaces.contains(&other.cluster)
    }

    pub fn is_same_cluster(&self, other: &Self) -> bool {
        (&self.group, self.cluster) == (&other.group, other.cluster)
    }

    pub(super) fn encode(&self) -> Bytes {
        serde_json::to_vec(self).unwrap_or_default().into()
    }
}

/// Every server's certificate has the virtual IP.
pub(crate) fn holder_of(address: SocketAddr) -> Peer {
    Peer {
        id: u64::MAX,
        name: address.ip().to_string(),
        address: address.to_string(),
    }
}

pub(crate) async fn exchange(
    replica: &Replica,
    own: &Greeting,
    peer: &Peer,
    deadline: Duration,
) -> Result<Greeting, NetworkError> {
    let json = replica
        .node()
        .call(peer, METHOD, own.encode(), deadline)
        .await?;
    serde_json::from_slice(&json).map_err(|error| NetworkError::Unreachable {
        peer: peer.to_string(),
        reason: error.to_string(),
    })
}
