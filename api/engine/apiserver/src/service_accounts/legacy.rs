//! Tokens that are stored in Secrets. Such a token has no expiry, and is valid as long as its Secret holds it.

use super::ServiceAccounts;
use super::claims::{LEGACY_ISSUER, LegacyClaims, user_name};
use super::verified::Legacy;
use crate::registry::{Plan, Registry, WriteError, Writer};
use admission::write::Origin;
use aws_lc_rs::constant_time::verify_slices_are_equal;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use eventstore::{Actor, Cause, Expectation, Intent, Key, Object, Time, View};
use serde_json::json;
use std::sync::PoisonError;
use std::time::Duration;
use tokio::time::Instant;
use tracing::Instrument;
use types::error::StatusError;
use types::json::text;
use types::write::Operation;

const LAST_USED_LABEL: &str = "kubernetes.io/legacy-token-last-used";
const INVALID_SINCE_LABEL: &str = "kubernetes.io/legacy-token-invalid-since";
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
const DAY_S: i64 = 86_400;

impl ServiceAccounts {
    /// A token for the Secret of this name, in the account's namespace.
    pub async fn issue_legacy(
        &self,
        account: &Object,
        secret: &str,
    ) -> Result<String, StatusError> {
        let Key {
            namespace, name, ..
        } = &account.key;
        let claims = LegacyClaims {
            iss: LEGACY_ISSUER.to_owned(),
            namespace: namespace.to_string(),
            secret: secret.to_owned(),
            account: name.to_string(),
            account_uid: account.uid().to_string(),
            jti: self.registry.replica().ids().uuid().to_string(),
            sub: user_name(namespace, name),
        };
        let deadline = Instant::now() + WRITE_TIMEOUT;
        let (token, _) = self.signer.sign(json!(claims), deadline).await?;
        Ok(token)
    }

    /// Decodes the Secret only when it has changed, and once a day to record the use.
    pub(super) fn check_secret(
        &self,
        token: &str,
        legacy: &Legacy,
        view: &View,
        now: Time,
    ) -> Result<(), String> {
        let stored = view.get(&legacy.secret);
        let stored = stored.filter(|secret| !secret.is_terminating());
        let stored = stored.ok_or("Token has been invalidated")?;
        let checked = legacy.checked.lock();
        let mut checked = checked.unwrap_or_else(PoisonError::into_inner);
        let version = (stored.revision(), now.s() / DAY_S);
        if *checked == version {
            return Ok(());
        }
        let opened = self.registry.secrets().open(stored);
        let mut secret = opened.map_err(|error| error.to_string())?.to_value();
        let held = STANDARD.decode(text(&secret["data"]["token"]));
        verify_slices_are_equal(&held.unwrap_or_default(), token.as_bytes())
            .map_err(|_| "Token does not match server's copy")?;
        let labels = &secret["metadata"]["labels"];
        if !text(&labels[INVALID_SINCE_LABEL]).is_empty() {
            let Key {
                namespace, name, ..
            } = &legacy.secret;
            let annotations = &secret["metadata"]["annotations"];
            let account = text(&annotations["kubernetes.io/service-account.name"]);
            return Err(format!(
                "the token in secret {namespace}/{name} for service account {namespace}/{account} has been marked invalid. Use tokens from the TokenRequest API or manually created secret-based tokens, or remove the '{INVALID_SINCE_LABEL}' label from the secret to temporarily allow use of this token"
            ));
        }
        *checked = version;
        let mut today = now.to_string();
        today.truncate("2000-01-01".len());
        // Only forwards, so that servers which disagree about midnight do not undo each other's label.
        if text(&labels[LAST_USED_LABEL]) < today.as_str() {
            secret["metadata"]["labels"][LAST_USED_LABEL] = json!(today);
            let (registry, key) = (self.registry.clone(), legacy.secret.clone());
            let task = async move {
                let what = "record the use of a token";
                let written = write(&registry, what, &key, Operation::Update(secret), &[]).await;
                if let Err(error) = written {
                    tracing::debug!(secret = %key, %error, "failed to record the use of a token");
                }
            };
            tokio::spawn(task.in_current_span());
        }
        Ok(())
    }
}

/// Writes one object in this server's own name.
pub async fn write(
    registry: &Registry,
    what: &str,
    key: &Key,
    operation: Operation,
    expectations: &[Expectation],
) -> Result<(), WriteError> {
    let replica = registry.replica();
    let name = replica.name().into();
    let writer = Writer {
        origin: Origin::Server,
        requester: None,
        request: &mut replica.request(Actor::Server { name }, Cause::default()),
        deadline: Instant::now() + WRITE_TIMEOUT,
        dry_run: false,
    };
    let mut attempts = 0;
    let mut planner = |_: &View| {
        // The operation was made from an earlier view, so a conflict is for the caller to resolve.
        attempts += 1;
        if attempts > 1 {
            return Err(StatusError::modified("", &key.resource, &key.name));
        }
        let mut write = registry.resolve(key.clone(), operation.clone())?;
        write.expectations = expectations.to_vec();
        let intent = Intent::Reconcile { what: what.into() };
        Ok(Plan::new(intent, vec![write]))
    };
    registry.write(writer, &mut planner).await.map(drop)
}
