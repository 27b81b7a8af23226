//! OpenID discovery of the service account issuer (KEP-1393), with which others verify tokens offline.

use apiserver::Routes;
use apiserver::request::RequestContext;
use apiserver::response::{Reply, unavailable};
use apiserver::service_accounts::{ServiceAccounts, keys};
use futures::future::BoxFuture;
use serde_json::json;
use std::sync::Arc;
use types::error::StatusError;

const CONFIGURATION: &str = "/.well-known/openid-configuration";
const KEY_SET: &str = "/openid/v1/jwks";
/// Short, because a rotation signs with the new key at once.
const CACHE_CONTROL: &str = "public, max-age=60";

pub struct DiscoveryRoutes(pub Arc<ServiceAccounts>);

impl Routes for DiscoveryRoutes {
    fn paths(&self) -> &'static [&'static str] {
        &[
            CONFIGURATION,
            "/.well-known/openid-configuration/",
            KEY_SET,
            "/openid/v1/jwks/",
        ]
    }

    fn serve<'a>(&'a self, call: &'a RequestContext) -> BoxFuture<'a, Result<Reply, StatusError>> {
        Box::pin(serve(call, &self.0))
    }
}

async fn serve(call: &RequestContext, accounts: &ServiceAccounts) -> Result<Reply, StatusError> {
    let settings = &accounts.settings();
    let issuer = settings.issuer();
    // OpenID allows no other issuer.
    let is_url = issuer.starts_with("https://") && !issuer.contains(['?', '#']);
    let reply = match (call.info.verb, call.info.path.trim_end_matches('/')) {
        ("get", CONFIGURATION) if is_url => {
            let below_issuer = format!("{}{KEY_SET}", issuer.trim_end_matches('/'));
            let document = json!({
                "issuer": issuer,
                "jwks_uri": settings.jwks_uri.as_ref().unwrap_or(&below_issuer),
                "response_types_supported": ["id_token"],
                "subject_types_supported": ["public"],
                "id_token_signing_alg_values_supported": ["RS256"],
            });
            Reply::json(200, &document)
        }
        ("get", KEY_SET) if is_url => {
            accounts.ensure_key(call.deadline).await?;
            let view = call.replica().linearizable(call.deadline).await;
            let view = view.map_err(|error| unavailable(&error))?;
            let keys = Vec::from_iter(keys::all(&view).map(|(_, public)| public.jwk));
            let document = json!({"keys": keys}).to_string();
            Reply::new(200, "application/jwk-set+json", document)
        }
        (_, CONFIGURATION | KEY_SET) if is_url => return Err(StatusError::method_not_allowed()),
        _ => return Err(StatusError::no_such_path()),
    };
    Ok(reply.with_header("cache-control", CACHE_CONTROL))
}
