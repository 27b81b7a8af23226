//! The recovery key: each server encrypts its CA, its key of the Secrets and its settings to the public half, as a *bundle*.
//!
//! The log has the public key and each bundle's digest. Bundles go from server to server and into backups, but never through the log,
//! because nothing can be erased from it, and a replaced key must stop opening the archive.

mod bundle;
mod custody;
mod holders;
mod keeper;
mod key;
mod key_file;
mod needed;
mod record;
pub mod route;
mod sources;

pub use bundle::{Bundle, BundleSet, ServerSettings, SharedSettings};
pub use custody::{Custody, Holder};
pub use holders::Holders;
pub use keeper::Keeper;
pub use key::RecoveryKey;
pub use needed::NeededKey;
pub use record::{BundleEntry, CaKey, Record};
pub use sources::{SharedSources, Sources};
