//! Tests of api/history.

mod archive;
mod audit;
mod restore;
