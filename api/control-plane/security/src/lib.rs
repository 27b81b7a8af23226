//! A server's keys and the checks that use them: the CA with its signers and revocations, TLS, authenticators, authorizers, the audit log,
//! the keys of Secrets, and signed checkpoints. [`start`] builds authentication, authorization and audit from the configuration.

pub mod admission_config;
mod audit;
mod authentication;
pub mod authentication_config;
pub mod authority;
mod authorization;
pub mod certificate_expiry;
pub mod checkpoint;
pub mod config;
pub mod delegated;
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

use crate::config::SecurityConfig;
use apiserver::Security;
use apiserver::registry::Registry;
use std::path::Path;
use tokio::task::AbortHandle;

/// Tasks that run as long as the server does go into `background`. An error names the file or flag at fault.
pub fn start(
    config: &SecurityConfig,
    data_dir: &Path,
    registry: &Registry,
    background: &mut Vec<AbortHandle>,
) -> Result<Security, String> {
    let policies = policy_status::PolicyStatus {
        registry: registry.clone(),
        handled: 0,
    };
    background.push(apiserver::control_loop::spawn(registry.replica(), policies));
    let mut security = Security {
        audit: audit::start(&config.audit, registry.replica(), background)?.into(),
        authorizers: authorization::start(&config.authorization, background)?,
        ..Security::default()
    };
    service_accounts::start(config, data_dir, registry, &mut security, background);
    authentication::start(config, registry, &mut security, background)?;
    Ok(security)
}
