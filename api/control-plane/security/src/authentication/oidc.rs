//! Authenticates the JWTs of the issuers in `--authentication-config`, and follows changes of that file.

use super::id_token::IdToken;
use super::key_set::KeySet;
use crate::authentication_config::{Anonymous, Configuration, Issuer, Mapping};
use crate::reload::Reloaded;
use apiserver::filters::bearer::{Authenticated, TokenAuthenticator, TokenError};
use async_trait::async_trait;
use std::path::Path;
use std::sync::Arc;
use tokio::task::AbortHandle;
use types::access::User;

/// Google's tokens may name their issuer without a scheme.
const GOOGLE: (&str, &str) = ("accounts.google.com", "https://accounts.google.com");

pub(crate) struct Oidc(Reloaded<Arc<Loaded>>);

struct Loaded {
    authenticators: Vec<Authenticator>,
    anonymous: Option<Anonymous>,
}

struct Authenticator {
    issuer: Issuer,
    mapping: Mapping,
    keys: Arc<KeySet>,
}

impl Oidc {
    pub fn start(
        path: &Path,
        reserved_issuers: Vec<String>,
        background: &mut Vec<AbortHandle>,
    ) -> Result<Self, String> {
        let mut previous: Option<Arc<Loaded>> = None;
        let parse = move |content: &[u8]| {
            let loaded = load(content, &reserved_issuers, previous.as_deref())?;
            Ok(previous.insert(Arc::new(loaded)).clone())
        };
        Reloaded::start(path, background, parse).map(Self)
    }

    pub(super) fn keys_of(&self, url: &str) -> Option<Arc<KeySet>> {
        let url = url.trim_end_matches('/');
        let loaded = self.0.current();
        let mut all = loaded.authenticators.iter();
        let found = all.find(|one| one.issuer.url.trim_end_matches('/') == url);
        found.map(|one| one.keys.clone())
    }

    pub fn anonymous(&self) -> Option<Anonymous> {
        self.0.current().anonymous.clone()
    }
}

/// Issuers that `previous` has too keep their keys, so a reload does not depend on reaching them.
fn load(content: &[u8], reserved: &[String], previous: Option<&Loaded>) -> Result<Loaded, String> {
    let file = encoding::yaml::file::read(content).map_err(|error| error.to_string())?;
    let Configuration { jwt, anonymous } = Configuration::compile(file, reserved)?;
    if previous.is_some_and(|previous| previous.anonymous != anonymous) {
        return Err("anonymous: a change needs a restart".to_owned());
    }
    let known = previous.map_or(&[][..], |previous| &previous.authenticators);
    let mut authenticators = Vec::new();
    for (index, (issuer, mapping)) in jwt.into_iter().enumerate() {
        let keys = match known.iter().find(|known| known.keys.is_for(&issuer)) {
            Some(known) => known.keys.clone(),
            None => {
                let keys = KeySet::new(&issuer);
                let keys = Arc::new(keys.map_err(|why| format!("jwt[{index}].issuer: {why}"))?);
                // Logs an unreachable issuer before the first user finds out.
                tokio::spawn(keys.clone().refresh());
                keys
            }
        };
        authenticators.push(Authenticator {
            issuer,
            mapping,
            keys,
        });
    }
    Ok(Loaded {
        authenticators,
        anonymous,
    })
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
        let loaded = self.0.current();
        let Some(found) = loaded
            .authenticators
            .iter()
            .find(|one| one.issuer.url == url)
        else {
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
