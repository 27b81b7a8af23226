//! Revoked certificates: hidden objects in the log, which every server enforces on its connections.
//!
//! `list` is their compiled form. `connections` closes incoming connections, `verifier` refuses outgoing ones to a revoked server, and
//! `removed` revokes the certificates of removed members. The route that revokes is `members::revocations`.

mod connections;
mod list;
pub mod removed;
mod verifier;

pub use connections::{Connections, Registration, Reprieve};
pub use list::{Revocation, RevocationList, Target};
pub use verifier::PeerVerifier;
