//! The node agent: runs the pods assigned to a node as containers, over CRI.
//!
//! `session` talks to a server, `pods` plans and runs each pod with `runtime`, `storage`, `resources` and `network`, and `node` wires them together.
//! `simulated` speaks the same protocol without running anything. This package knows nothing of the log or the reconcilers.

mod data_lock;
mod dbus;
mod detached;
pub mod env;
pub mod instruments;
mod journal;
pub mod network;
pub mod node;
pub mod pods;
pub mod resources;
pub mod runtime;
pub mod session;
pub mod simulated;
mod state_file;
pub mod storage;
mod unix_grpc;
pub mod unverified_tls;

use std::sync::Arc;

pub use node::cloud::CloudConfig;
pub use node::run::{AgentConfig, AgentError, NodeConfig, StopMode, preflight, run};
pub use session::dial::{Connection, Credentials, DialError, Dialer, TonicDialer};
pub use simulated::{SimulatedConfig, run_simulated, run_simulated_node};

pub use agent_protocol::proto;

pub type Timestamp = chrono::DateTime<chrono::Utc>;
/// Wall clock, for the times that are written into statuses. Waits are tokio's.
pub type WallClock = Arc<dyn Fn() -> Timestamp + Send + Sync>;

/// As Kubernetes writes `metav1.Time`: RFC 3339, whole seconds, Z.
pub(crate) fn rfc3339(time: Timestamp) -> String {
    time.to_rfc3339_opts(chrono::SecondsFormat::Secs, true)
}
