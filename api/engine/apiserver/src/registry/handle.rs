//! The `Registry` handle: what every write needs besides the objects.

use super::configured::Configured;
use super::turns::Turns;
use super::webhook::WebhookSet;
use super::{WebhookClient, WebhookMetrics, outbound};
use crate::access_log::AccessLog;
use crate::catalogs::Catalogs;
use crate::secrets::Secrets;
use admission::Random;
use admission::dynamic::Operation as Verb;
use admission::plugins::Chain;
use admission::write::{Authorizer, Dynamic, Environment, Origin, Write};
use eventstore::View;
use eventstore::{Actor, Key};
use replica::Replica;
use std::ops::Deref;
use std::sync::{Arc, OnceLock, PoisonError, RwLock};
use types::error::StatusError;
use types::json::text;
use types::write::Operation;

/// The way into the log for every writer of objects. Cheap to clone.
// `dyn` keeps the compiler from proving that each field is `Send`, for every future that holds this.
#[derive(Clone)]
pub struct Registry(Arc<dyn Deref<Target = Inner> + Send + Sync>);

struct Inner {
    replica: Replica,
    catalogs: Catalogs,
    plugins: RwLock<Arc<Chain>>,
    configured: Configured,
    authorizer: OnceLock<Authorizer>,
    webhook_client: OnceLock<Arc<dyn WebhookClient>>,
    service_cidr: Arc<str>,
    random: Random,
    turns: Turns,
    secrets: Secrets,
    access_log: AccessLog,
    mirrors: OnceLock<()>,
    author_counts: tokio::sync::watch::Sender<super::mirror::AuthorCounts>,
    /// In a sandbox, the state that takes the place of the replica's.
    sandbox: Option<tokio::sync::watch::Receiver<View>>,
}

impl Registry {
    /// `service_cidr`: where Services get their addresses.
    pub fn new(replica: Replica, catalogs: Catalogs, plugins: Chain, service_cidr: &str) -> Self {
        let entropy = replica.seams().entropy.clone();
        let secrets = Secrets::new(entropy.clone());
        Self(Arc::new(Box::new(Inner {
            configured: Configured::new(secrets.sealer()),
            secrets,
            replica,
            catalogs,
            plugins: RwLock::new(Arc::new(plugins)),
            authorizer: OnceLock::new(),
            webhook_client: OnceLock::new(),
            service_cidr: service_cidr.into(),
            random: Random::new(move || entropy.next_u64()),
            turns: Turns::default(),
            access_log: AccessLog::default(),
            mirrors: OnceLock::new(),
            author_counts: Default::default(),
            sandbox: None,
        })))
    }

    /// A registry that admits writes over a copy of the state, by that copy's policies and time, and calls no admission webhook.
    /// Its user applies the results to the copy, and must not call `write`.
    pub fn sandbox(&self, state: tokio::sync::watch::Receiver<View>) -> Self {
        let real = &self.0;
        Self(Arc::new(Box::new(Inner {
            replica: real.replica.clone(),
            catalogs: real.catalogs.clone(),
            plugins: RwLock::new(self.plugins()),
            configured: Configured::new(real.secrets.sealer()),
            authorizer: real.authorizer.clone(),
            webhook_client: real.webhook_client.clone(),
            service_cidr: real.service_cidr.clone(),
            random: real.random.clone(),
            turns: Turns::default(),
            secrets: real.secrets.clone(),
            access_log: real.access_log.clone(),
            mirrors: real.mirrors.clone(),
            author_counts: real.author_counts.clone(),
            sandbox: Some(state),
        })))
    }

