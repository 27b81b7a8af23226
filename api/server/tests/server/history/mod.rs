//! Tests of api/history.

mod archive;
mod timetravel;
