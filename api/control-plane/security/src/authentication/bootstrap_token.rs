//! Bootstrap tokens: `ID.SECRET`, checked against the Secret `kube-system/bootstrap-token-ID`.

use apiserver::filters::bearer::{Authenticated, TokenAuthenticator, TokenError};
use apiserver::registry::Registry;
use async_trait::async_trait;
use aws_lc_rs::constant_time::verify_slices_are_equal;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use eventstore::{Key, Object, Time};
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use types::access::User;
use types::json::text;

pub(super) const NAMESPACE: &str = "kube-system";
pub(super) const NAME_PREFIX: &str = "bootstrap-token-";
const SECRET_TYPE: &str = "bootstrap.kubernetes.io/token";
const GROUP: &str = "system:bootstrappers";
const MAX_GROUP_SUFFIX_BYTES: usize = 256;
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The content of a token's Secret.
pub(super) struct BootstrapToken {
    name: String,
    data: Value,
}

impl BootstrapToken {
    /// None if the Secret has another type, or is being deleted.
    pub fn read(registry: &Registry, secret: &Arc<Object>) -> Result<Option<Self>, String> {
        if secret.is_terminating() {
            return Ok(None);
        }
        let opened = registry.secrets().open(secret);
        let mut value = opened.map_err(|error| error.to_string())?.to_value();
        Ok((value["type"] == SECRET_TYPE).then(|| Self {
            name: secret.key.name.to_string(),
            data: value["data"].take(),
        }))
    }

    pub fn field(&self, name: &str) -> String {
        let bytes = STANDARD.decode(text(&self.data[name])).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// An unreadable time counts as expired.
    pub fn has_expired(&self, now: Time) -> bool {
        let expiration = self.field("expiration");
        !expiration.is_empty() && Time::parse(&expiration).is_none_or(|end| now.since_ms(end) >= 0)
    }

    /// `usage` is `authentication` or `signing`.
    pub fn is_valid_for(&self, usage: &str, now: Time) -> bool {
        self.name.strip_prefix(NAME_PREFIX) == Some(&self.field("token-id"))
            && is_part(&self.field("token-id"), 6)
            && !self.field("token-secret").is_empty()
            && self.field(&format!("usage-bootstrap-{usage}")) == "true"
            && !self.has_expired(now)
    }

    /// None if an extra group is not below `system:bootstrappers:`.
    fn groups(&self) -> Option<Vec<String>> {
        let extra = self.field("auth-extra-groups");
        let mut groups = BTreeSet::from([GROUP]);
        for group in extra.split(',').filter(|_| !extra.is_empty()) {
            let suffix = group.strip_prefix(GROUP)?.strip_prefix(':')?;
            let is_valid = suffix.len() <= MAX_GROUP_SUFFIX_BYTES
                && suffix.ends_with(is_alphanumeric)
                && suffix
                    .chars()
                    .all(|c| is_alphanumeric(c) || c == ':' || c == '-');
            groups.insert(is_valid.then_some(group)?);
        }
        Some(groups.into_iter().map(str::to_owned).collect())
    }
}

fn is_alphanumeric(c: char) -> bool {
    c.is_ascii_lowercase() || c.is_ascii_digit()
}

fn is_part(part: &str, length: usize) -> bool {
    part.len() == length && part.chars().all(is_alphanumeric)
}

pub(super) struct BootstrapTokens(pub Registry);

#[async_trait]
impl TokenAuthenticator for BootstrapTokens {
    /// Gives no reason for a refusal, because a TokenReview would show it.
    async fn authenticate(
        &self,
        token: &str,
        _: &[String],
    ) -> Result<Option<Authenticated>, TokenError> {
        let (id, secret) = token.split_once('.').unwrap_or_default();
        // A fork has the Secrets of its source, whose credentials must not work with it.
        if !is_part(id, 6) || !is_part(secret, 16) || !self.0.may_call_out() {
            return Ok(None);
        }
        let replica = self.0.replica();
        // A lagging server would accept a deleted token, and refuse a new one.
        let confirmed = replica.linearizable(Instant::now() + READ_TIMEOUT).await;
        confirmed.map_err(|error| format!("failed to read the bootstrap token: {error}"))?;
        let key = Key::new("secrets", NAMESPACE, format!("{NAME_PREFIX}{id}"));
        let Some(stored) = replica.view().get(&key).cloned() else {
            return Ok(None);
        };
        let valid = BootstrapToken::read(&self.0, &stored)?.filter(|stored| {
            verify_slices_are_equal(stored.field("token-secret").as_bytes(), secret.as_bytes())
                .is_ok()
                && stored.is_valid_for("authentication", replica.now())
        });
        let groups = valid.and_then(|stored| stored.groups());
        Ok(groups.map(|groups| Authenticated {
            user: User {
                name: format!("system:bootstrap:{id}"),
                groups,
                ..User::default()
            },
            audiences: Vec::new(),
        }))
    }
}
