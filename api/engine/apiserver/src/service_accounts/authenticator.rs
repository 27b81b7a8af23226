//! Authenticates a service account's token against this server's state.
//!
//! A server that lags behind might refuse a new token or accept a revoked one. So it waits for a read index before it refuses a token
//! because of its state, and before it accepts one if no read index has succeeded recently.

use super::ServiceAccounts;
use super::cache::TokenDigest;
use super::verified::{Refusal, Verified, has_own_issuer};
use crate::bearer::{Authenticated, TokenAuthenticator, TokenError};
use async_trait::async_trait;
use eventstore::View;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// How long a server that is cut off may go on accepting a revoked token. kube-apiserver caches its answers for as long.
const STALENESS_MAX: Duration = Duration::from_secs(10);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

#[async_trait]
impl TokenAuthenticator for ServiceAccounts {
    async fn authenticate(
        &self,
        token: &str,
        audiences: &[String],
    ) -> Result<Option<Authenticated>, TokenError> {
        let mut digest = TokenDigest::default();
        let sha256 = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, token.as_bytes());
        digest.copy_from_slice(sha256.as_ref());
        let rules = self.rules();
        let mut verified = rules.cache.get(&digest);
        if verified.is_none() && !has_own_issuer(token, &rules.settings) {
            return Ok(None);
        }
        let audiences = match audiences {
            [] => rules.settings.own_audiences(),
            named => named,
        };
        let mut check =
            |view: &View| self.check(&rules, token, digest, &mut verified, audiences, view);
        let is_current = self
            .confirmed_at()
            .is_some_and(|at| at.elapsed() < STALENESS_MAX);
        let checked = match check(&self.registry.replica().view()) {
            Ok(found) if is_current => Ok(found),
            invalid @ Err(Refusal::Invalid(_)) => invalid,
            Ok(_) | Err(Refusal::ByState(_)) => check(&Box::pin(self.catch_up()).await?),
        };
        checked.map(Some).map_err(|refusal| TokenError {
            message: refusal.into_message(),
            holder: verified.map(|it| Box::new(it.user.clone())),
        })
    }
}

impl ServiceAccounts {
    fn check(
        &self,
        rules: &super::Rules,
        token: &str,
        digest: TokenDigest,
        verified: &mut Option<Arc<Verified>>,
        audiences: &[String],
        view: &View,
    ) -> Result<Authenticated, Refusal> {
        let verified = match verified {
            Some(verified) => verified,
            None => {
                let new = Arc::new(Verified::new(token, &rules.settings, view)?);
                rules.cache.insert(digest, new.clone());
                verified.insert(new)
            }
        };
        let now = self.registry.replica().now();
        let audiences = verified.check(audiences, view, now)?;
        if let Some(legacy) = &verified.legacy {
            let checked = self.check_secret(token, legacy, view, now);
            checked.map_err(Refusal::ByState)?;
        }
        Ok(Authenticated {
            user: verified.user.clone(),
            audiences,
        })
    }

    async fn catch_up(&self) -> Result<View, String> {
        let asked = Instant::now();
        let replica = self.registry.replica();
        let view = replica.linearizable(asked + CATCH_UP_TIMEOUT).await;
        let view = view.map_err(|error| format!("failed to check the token: {error}"))?;
        let mut confirmed_at = self.confirmed_at();
        *confirmed_at = (*confirmed_at).max(Some(asked));
        Ok(view)
    }

    fn confirmed_at(&self) -> MutexGuard<'_, Option<Instant>> {
        let locked = self.confirmed_at.lock();
        locked.unwrap_or_else(PoisonError::into_inner)
    }
}
