//! What all requests of one server share: its registry, its settings, and the parts that the server hands in.

use crate::aggregator::Aggregator;
use crate::audit::Audit;
use crate::authentication_settings::AuthenticationSettings;
use crate::authorizers::Authorizers;
use crate::bearer::TokenAuthenticator;
use crate::catalogs::Catalogs;
use crate::metrics::Metrics;
use crate::node_streams::NodeStreams;
use crate::registry::Registry;
use crate::service_accounts::ServiceAccounts;
use crate::watch_cache::WatchCache;
use replica::Replica;
use std::sync::Arc;
use tokio::sync::watch;

/// What the API needs of a server's configuration.
#[derive(Clone, Debug)]
pub struct Settings {
    /// `host:port` that clients are told.
    pub advertise: String,
    /// For tests: replaces the bound on the versions of one object that a reader of history walks.
    pub max_walk: Option<usize>,
}

/// A further check of `/readyz` and `/healthz`.
#[derive(Clone)]
pub struct ReadinessCheck {
    pub name: &'static str,
    /// Why the server is not ready; `None` if the check passes.
    pub fault: Arc<Fault>,
}

type Fault = dyn Fn(&Replica) -> Option<String> + Send + Sync;

/// The configured parts of authentication, authorization and audit.
#[derive(Clone, Default)]
pub struct Security {
    pub audit: Arc<Audit>,
    pub authorizers: Authorizers,
    pub authentication: Arc<AuthenticationSettings>,
    /// Issues service account tokens. It is also the first of `tokens`.
    pub service_accounts: Option<Arc<ServiceAccounts>>,
    /// Asked in this order.
    pub tokens: Vec<Arc<dyn TokenAuthenticator>>,
    /// What these parts, or admission, need and do not have. The server then serves only `system:masters`.
    pub lacks: Option<Arc<str>>,
    /// The last change of ClusterSettings that they follow.
    pub revision: u64,
}

pub struct ApiState {
    pub(crate) security: watch::Receiver<Arc<Security>>,
    pub(crate) registry: Registry,
    pub(crate) settings: Settings,
    pub(crate) aggregator: Aggregator,
    pub(crate) node_streams: Arc<dyn NodeStreams>,
    pub(crate) readiness: Vec<ReadinessCheck>,
    pub(crate) metrics: Metrics,
    pub(crate) watch_cache: Arc<WatchCache>,
    pub(crate) pod_rows: crate::pod_rows::PodRows,
}

impl ApiState {
    pub fn replica(&self) -> &Replica {
        self.registry.replica()
    }

    pub fn catalogs(&self) -> &Catalogs {
        self.registry.catalogs()
    }

    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    pub(crate) fn security(&self) -> Arc<Security> {
        self.security.borrow().clone()
    }

    pub(crate) fn aggregator(&self) -> &Aggregator {
        &self.aggregator
    }

    pub(crate) fn node_streams(&self) -> &dyn NodeStreams {
        &*self.node_streams
    }

    pub(crate) fn metrics(&self) -> &Metrics {
        &self.metrics
    }
}
