//! Wires service account tokens into a server: the authenticator, the routes for keys and discovery, and two background tasks.

mod discovery;
mod key_routes;
mod token_secrets;

pub use discovery::DiscoveryRoutes;
pub use key_routes::KeyRoutes;

use crate::config::SecurityConfig;
use apiserver::Security;
use apiserver::registry::Registry;
use apiserver::service_accounts::{ServiceAccounts, keys};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};

const KEY_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(10);

/// Puts the authenticator first in the chain.
pub(super) fn start(
    config: &SecurityConfig,
    data_dir: &Path,
    registry: &Registry,
    security: &mut Security,
    background: &mut Vec<AbortHandle>,
) {
    let settings = config.service_accounts.clone();
    let accounts = ServiceAccounts::new(registry.clone(), settings, data_dir);
    let accounts = Arc::new(accounts);
    background.extend([
        tasks::spawn("token-key", keep_key_published(accounts.clone())),
        apiserver::control_loop::spawn(
            registry.replica(),
            token_secrets::TokenSecrets::new(accounts.clone()),
        ),
    ]);
    security.tokens.insert(0, accounts.clone());
    security.service_accounts = Some(accounts);
}

/// Once any server has a key, each publishes its own without waiting for a request, so that a copy of the key set is complete.
async fn keep_key_published(accounts: Arc<ServiceAccounts>) {
    let replica = accounts.registry().replica();
    let mut checked_revision = 0;
    loop {
        replica.tick(KEY_CHECK_INTERVAL).await;
        let revision = replica.view().last_change(keys::RESOURCE);
        if revision == checked_revision {
            continue;
        }
        match accounts.ensure_key(Instant::now() + PUBLISH_TIMEOUT).await {
            Ok(()) => checked_revision = revision,
            Err(error) => {
                let error = error.message;
                tracing::warn!(error, "failed to publish a token signing key; retrying");
                sleep(PUBLISH_TIMEOUT).await;
            }
        }
    }
}
