//! Tests of the event store on RocksDB: against a naive model, through crashes, and with injected corruption.

#![allow(
    clippy::unwrap_used,
    reason = "tests, whose helpers clippy does not know for such"
)]

#[path = "../../../tests/language/mod.rs"]
mod language;

mod backup;
mod corruption;
mod crash;
mod current;
mod damaged_files;
mod folder;
mod model;
mod outcomes;
mod past;
mod prune;
mod start;
mod switch;
mod watches;
