//! The replicated state machine: the trait that the layer above implements, and the applier that drives it.

mod applier;
mod machine;

pub(crate) use applier::{Applier, MachineHandle, Raft, committed};
pub use machine::{Applied, CalendarOffset, Committed, Flusher, Machine, MachineError, Reporter};
