//! Makes desired state what it was at a past revision, in a running cluster.
//!
//! A restore only appends events, so it is audited, and can be undone, like any other change. Its rules are in `restore_rules`.

pub mod backup_objects;
mod goal;
mod helm;
pub mod live;
mod manifests;
mod quota;
mod request;
mod resume;
mod rights;
pub mod sandbox;
mod selection;
mod sink;
mod terminating;
pub mod upload;
