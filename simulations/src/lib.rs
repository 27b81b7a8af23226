//! The production code on a simulated network, disk and clock, from one seed.
//!
//! `sides` stands in for the seams; `cluster` starts and kills servers; `agents` are simulated nodes on simulated wires; `workload` is
//! what clients do, `members` and `keeper` what operators do; `faults` what goes wrong; `directed` scenes set by hand; `invariants` what
//! must hold, one a file; `history` shows them what the servers write; `run` is one seed from beginning to end. The same seed gives the
//! same log digest. Nothing here may be in the way of the production code: no part of a server is replaced.

#[cfg(all(test, not(tokio_unstable)))]
compile_error!(
    "the simulation's tests seed tokio's own choices: build with --cfg tokio_unstable (.cargo/config.toml sets it; a RUSTFLAGS variable overrides it)"
);

mod agents;
mod cli;
mod cluster;
pub mod fakes;
mod faults;
mod history;
mod injected_bugs;
pub mod invariants;
mod members;
mod objects;
mod restore_workload;
mod run;
#[cfg(test)]
mod scenarios;
mod workload;

pub use cli::{REPRODUCIBLE, SimulateArguments, simulate};
pub use faults::counts::FaultCounts;
pub use injected_bugs::Planted;
pub use run::{Failure, Options, Report, run};
