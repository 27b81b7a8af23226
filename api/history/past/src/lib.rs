//! Reads the past for restore, recovery and diagnosis, and compares and merges its versions. It does no I/O.
//!
//! Every read goes through a [`Reader`], which hides the previous owner of a reused namespace, bounds each walk, and records what it cut.
//! `operation` says which writes are one change, `stale` finds the pods that carry a change, and `trial` is what a restore asks of a sandbox.

pub mod described;
pub mod desired;
pub mod diff;
mod history;
mod moment;
pub mod operation;
pub mod owners;
mod reader;
pub mod revert;
pub mod set_claims;
pub mod stale;
pub mod trial;
mod version;

pub use history::{History, Read, retained};
pub use moment::{Moment, Replacements, copy_state};
pub use reader::{Bounds, Cut, MAX_SCANNED_CHANGES, Reader, namespace_of, too_much_history};
pub use version::{Identity, SERVICE_ACCOUNT, Version, editors};
