//! The cluster's history: reading it (`audit`), explaining an object (`why`), replaying its rounds (`replay`), restoring from it (`restore`), backing it up (`archive`), and working on
//! the data directory of a stopped server (`offline`). In a restore, kinds take part through `kinds::restore::RestoreHooks`; only the rules that protect
//! the data of volumes span several kinds.

pub mod archive;
pub mod audit;
mod clock;
mod health;
mod local_proposal;
pub mod offline;
pub mod policy_check;
mod recoverability;
pub mod recovery_key;
pub mod replay;
pub mod restore;
pub mod retention;
mod routes;
mod scrub_status;
pub mod secret_keys;
mod status;
#[cfg(test)]
mod test_entry;
mod why;
mod worlds;

pub use audit::compare::moment_or_now;
pub use audit::viewer::Viewer;
pub use recoverability::Recoverability;
pub use routes::HistoryRoutes;
pub use status::own_build;
pub use why::records::Stored as Records;
pub use worlds::Worlds;