    fn plugins(&self) -> Arc<Chain> {
        let plugins = self.0.plugins.read();
        plugins.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// For the writes that begin from now on.
    pub fn set_plugins(&self, plugins: Chain) {
        let current = self.0.plugins.write();
        *current.unwrap_or_else(PoisonError::into_inner) = Arc::new(plugins);
    }

    /// The state that writes are admitted over.
    pub fn view(&self) -> View {
        self.0
            .sandbox
            .as_ref()
            .map_or_else(|| self.0.replica.view(), |view| view.borrow().clone())
    }

    /// From now on it refuses every write, and connects to no address that an object names.
    pub fn become_mirror(&self) {
        self.0.mirrors.get_or_init(|| ());
    }

    /// A mirror's recorder sets them.
    pub fn author_counts(&self) -> &tokio::sync::watch::Sender<super::mirror::AuthorCounts> {
        &self.0.author_counts
    }

    pub fn is_mirror(&self) -> bool {
        self.0.mirrors.get().is_some()
    }

    pub fn access_log(&self) -> &AccessLog {
        &self.0.access_log
    }

    /// The admission webhooks whose rules name a write of this kind.
    pub fn webhooks_for(&self, kind: &kinds::kind::Kind) -> Vec<String> {
        let compiled = self.0.configured.get(&self.view());
        let writes = [
            ("", Verb::Create),
            ("", Verb::Update),
            ("", Verb::Delete),
            ("eviction", Verb::Create),
            ("binding", Verb::Create),
        ];
        let named = compiled.webhooks.all().filter(|webhook| {
            writes
                .iter()
                .any(|(part, verb)| webhook.matcher.names(kind, part, *verb))
        });
        named.map(|webhook| webhook.name.to_string()).collect()
    }

    pub fn replica(&self) -> &Replica {
        &self.0.replica
    }

    pub fn catalogs(&self) -> &Catalogs {
        &self.0.catalogs
    }

    /// Opens stored Secrets. Writes take plaintext, and are sealed on their way to the log.
    pub fn secrets(&self) -> &Secrets {
        &self.0.secrets
    }

    pub(super) fn turns(&self) -> &Turns {
        &self.0.turns
    }

    /// At least as new as those that `env` was made with. If they are newer, its version is outdated and the proposal will fail.
    pub(super) fn webhooks(&self, env: &Environment) -> Arc<WebhookSet> {
        // A restore was admitted once, and a webhook's own pod may be what it brings back.
        if env.dynamic.has_webhooks && env.origin != Origin::Restore {
            self.0.configured.get(&self.view()).webhooks.clone()
        } else {
            Arc::default()
        }
    }

    /// Whether the rules of any webhook or policy name an update of this built-in resource or of its status.
    pub fn reviews_updates_of(&self, resource: &str) -> bool {
        let (compiled, catalog) = (self.0.configured.get(&self.view()), self.0.catalogs.base());
        catalog.by_resource(resource).is_some_and(|kind| {
            ["", "status"].into_iter().any(|part| {
                let mut webhooks = compiled.webhooks.all();
                webhooks.any(|webhook| webhook.matcher.names(kind, part, Verb::Update))
                    || compiled.policies.names(kind, part, Verb::Update)
            })
        })
    }

    pub fn webhook_metrics(&self) -> &WebhookMetrics {
        &self.0.configured.metrics
    }

    /// What CEL's `authorizer` asks in the writes of controllers, agents and the server. Only the first call has an effect.
    pub fn set_authorizer(&self, authorizer: Authorizer) {
        self.0.authorizer.get_or_init(|| authorizer);
    }

    /// Only the first call has an effect.
    pub fn set_webhook_client(&self, client: Arc<dyn WebhookClient>) {
        self.0.webhook_client.get_or_init(|| client);
    }

    /// None if there is none, or outbound calls are disabled.
    pub fn webhook_client(&self) -> Option<Arc<dyn WebhookClient>> {
        self.0
            .webhook_client
            .get()
            .filter(|_| self.may_call_out())
            .cloned()
    }

    pub fn environment(&self, origin: Origin, actor: &Actor) -> Environment {
        Environment {
            origin,
            actor: actor.clone(),
            requester: None,
            dry_run: false,
            now: self
                .0
                .sandbox
                .as_ref()
                .map_or_else(|| self.0.replica.now(), |view| view.borrow().time()),
            random: self.0.random.clone(),
            plugins: self.plugins(),
            dynamic: self.dynamic(),
            service_cidr: self.0.service_cidr.clone(),
            sealer: Some(self.0.secrets.sealer()),
        }
    }

    fn dynamic(&self) -> Dynamic {
        let view = self.view();
        let compiled = self.0.configured.get(&view);
        let mut dynamic = Dynamic {
            policies: (!compiled.policies.is_empty()).then(|| compiled.policies.clone()),
            has_webhooks: !compiled.webhooks.is_empty()
                && !outbound::is_disabled(&view)
                && !self.is_mirror()
                && self.0.sandbox.is_none(),
            version: Some(compiled.version.clone()),
            ..Dynamic::default()
        };
        if dynamic.is_active() {
            dynamic.catalog = Some(self.0.catalogs.refreshed());
            dynamic.authorizer = self.0.authorizer.get().cloned();
        }
        dynamic
    }

    /// A write in the storage version of the key's resource, for writers that work on stored objects. A custom resource is written in
    /// the version that it is stored in, and so needs no conversion webhook.
    pub fn resolve(&self, key: Key, mut operation: Operation) -> Result<Write, StatusError> {
        let catalog = match self.0.catalogs.base() {
            base if base.by_resource(&key.resource).is_some() => base,
            _ => self.0.catalogs.refreshed(),
        };
        match catalog.by_resource(&key.resource) {
            Some(kind) if kind.definition.is_some() && operation != Operation::Migrate => {
                let stored = self.view().get(&key).map(|object| object.to_value());
                let kind = kind.pinned_to(text(&stored.unwrap_or_default()["apiVersion"]));
                // The object that it replaces is read with today's defaults.
                if let Operation::Update(object)
                | Operation::Status(object)
                | Operation::Scale(object) = &mut operation
                {
                    *object = kind.from_storage(object.take())?;
                }
                Ok(Write::new(&kind, key, operation))
            }
            Some(kind) => Ok(Write::new(kind, key, operation)),
            None => Err(StatusError::bad_request(format!(
                "the resource {} is not served",
                key.resource
            ))),
        }
    }
}
