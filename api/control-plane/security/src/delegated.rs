//! A mirror's authentication and authorization. The recorded RBAC grants nothing, because it may be stale, and lacks a cloud's own grants.

use crate::authentication::token_webhook::TokenWebhook;
use apiserver::Security;
use apiserver::authorizers::webhook::{ReviewClient, Settings, Webhook};
use apiserver::authorizers::{Authorizer, Authorizers, Chain};
use std::sync::Arc;
use std::time::Duration;

/// As for Kubernetes' extension API servers.
const CACHE_TTL: Duration = Duration::from_secs(10);
const TIMEOUT: Duration = Duration::from_secs(10);

/// The source's TokenReview and SubjectAccessReview endpoints.
pub struct Reviewers {
    pub tokens: Box<dyn ReviewClient>,
    pub access: Box<dyn ReviewClient>,
}

/// Without reviewers, only the mirror's own administrator is let in.
pub fn security(reviewers: Option<Reviewers>) -> Security {
    let (mut security, mut authorizer) = (Security::default(), Authorizer::AlwaysDeny);
    if let Some(Reviewers { tokens, access }) = reviewers {
        let settings = Settings {
            name: "source".to_owned(),
            version: "v1".to_owned(),
            timeout: TIMEOUT,
            authorized_ttl: CACHE_TTL,
            unauthorized_ttl: CACHE_TTL,
            denies_on_failure: true,
            conditions: Vec::new(),
        };
        authorizer = Authorizer::Webhook(Box::new(Webhook::new(settings, access)));
        security
            .tokens
            .push(Arc::new(TokenWebhook::of_cluster(tokens, CACHE_TTL)));
    }
    let chain = Arc::new(Chain(vec![authorizer]));
    security.authorizers = Authorizers::new(Box::new(move || chain.clone()));
    security
}
