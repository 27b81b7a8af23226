//! The leader's task for Secrets of the type `kubernetes.io/service-account-token`: it fills them, and deletes those whose account is gone.
//!
//! It is not a reconciler because it signs, and reads Secrets' plaintext.

use apiserver::control_loop::{ControlLoop, RESYNC_INTERVAL, RunsOn, Schedule, Trigger};
use apiserver::service_accounts::{ACCOUNTS, SECRETS, ServiceAccounts, legacy};
use async_trait::async_trait;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use eventstore::{Key, Object, View};
use reconcilers::World;
use replica::membership::stored;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use types::deletion::DeleteOptions;
use types::error::StatusError;
use types::json::{items, text};
use types::write::Operation;

const TYPE: &str = "kubernetes.io/service-account-token";
const NAME_ANNOTATION: &str = "kubernetes.io/service-account.name";
const UID_ANNOTATION: &str = "kubernetes.io/service-account.uid";
const MIN_INTERVAL: Duration = Duration::from_millis(250);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// What this term's leader knows.
#[derive(Default)]
struct Known {
    /// The revision of the last pass.
    revision: u64,
    secrets: BTreeMap<Key, TokenSecret>,
    retry_at: Option<Instant>,
}

struct TokenSecret {
    account: Key,
    /// The revisions of the Secret, the account and the configuration that need no further write.
    settled: Option<[u64; 3]>,
}

pub(super) struct TokenSecrets {
    accounts: Arc<ServiceAccounts>,
    known: Known,
}

impl TokenSecrets {
    pub fn new(accounts: Arc<ServiceAccounts>) -> Self {
        Self {
            accounts,
            known: Known::default(),
        }
    }
}

#[async_trait]
impl ControlLoop for TokenSecrets {
    fn schedule(&self) -> Schedule {
        Schedule {
            name: "token-secrets",
            runs_on: RunsOn::Leader,
            triggers: vec![
                Trigger::Resource(SECRETS),
                Trigger::Resource(ACCOUNTS),
                Trigger::Object(World::config_key()),
            ],
            min_interval: MIN_INTERVAL,
        }
    }

    async fn pass(&mut self, view: View, _: bool) -> Duration {
        let known = &mut self.known;
        known.find_secrets(&view).await;
        known.revision = view.revision;
        known.settle(&self.accounts, &view).await;
        known
            .retry_at
            .map_or(RESYNC_INTERVAL, |at| at - Instant::now())
    }

    fn stand_by(&mut self) {
        self.known = Known::default();
    }
}

impl Known {
    /// Decodes only the Secrets that have changed and mention the type.
    async fn find_secrets(&mut self, view: &View) {
        if view.last_change(SECRETS) <= self.revision {
            return;
        }
        let secrets = view.list(SECRETS, None);
        let changed = secrets.filter(|secret| secret.revision() > self.revision);
        for secret in Vec::from_iter(changed) {
            tokio::task::consume_budget().await;
            self.secrets.remove(&secret.key);
            if !str::from_utf8(&secret.bytes).is_ok_and(|json| json.contains(TYPE)) {
                continue;
            }
            let value = secret.to_value();
            if value["type"] == TYPE {
                let name = text(&value["metadata"]["annotations"][NAME_ANNOTATION]);
                let account = Key::new(ACCOUNTS, secret.key.namespace.clone(), name);
                let settled = None;
                let entry = TokenSecret { account, settled };
                self.secrets.insert(secret.key.clone(), entry);
            }
        }
    }

