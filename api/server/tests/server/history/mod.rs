//! Tests of api/history.

mod archive;
mod audit;
mod replay;
mod restore;
