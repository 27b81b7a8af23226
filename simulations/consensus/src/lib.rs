//! The cheap simulation: Raft, the replica and the store, with disk rollbacks that overlap other faults.
//!
//! `run` executes one seed. `faults` disturbs the `cluster` while `clients` write and read, and `ending` then acts as the operator who
//! carries out the printed remedies. Amid lasting faults, `verdicts` then stops a server that the status calls dispensable.
//! The `invariants` judge by `history`, a tree of all events that any server has applied, and never by a
//! server's opinion about its ancestry.

mod clients;
mod cluster;
mod ending;
mod faults;
mod history;
mod injected_bugs;
mod invariants;
mod members;
mod options;
mod peers;
mod probe;
mod process;
mod run;
mod survey;
mod trace;
mod verdicts;
mod witnessed;
mod world;

pub use injected_bugs::InjectedBug;
pub use run::{Report, run, run_with_bug};
