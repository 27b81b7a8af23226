//! Builds authentication, authorization and audit from a server's configuration.

pub(crate) mod admission_config;
mod audit;
mod authentication;
mod authorization;
mod policy_status;
pub(crate) mod reload;
pub(crate) mod remote;
pub(crate) mod service_accounts;

use crate::config::Config;
use apiserver::Security;
use apiserver::registry::Registry;
use tokio::task::AbortHandle;

/// Tasks that run as long as the server does go into `background`. An error names the file or flag at fault.
pub(crate) fn start(
    config: &Config,
    registry: &Registry,
    background: &mut Vec<AbortHandle>,
) -> Result<Security, String> {
    background.push(tokio::spawn(policy_status::run(registry.clone())).abort_handle());
    let mut security = Security {
        audit: audit::start(&config.security.audit, background)?.into(),
        authorizers: authorization::start(&config.security.authorization, background)?,
        ..Security::default()
    };
    service_accounts::start(config, registry, &mut security, background);
    authentication::start(config, registry, &mut security, background)?;
    Ok(security)
}
