//! The sandboxes and containers that the runtime has of one pod, as plain data for the planner.

use sha2::{Digest, Sha256};
use types::pod;

use crate::Timestamp;

/// One pod's sandboxes and containers, in any order.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Observed {
    pub sandboxes: Vec<Sandbox>,
    pub containers: Vec<Container>,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Sandbox {
    pub id: String,
    pub attempt: u32,
    pub ready: bool,
    /// Addresses by CNI, none on the host's network.
    pub ips: Vec<String>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Container {
    pub id: String,
    pub name: String,
    pub sandbox_id: String,
    /// The restart count.
    pub attempt: u32,
    pub state: State,
    /// `spec_hash` of the spec that it was made from.
    pub spec_hash: String,
    /// Seconds that have to pass after its end before the next attempt.
    pub backoff_s: u32,
    pub image: String,
    pub image_id: String,
    pub created_at: Timestamp,
    pub started_at: Option<Timestamp>,
    pub finished_at: Option<Timestamp>,
    pub exit_code: i32,
    pub reason: String,
    pub message: String,
    /// `user` of its status, if the runtime reports it.
    pub user: Option<serde_json::Value>,
    /// The signal that stops it, such as `SIGTERM`, if the runtime reports it.
    pub stop_signal: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// Made and not started: an agent that died in between leaves one.
    Created,
    Running,
    Exited,
    Unknown,
}

/// Tells whether a running container still matches its spec, in which only the image may change.
/// It is stored with the container, so it must be the same in every release.
pub fn spec_hash(container: &pod::Container) -> String {
    let digest = Sha256::digest(format!("{}\0{}", container.name, container.image));
    hex::encode(&digest[..8])
}
