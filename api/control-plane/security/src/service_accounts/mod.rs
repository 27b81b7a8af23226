//! Wires service account tokens into a server: the authenticator, the routes for keys and discovery, and two background tasks.

mod discovery;
mod key_routes;
mod token_secrets;

pub use discovery::DiscoveryRoutes;
pub use key_routes::KeyRoutes;

use apiserver::registry::Registry;
use apiserver::service_accounts::{ServiceAccounts, TokenSettings, keys};
use settings::{Settings, table};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};

const KEY_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn token_settings(settings: &Settings) -> TokenSettings {
    TokenSettings {
        issuers: settings.list(&table::TOKEN_ISSUER),
        api_audiences: settings.list(&table::API_AUDIENCES),
        jwks_uri: settings.text(&table::JWKS_URI),
        max_expiration_s: settings.limit_s(&table::MAX_TOKEN_EXPIRATION),
    }
}

/// `settings` must be there before the first token is written into a Secret.
pub(super) fn start(
    settings: &Settings,
    data_dir: &Path,
    registry: &Registry,
    background: &mut Vec<AbortHandle>,
) -> Arc<ServiceAccounts> {
    let accounts = Arc::new(ServiceAccounts::new(registry.clone(), data_dir));
    accounts.set_settings(token_settings(settings));
    background.extend([
        tasks::spawn("token-key", keep_key_published(accounts.clone())),
        apiserver::control_loop::spawn(
            registry.replica(),
            token_secrets::TokenSecrets::new(accounts.clone()),
        ),
    ]);
    accounts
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
