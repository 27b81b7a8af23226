//! Tests of api/history.

mod archive;
mod audit;
mod health;
mod replay;
pub(crate) mod restore;
mod why;
