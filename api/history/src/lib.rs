//! The cluster's history: reading it (`audit`), replaying its rounds (`replay`), restoring from it (`restore`), backing it up (`archive`), and working on
//! the data directory of a stopped server (`offline`). It names no kind: kinds take part through `kinds::restore::RestoreHooks`.

pub mod archive;
pub mod audit;
mod local_proposal;
pub mod offline;
pub mod replay;
pub mod restore;
mod routes;
mod status;
#[cfg(test)]
mod test_entry;

pub use routes::HistoryRoutes;
