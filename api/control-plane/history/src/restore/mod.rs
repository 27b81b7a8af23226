//! Makes desired state what it was at a past revision, in a running cluster (`live`) or in a new one from a backup (`new_cluster`).
//!
//! A restore only appends events, so it is audited, and can be undone, like any other change. Its rules are in `restore_rules`.

pub mod backup_objects;
mod goal;
mod helm;
pub mod live;
mod manifests;
pub mod new_cluster;
mod quota;
mod request;
mod resume;
mod rights;
mod selection;
mod sink;
mod stored_history;
mod terminating;
pub mod upload;
