//! The pure part of the write path, which turns operations on objects into a proposal's expectations and changes.
//!
//! ```text
//! begin:    preconditions ▸ defaults ▸ managed fields ▸ mutating plugins      (then mutating policies and webhooks)
//! validate: prepare and validate by the kind's strategy ▸ validating plugins  (then validating policies and webhooks)
//! commit:   quota ▸ allocate ▸ convert to the storage version, or seal a Secret ▸ changes
//! ```
//!
//! [`Transaction::write`] runs the three stages and the validating policies. The API server's registry calls the stages one by one, and
//! shows a [`Review`] to policies and webhooks between them.

mod address_range;
mod charges;
pub mod claims;
mod commit;
mod dynamic;
mod ip_addresses;
pub mod mutations;
mod pending;
mod preconditions;
mod request;
mod review;
mod sealing;
mod shown;
#[cfg(test)]
mod tests;
mod transaction;
mod validate;

pub use crate::{Origin, Overlay};
pub use dynamic::{Authorizer, CONFIGURATION_GROUP, Dynamic, version_key};
pub use pending::Pending;
pub use request::{Effect, Environment, Refusal, RequestOptions, Stage, Write, Written};
pub use review::Review;
pub use sealing::{SEALED, SECRETS, Sealer};
pub use transaction::{Prepared, Transaction};
