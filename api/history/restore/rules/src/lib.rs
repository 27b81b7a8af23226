//! The rules of undo, restore and recovery. They do no I/O, and read the past through [`past::Reader`].
//!
//! A [`Run`] starts from a moment, or from the state that `undo` computes. `target` takes out what must stay as it is, `plan` turns the
//! rest into writes, `trial` is what a sandbox tries first, `stale` finds the pods that carry the change, and `outcome` says whether all is
//! back. `recovery` chooses the objects of a new cluster.

mod answers;
pub mod batch;
mod caller;
mod cleanup;
mod command;
mod credentials;
pub mod definitions;
pub mod dependents;
mod finalizers;
pub mod hold;
mod inputs;
mod late_cleanup;
mod live_state;
pub mod manifest;
pub mod needs;
mod order;
mod outcome;
mod plan;
mod programs;
mod reallocate;
pub mod recovery;
mod related;
pub mod report;
mod run;
pub mod scope;
pub mod step;
mod target;
pub mod undo;
pub mod volumes;

pub use caller::Caller;
pub use run::{Goal, Run};
