//! The event store of one server: history on disk, watches, and reads of the past.
//!
//! A [`Store`] applies a group of entries with `eventstore`, writes the group and its log position as one batch, and only then publishes
//! the new view, the outcomes and the events. Current objects are in memory. Every version is in one ordered database, which has no
//! write-ahead log: after a crash it is at an earlier position, and the Raft log replays the rest.
//!
//! The layers, lowest first: `history` (the database), `outcomes` and `watch`, `store` (apply and the public methods), `backup`.
//! This crate never reads a clock for a result, draws a random number, or serves a record whose checksum is wrong.

pub mod backup;
mod config;
mod error;
mod history;
mod outcomes;
mod read_budget;
mod store;
mod watch;

pub use config::StoreConfig;
pub use error::{ReadError, StoreError};
pub use history::database::Recorded;
pub use history::index::{Group, IndexEntry, IndexNode, Origin, Verb};
pub use history::pack::Packing;
pub use history::past::Version;
pub use history::prune::Pruned;
pub use history::times::TimeBound;
pub use read_budget::{Account, OverBudget, ReadBudget};
pub use store::deleted::Deletions;
pub use store::outcomes::{OutcomeWaiter, ProposalResult};
pub use store::past::Page;
pub use store::scan::EventBatch;
pub use store::scrub::Scrubbed;
pub use store::status::Status;
pub use store::verify::{Verified, VerifyError};
pub use store::wait::Progress;
pub use store::{Retired, Store};
pub use watch::change::{Change, ChangeKind};
pub use watch::cursor::{Watch, WatchBatch, WatchRequest};
pub use watch::events::Events;
