//! Cluster membership: the identity of this server and its peers, which peers may call, and which changes keep a quorum.

mod callers;
mod identity;
mod known_peers;
mod refusals;
mod replication_status;

pub(crate) use callers::CallerAuthorizer;
pub(crate) use identity::{Identity, NODE_FILE, RECOVERED_SEPARATOR, base_id, invalid_data};
pub(crate) use known_peers::KnownPeers;
pub(crate) use refusals::{Rejection, removed};
pub use refusals::{RejectionKind, how_to_rebuild};
pub use replication_status::{LAG_MAX, MemberProgress, ReplicationStatus};
