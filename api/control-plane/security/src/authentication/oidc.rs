//! Authenticates the JWTs of the issuers in the AuthenticationConfiguration.

use super::id_token::IdToken;
use super::key_set::KeySet;
use crate::authentication_config::{Issuer, Mapping};
use apiserver::filters::bearer::{Authenticated, TokenAuthenticator, TokenError};
use async_trait::async_trait;
use std::sync::Arc;
use types::access::User;

/// Google's tokens may name their issuer without a scheme.
const GOOGLE: (&str, &str) = ("accounts.google.com", "https://accounts.google.com");

#[derive(Default)]
pub(crate) struct Oidc {
    authenticators: Vec<Authenticator>,
}

struct Authenticator {
    issuer: Issuer,
    mapping: Mapping,
    keys: Arc<KeySet>,
}

impl Oidc {
    /// Issuers that `previous` has too keep their keys, so a change does not depend on reaching them.
    pub fn new(jwt: Vec<(Issuer, Mapping)>, previous: &Self) -> Result<Self, String> {
        let mut authenticators = Vec::new();
        for (index, (issuer, mapping)) in jwt.into_iter().enumerate() {
            let mut known = previous.authenticators.iter();
            let keys = match known.find(|known| known.keys.is_for(&issuer)) {
                Some(known) => known.keys.clone(),
                None => {
                    let keys = KeySet::new(&issuer);
                    Arc::new(keys.map_err(|why| format!("jwt[{index}].issuer: {why}"))?)
                }
            };
            authenticators.push(Authenticator {
                issuer,
                mapping,
                keys,
            });
        }
        Ok(Self { authenticators })
    }

    /// Logs a new issuer that is unreachable before the first user finds out.
    pub fn fetch_new_keys(&self, previous: &Self) {
        for Authenticator { keys, .. } in &self.authenticators {
            let mut known = previous.authenticators.iter();
            if !known.any(|known| Arc::ptr_eq(&known.keys, keys)) {
                tokio::spawn(keys.clone().refresh());
            }
        }
    }

    pub(super) fn keys_of(&self, url: &str) -> Option<Arc<KeySet>> {
        let url = url.trim_end_matches('/');
        let mut all = self.authenticators.iter();
        let found = all.find(|one| one.issuer.url.trim_end_matches('/') == url);
        found.map(|one| one.keys.clone())
    }
}

#[async_trait]
impl TokenAuthenticator for Oidc {
    async fn authenticate(
        &self,
        token: &str,
        _: &[String],
    ) -> Result<Option<Authenticated>, TokenError> {
        // The issuer only selects the keys that must verify the token.
        let Some(token) = IdToken::parse(token) else {
            return Ok(None);
        };
        let iss = token.issuer();
        let url = if iss == GOOGLE.0 { GOOGLE.1 } else { iss };
        let Some(found) = self.authenticators.iter().find(|one| one.issuer.url == url) else {
            return Ok(None);
        };
        let user = found.user(&token).await;
        Ok(Some(Authenticated {
            user: user.map_err(|error| TokenError {
                message: format!("oidc: {url}: {}", error.message),
                ..error
            })?,
            audiences: Vec::new(),
        }))
    }
}

impl Authenticator {
    async fn user(&self, token: &IdToken<'_>) -> Result<User, TokenError> {
        for lacks_key in [false, true] {
            let keys = self.keys.keys(lacks_key).await?;
            let Some(claims) = token.signed_claims(&keys)? else {
                continue;
            };

            let is_for_this_cluster = token.is_for(&self.issuer.audiences);
            if let Err(message) = token.check_times() {
                // Anyone may have a token of the same issuer for another audience.
                let holder = self.mapping.user(claims).ok();
                let holder = holder.filter(|_| is_for_this_cluster).map(Box::new);
                return Err(TokenError { message, holder });
            }
            if !is_for_this_cluster {
                return Err("the token is for another audience".to_owned().into());
            }
            return Ok(self.mapping.user(claims)?);
        }
        Err("no key of the issuer verifies the signature"
            .to_owned()
            .into())
    }
}
