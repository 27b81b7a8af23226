//! A mirror's authentication and authorization. The recorded RBAC grants nothing, because it may be stale, and lacks a cloud's own grants.

use crate::authentication::token_webhook::TokenWebhook;
use apiserver::Security;
use apiserver::authentication_settings::AuthenticationSettings;
use apiserver::authorizers::webhook::{ReviewClient, Settings, Webhook};
use apiserver::authorizers::{Authorizer, Chain};
use apiserver::request::limits::SOURCE_ADMISSION_PATH;
use std::sync::Arc;
use std::time::Duration;
use types::access::{Access, Decision, User};

pub const ANONYMOUS: &str = "system:anonymous";
/// Of the certificate that the source's API servers get.
pub const SENDERS_GROUP: &str = "system:reckon:audit-senders";
/// As for Kubernetes' extension API servers.
const CACHE_TTL: Duration = Duration::from_secs(10);
const TIMEOUT: Duration = Duration::from_secs(10);

/// The source's TokenReview and SubjectAccessReview endpoints.
pub struct Reviewers {
    pub tokens: Box<dyn ReviewClient>,
    pub access: Box<dyn ReviewClient>,
}

/// Whom a mirror lets in, besides its administrator and the sender of audit events.
#[derive(Default)]
pub struct Delegation {
    pub reviewers: Option<Reviewers>,
    /// Anonymous callers may post to [`SOURCE_ADMISSION_PATH`].
    pub takes_admissions: bool,
}

/// Without the OIDC issuers, which follow the settings.
pub(crate) fn security(delegation: Delegation) -> Security {
    let (mut security, mut authorizer) = (Security::default(), Authorizer::AlwaysDeny);
    security.authentication = Arc::new(AuthenticationSettings {
        anonymous_paths: Vec::from_iter(
            delegation
                .takes_admissions
                .then(|| SOURCE_ADMISSION_PATH.to_owned()),
        ),
        ..AuthenticationSettings::default()
    });
    if let Some(Reviewers { tokens, access }) = delegation.reviewers {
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
    let chain = Arc::new(Chain(vec![Authorizer::Fixed(decide_senders), authorizer]));
    security.authorizers = security.authorizers.with_chain(chain);
    security
}

fn decide_senders(user: &User, access: &Access) -> Decision {
    let posts = |resource| {
        access.verb == "create" && access.group == "reckon.dev" && access.resource == resource
    };
    if user.is_in(SENDERS_GROUP) {
        if posts("source-audit") || posts("source-admission") {
            Decision::Allow(String::new())
        } else {
            Decision::Deny(
                "this identity can only post audit events and admission reviews".to_owned(),
            )
        }
    } else if user.name == ANONYMOUS && posts("source-admission") {
        Decision::Allow(String::new())
    } else {
        Decision::NoOpinion(String::new())
    }
}
