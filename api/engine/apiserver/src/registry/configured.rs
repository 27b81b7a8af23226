//! The compiled webhooks and policies. They are derived from the store's state, by the first write that finds them outdated.

use super::webhook::{MUTATING, VALIDATING, WebhookMetrics, WebhookSet};
use admission::dynamic::{self, OpenSecret, Policies};
use admission::write::{Overlay, Sealer, version_key};
use eventstore::{Expectation, View};
use seams::blocking;
use std::sync::{Arc, Mutex, PoisonError, RwLock};

#[derive(Default)]
pub(super) struct Configured {
    current: RwLock<Option<Arc<Compiled>>>,
    /// Held during a compilation, so that concurrent writes do not all make it.
    compiling: Mutex<()>,
    pub metrics: WebhookMetrics,
    /// What the first compilation of policies starts from.
    no_policies: Arc<Policies>,
}

pub(super) struct Compiled {
    /// The last change that it holds.
    revision: u64,
    /// Holds for as long as nothing here is outdated.
    pub version: Expectation,
    pub policies: Arc<Policies>,
    pub webhooks: Arc<WebhookSet>,
}

impl Configured {
    /// `sealer` opens the Secrets that are params of a policy.
    pub fn new(sealer: Arc<dyn Sealer>) -> Self {
        let open: OpenSecret = Arc::new(move |key, secret| sealer.open(key, secret));
        Self {
            no_policies: Arc::new(Policies::new(Some(open))),
            ..Self::default()
        }
    }

    /// At least as new as `view`.
    pub fn get(&self, view: &View) -> Arc<Compiled> {
        let version = version_key();
        // Servers of earlier releases write configurations without the hidden key.
        let resources = [MUTATING, VALIDATING, version.resource.as_str()].into_iter();
        let changes = resources
            .chain(dynamic::RESOURCES)
            .map(|resource| view.last_change(resource));
        let revision = changes.max().unwrap_or_default();
        match self.current() {
            Some(current) if current.revision >= revision => current,
            _ => blocking(|| self.compile(view, revision)),
        }
    }

    fn compile(&self, view: &View, revision: u64) -> Arc<Compiled> {
        let _compiling = self
            .compiling
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let (policies, webhooks) = match self.current() {
            Some(current) if current.revision >= revision => return current,
            Some(current) => (current.policies.clone(), current.webhooks.clone()),
            None => (self.no_policies.clone(), Arc::default()),
        };
        let compiled = Arc::new(Compiled {
            revision,
            version: Overlay::new(view.clone()).unchanged(&version_key()),
            policies: Arc::new(Policies::fold(view, &policies)),
            webhooks: Arc::new(WebhookSet::fold(view, &webhooks)),
        });
        self.metrics.forget_removed(&webhooks, &compiled.webhooks);
        *self.current.write().unwrap_or_else(PoisonError::into_inner) = Some(compiled.clone());
        compiled
    }

    fn current(&self) -> Option<Arc<Compiled>> {
        self.current
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}
