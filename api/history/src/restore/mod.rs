//! Makes desired state what it was at a past revision, in a running cluster (`live`) or in a new one from a backup (`new_cluster`).
//!
//! A restore only appends events, so it is audited, and can be undone, like any other change.

pub mod backup_objects;
mod batch;
mod credentials;
mod definitions;
mod dependents;
mod desired;
pub mod live;
mod locks;
pub mod new_cluster;
mod owners;
mod plan;
mod reallocate;
mod report;
mod request;
mod resume;
mod rights;
mod scope;
mod sink;
mod step;
mod terminating;
pub mod upload;
mod volumes;
mod writers;
