//! What happened to an object, who did it and what it caused; the check of the history's digests; and holds, which keep history from being pruned.
//!
//! A request that reaches before the horizon (the oldest retained revision) is refused, never answered from partial data.

pub mod blame;
mod certificates;
pub mod changes;
pub mod compare;
mod coverage;
pub mod effects;
pub mod event_json;
pub mod history;
pub mod holders;
pub mod holds;
pub mod last_change;
pub mod managed;
pub mod mutations;
pub mod node_requests;
mod object_text;
pub mod objects;
pub mod policy_check;
pub mod query;
pub mod resource;
pub mod rights;
pub mod stored_history;
pub mod unseen;
pub mod verify;
pub mod viewer;
mod viewer_objects;
mod viewer_undo;
pub mod yaml;

pub use compare::moment_or_now;
pub use history::of_hidden_key as object_history;
pub use viewer::Viewer;
