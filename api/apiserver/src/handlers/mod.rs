//! One file for each verb or subresource.

mod access_reviews;
pub(crate) mod aggregated;
mod apply;
mod apply_scale;
pub(crate) mod atomic_apply;
mod body;
mod commit;
pub(crate) mod component_status;
pub(crate) mod connect;
pub(crate) mod create;
pub(crate) mod delete;
pub(crate) mod delete_collection;
mod delete_options;
pub(crate) mod discovery;
mod eviction;
pub(crate) mod log;
mod openapi;
pub(crate) mod patch;
pub(crate) mod read;
pub(crate) mod resource_metrics;
pub(crate) mod subresources;
mod token_request;
mod token_restriction;
mod token_review;
pub(crate) mod update;
pub(crate) mod virtual_kinds;
pub(crate) mod watch;
