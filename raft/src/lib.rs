//! Consensus as a service: openraft behind a facade.
//!
//! A [`Node`] is one server's part in a replicated log. It carries bytes and knows nothing of what they mean: committed
//! entries go to a [`Machine`] that the layer above brings along, and everything outside (disk, network, clock, threads,
//! randomness) comes through [`seams::Seams`]. Nothing of openraft appears in the public interface, so that the layer
//! above depends on these words alone.
//!
//! What is acknowledged is on the synced disks of a majority. Nothing here may acknowledge sooner, apply what is not
//! committed, or read a wall clock for anything but to steer the log's clock.

// The tests' machine is written for users of this crate, and serves the unit tests too.
#[cfg(test)]
extern crate self as raft;

mod clock;
mod codec;
mod durations;
mod election;
mod log_store;
mod membership;
mod min_free_space;
mod node;
mod offline;
mod read_index;
mod runtime;
mod snapshot;
mod state_machine;
mod status;
mod transport;
mod types;

pub use durations::{Counted, Durations};
pub use membership::identity::is_removal;
pub use membership::rebuild::how_to_rebuild;
pub use membership::{ChangeError, LAG_MAX, MemberStanding, Standing};
pub use node::append::{APPENDS_BYTES_MAX, APPENDS_MAX, AppendError, ENTRY_BYTES_MAX};
pub use node::{Measured, Node, NodeConfig, StartError, Timings, TransferError};
pub use offline::{Offline, WhoseDisk, begin_alone};
pub use read_index::ReadError;
pub use state_machine::{Applied, Committed, Flusher, Machine, MachineError};
pub use status::{Role, Status};
pub use transport::commit_pacing::Proposer;
pub use types::{Member, NodeId, Position};
