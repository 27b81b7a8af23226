//! A server's keys and the checks that use them: the CA with its signers and revocations, TLS, authenticators, authorizers, the audit log,
//! the keys of Secrets, and signed checkpoints. [`Builder`] makes authentication, authorization, admission and audit from the cluster's settings.

pub mod admission_config;
mod audit;
mod authentication;
pub mod authentication_config;
pub mod authority;
mod authorization;
mod builder;
pub mod certificate_expiry;
pub mod checkpoint;
pub mod config;
pub mod delegated;
pub mod documents;
pub mod encryption;
pub mod https;
pub mod kms;
pub mod node_addresses;
pub mod peer_certificates;
mod policy_status;
pub(crate) mod reload;
pub(crate) mod remote;
pub mod revocation;
pub mod service_accounts;
pub mod signer;
pub mod tls;

pub use authentication::sign_in;

pub use builder::{Builder, Frontend};
