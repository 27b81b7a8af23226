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
    ) -> Result<Option<Authenticated>, String>;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authenticated {
    pub user: User,
    /// Those of the requested audiences that the token is valid for.
    pub audiences: Vec<String>,
}

/// The first success, or else every authenticator's error.
pub(crate) async fn authenticate(
    authenticators: &[Arc<dyn TokenAuthenticator>],
    token: &str,
    audiences: &[String],
) -> Result<Authenticated, Vec<String>> {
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
