//! Bearer tokens: each authenticator is asked in turn.

use async_trait::async_trait;
use std::sync::Arc;
use types::access::User;

#[async_trait]
pub trait TokenAuthenticator: Send + Sync {
    /// `Ok(None)` if the token is not of this authenticator's kind. Empty `audiences` stand for the API server's own.
    async fn authenticate(
        &self,
        token: &str,
        audiences: &[String],
    ) -> Result<Option<Authenticated>, TokenError>;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authenticated {
    pub user: User,
    /// Those of the requested audiences that the token is valid for.
    pub audiences: Vec<String>,
}

/// Why a token was not accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenError {
    pub message: String,
    /// The token's user, if its signature is valid, as it is for one that has expired or was revoked.
    pub holder: Option<Box<User>>,
}

impl From<String> for TokenError {
    fn from(message: String) -> Self {
        Self {
            message,
            holder: None,
        }
    }
}

/// The first success, or else every authenticator's error.
pub(crate) async fn authenticate(
    authenticators: &[Arc<dyn TokenAuthenticator>],
    token: &str,
    audiences: &[String],
) -> Result<Authenticated, Vec<TokenError>> {
    let mut errors = Vec::new();
    for authenticator in authenticators {
        match authenticator.authenticate(token, audiences).await {
            Ok(Some(found)) => return Ok(found),
            Ok(None) => {}
            Err(error) => errors.push(error),
        }
    }
    Err(errors)
}
