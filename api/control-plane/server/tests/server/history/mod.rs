//! Tests of api/control-plane/history.

mod archive;
mod audit;
mod replay;
pub(crate) mod restore;
mod why;
