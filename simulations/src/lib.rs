//! Deterministic simulation: the production code on a fake network, disk and clock, driven by one seed.
//!
//! `fakes` implements the seams, `cluster` starts and kills servers, and `agents` simulates nodes. `workload`, `members` and
//! `restore_workload` act as clients and operators while `faults` injects failures. `history` feeds events to the `invariants`, and `run`
//! executes one seed with the `options` that it draws. `scenarios` are scripted cases, and `injected_bugs` prove that the invariants catch bugs.
//! No part of a server is replaced.

#[cfg(all(test, not(tokio_unstable)))]
compile_error!(
    "the simulation's tests seed tokio's own choices: build with --cfg tokio_unstable (.cargo/config.toml sets it; a RUSTFLAGS variable overrides it)"
);

mod agents;
mod cli;
mod cluster;
mod faults;
mod history;
mod injected_bugs;
pub mod invariants;
mod members;
mod mistakes;
mod objects;
mod options;
mod restore_workload;
mod run;
#[cfg(test)]
mod scenarios;
mod undo_workload;
mod workload;

pub use cli::{Mode, REPRODUCIBLE, SeedsFailed, SimulateArguments, simulate};
pub use fakes;
pub use faults::counts::FaultCounts;
pub use injected_bugs::InjectedBug;
pub use options::Options;
pub use run::{Failure, Report, run};
