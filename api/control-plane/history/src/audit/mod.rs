//! What happened to an object, who did it and what it caused; the check of the history's digests; and holds, which keep history from being pruned.
//!
//! A request that reaches before the horizon (the oldest retained revision) is refused, never answered from partial data.

pub(crate) mod blame;
pub(crate) mod changes;
pub(crate) mod compare;

pub(crate) mod effects;
pub(crate) mod event_json;
pub(crate) mod history;
pub(crate) mod holds;
pub(crate) mod last_change;
pub(crate) mod mutations;
pub(crate) mod query;
pub(crate) mod resource;
pub(crate) mod rights;
pub(crate) mod unseen;
pub mod verify;
pub(crate) mod viewer;
mod viewer_objects;

pub use history::of_hidden_key as object_history;
