//! Makes desired state what it was at a past revision, in a running cluster (`live`) or in a new one from a backup (`new_cluster`).
//!
//! A restore only appends events, so it is audited, and can be undone, like any other change.

pub mod backup_objects;
mod batch;
mod credentials;
mod definitions;
mod dependents;
mod desired;
mod goal;
pub mod live;
mod locks;
mod manifests;
mod needs;
pub mod new_cluster;
mod order;
mod owners;
mod plan;
mod quota;
mod reallocate;
mod report;
mod request;
mod resume;
mod revert;
mod rights;
mod scope;
mod set_claims;
mod sink;
mod step;
mod terminating;
mod undo;
pub mod upload;
mod volumes;
mod writers;
