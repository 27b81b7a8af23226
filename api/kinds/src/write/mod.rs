//! The pure part of the write path, which turns operations on objects into a proposal's expectations and changes.
//!
//! ```text
//! begin:    preconditions ▸ defaults ▸ managed fields ▸ mutating plugins      (then mutating webhooks)
//! validate: prepare and validate by the kind's strategy ▸ validating plugins  (then validating webhooks)
//! commit:   allocate ▸ convert to the storage version, or seal a Secret ▸ changes
//! ```
//!
//! [`Transaction::write`] runs the three stages. The API server's registry calls them one by one, and awaits webhooks between them.

mod address_range;
mod charges;
pub mod claims;
mod commit;
mod ip_addresses;
mod pending;
mod preconditions;
mod request;
mod sealing;
#[cfg(test)]
mod tests;
mod transaction;
mod validate;

pub use crate::admission::{Origin, Overlay};
pub use pending::Pending;
pub use request::{Effect, Environment, Refusal, Stage, Write, Written};
pub use sealing::{SEALED, SECRETS, Sealer};
pub use transaction::{Prepared, Transaction};
