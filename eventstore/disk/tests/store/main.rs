//! Tests of the event store on RocksDB: against a naive model, through crashes, and with injected corruption.

#![allow(
    clippy::unwrap_used,
    reason = "clippy does not recognize helper functions as test code"
)]

#[path = "../../../tests/state_machine/builders.rs"]
mod builders;

mod backup;
mod corruption;
mod crash;
mod current;
mod damaged_files;
mod folder;
mod index;
mod model;
mod outcomes;
mod pack;
mod past;
mod prune;
mod renewals;
mod scrub;
mod start;
mod switch;
mod times;
mod watches;