    async fn settle(&mut self, accounts: &ServiceAccounts, view: &View) {
        let is_retry = self.retry_at.take_if(|at| *at <= Instant::now()).is_some();
        let config = view.get(&World::config_key());
        let mut gone = Vec::new();
        for (key, entry) in &mut self.secrets {
            let (secret, account) = (view.get(key), view.get(&entry.account));
            let revisions = [secret, account, config].map(|it| it.map_or(0, |it| it.revision()));
            if entry.settled == Some(revisions) && !is_retry {
                continue;
            }
            entry.settled = Some(revisions);
            let result = match secret {
                Some(secret) => sync(accounts, view, secret, &entry.account).await,
                None => remove_reference(accounts, account, &key.name).await,
            };
            match result {
                Ok(()) => gone.extend(secret.is_none().then(|| key.clone())),
                // The change that came first brings another pass.
                Err(error) if error.code == 409 => entry.settled = None,
                Err(error) => {
                    let error = error.message;
                    tracing::warn!(secret = %key, error, "failed to update a token Secret; retrying");
                    self.retry_at.get_or_insert(Instant::now() + RETRY_INTERVAL);
                }
            }
        }
        for key in gone {
            self.secrets.remove(&key);
        }
    }
}

async fn sync(
    accounts: &ServiceAccounts,
    view: &View,
    secret: &Arc<Object>,
    account_key: &Key,
) -> Result<(), StatusError> {
    if secret.is_terminating() {
        return Ok(());
    }
    let registry = accounts.registry();
    let expectations = [stored::unchanged(view, account_key.clone())];
    let old = registry.secrets().open(secret)?.to_value();
    let uid = text(&old["metadata"]["annotations"][UID_ANNOTATION]);
    let is_own = |account: &Object| uid.is_empty() || uid == account.uid().to_string();
    // A restore gives an account a new uid, and creates its Secret with it or later.
    let is_restored = |account: &Object| {
        !text(&old["data"]["token"]).is_empty() && secret.stamps.created >= account.stamps.created
    };
    let account = view.get(account_key);
    let Some(account) = account.filter(|account| is_own(account) || is_restored(account)) else {
        let delete = Operation::Delete(DeleteOptions {
            resource_version: Some(secret.revision().to_string()),
            ..DeleteOptions::default()
        });
        let what = "delete the token of a deleted service account";
        return Ok(legacy::write(registry, what, &secret.key, delete, &expectations).await?);
    };
    let mut new = old.clone();
    let config = view.get(&World::config_key());
    if let Some(config) = config.and_then(|config| reconcilers::Config::read(config)) {
        new["data"]["ca.crt"] = json!(STANDARD.encode(&config.root_ca_pem));
    }
    if text(&old["data"]["namespace"]).is_empty() {
        new["data"]["namespace"] = json!(STANDARD.encode(&*secret.key.namespace));
    }
    if text(&old["data"]["token"]).is_empty() || !is_own(account) {
        let token = accounts.issue_legacy(account, &secret.key.name).await?;
        new["data"]["token"] = json!(STANDARD.encode(token));
    }
    if new == old {
        return Ok(());
    }
    new["metadata"]["annotations"][UID_ANNOTATION] = json!(account.uid());
    let (what, update) = ("fill a token Secret", Operation::Update(new));
    Ok(legacy::write(registry, what, &secret.key, update, &expectations).await?)
}

/// Takes a deleted Secret out of its account's `secrets`.
async fn remove_reference(
    accounts: &ServiceAccounts,
    account: Option<&Arc<Object>>,
    secret: &str,
) -> Result<(), StatusError> {
    let Some(account) = account else {
        return Ok(());
    };
    let mut value = account.to_value();
    let references = items(&value["secrets"]);
    let kept = references.iter().filter(|one| one["name"] != secret);
    let kept: Vec<Value> = kept.cloned().collect();
    if kept.len() == references.len() {
        return Ok(());
    }
    value["secrets"] = json!(kept);
    if let Some(fields) = value.as_object_mut().filter(|_| kept.is_empty()) {
        fields.shift_remove("secrets");
    }
    let (what, update) = ("forget a deleted token Secret", Operation::Update(value));
    Ok(legacy::write(accounts.registry(), what, &account.key, update, &[]).await?)
}
