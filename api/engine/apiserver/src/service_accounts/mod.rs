//! Service account tokens (KEP-1205): JWTs that any server signs and every server verifies.
//!
//! Each server signs with a private key of its own (`signer`), and first publishes the public half in the log (`keys`). `issue` makes
//! the `claims`, and `authenticator` checks a token against the current objects. `legacy` has the tokens that are stored in Secrets.

mod authenticator;
mod cache;
mod claims;
mod issue;
pub mod keys;
pub mod legacy;
mod settings;
mod signer;
#[cfg(test)]
pub(crate) mod tests;
mod verified;

pub use issue::{BoundObject, Issued, TokenSpec};
pub use settings::TokenSettings;

use crate::registry::Registry;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use tokio::time::Instant;

pub const ACCOUNTS: &str = "serviceaccounts";
pub const SECRETS: &str = "secrets";

/// Issues and verifies the tokens of one server.
pub struct ServiceAccounts {
    registry: Registry,
    rules: RwLock<Arc<Rules>>,
    signer: signer::Signer,
    /// When the last read index that succeeded was requested.
    confirmed_at: Mutex<Option<Instant>>,
}

/// The settings, with the tokens that were verified under them.
#[derive(Default)]
struct Rules {
    settings: TokenSettings,
    cache: cache::Cache,
}

impl ServiceAccounts {
    /// Neither reads nor generates a key: that happens when the first token is signed.
    pub fn new(registry: Registry, data_dir: &Path) -> Self {
        Self {
            signer: signer::Signer::new(registry.replica().clone(), data_dir),
            registry,
            rules: RwLock::default(),
            confirmed_at: Mutex::default(),
        }
    }

    fn rules(&self) -> Arc<Rules> {
        let rules = self.rules.read();
        rules.unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub fn settings(&self) -> TokenSettings {
        self.rules().settings.clone()
    }

    pub fn set_settings(&self, settings: TokenSettings) {
        let mut rules = self.rules.write().unwrap_or_else(PoisonError::into_inner);
        if rules.settings != settings {
            let cache = cache::Cache::default();
            *rules = Arc::new(Rules { settings, cache });
        }
    }

    pub fn registry(&self) -> &Registry {
        &self.registry
    }
}
