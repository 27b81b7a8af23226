//! The rules of undo, restore and recovery. They do no I/O, and read the past through [`History`].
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
pub mod described;
pub mod desired;
pub mod diff;
mod finalizers;
mod history;
pub mod hold;
mod inputs;
mod late_cleanup;
mod live_state;
pub mod manifest;
mod moment;
pub mod needs;
mod order;
mod outcome;
mod owners;
mod plan;
mod programs;
mod reallocate;
pub mod recovery;
mod related;
pub mod report;
pub mod revert;
mod run;
mod scan;
pub mod scope;
mod set_claims;
mod stale;
pub mod step;
mod target;
pub mod trial;
pub mod undo;
pub mod volumes;
mod writers;

pub use caller::{Caller, namespace_of};
pub use history::{History, Read};
pub use moment::{Moment, copy_state};
pub use run::{Goal, Run};
pub use writers::Version;
