//! Tests of api/history.

mod archive;
mod audit;
mod gitops;
mod health;
mod replay;
pub(crate) mod restore;
mod server_events;
mod why;
