//! One module for each command, with its `Args` and its `run`. For a command that also works on local files, the part that talks to a server.

pub mod access;
pub mod apply;
pub mod backup_flags;
pub mod blame;
pub mod certificate_note;
pub mod checkpoint;
pub mod clock;
mod columns;
pub mod console;
pub mod diff;
pub mod effects;
pub mod encryption;
pub mod event_text;
pub mod export;
pub mod get;
mod health_watch;
pub mod history;
pub mod hold;
pub mod images;
pub mod kubeconfig;
pub mod live_restore;
pub mod logs;
pub mod mcp;
pub mod member;
pub mod mirror_note;
mod node_note;
pub mod plan;
pub mod quorum;
pub mod quorum_note;
pub mod replay;
pub mod resource;
pub mod restore;
pub mod retention;
pub mod revocation;
mod scope;
mod scrub_note;
pub mod search;
mod secret_mask;
pub mod secrets;
pub mod shred;
pub mod status;
pub mod token;
pub mod token_key;
pub mod undo;
mod unseen;
pub mod upgrade;
pub mod usage;
pub mod verify;
pub mod version;
pub mod volume_note;
pub mod why;

/// A message of the API, written as JSON.
#[cfg(test)]
fn message<T: serde::de::DeserializeOwned>(json: impl serde::Serialize) -> T {
    serde_json::from_str(&protocol::to_json(&json)).unwrap()
}
