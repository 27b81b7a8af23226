//! The APIServices that extension API servers serve, and what this server last learned from each.
//!
//! `handlers::aggregated` proxies requests. The server package connects to the Services, and checks their availability.

mod fetch;
mod service;

pub use fetch::identity_headers;
pub use service::{API_SERVICES, ApiService, ServiceReference};

use crate::registry::Registry;
use async_trait::async_trait;
use eventstore::View;
use kinds::catalog::Catalog;
use kinds::discovery::extension::{self, Extension};
pub use outbound::Connection;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

#[async_trait]
pub trait ServiceConnector: Send + Sync {
    /// A TLS connection to a ready endpoint, made with the front-proxy client certificate.
    /// `holder` is the user whose share of the tunnels it takes.
    async fn connect(
        &self,
        service: &ServiceReference,
        holder: &str,
    ) -> Result<Box<dyn Connection>, String>;
}

pub struct Aggregator {
    registry: Registry,
    /// The simulation has none.
    connector: OnceLock<Arc<dyn ServiceConnector>>,
    /// With the last change of an APIService that they reflect.
    services: Mutex<(u64, Arc<Services>)>,
    /// By the name of the APIService.
    documents: Mutex<BTreeMap<String, Arc<Documents>>>,
}

/// By name, which is `VERSION.GROUP`.
pub type Services = BTreeMap<String, Arc<ApiService>>;

/// What an extension server last said about one group version.
#[derive(Clone, Default)]
struct Documents {
    /// Its `APIResourceList`.
    resources: Arc<Value>,
    /// The query of its OpenAPI v3 document's URL, if it has one.
    openapi_query: Option<String>,
    /// Whether the last request for them succeeded.
    is_current: bool,
}

impl Aggregator {
    pub(crate) fn new(registry: Registry) -> Self {
        Self {
            registry,
            connector: OnceLock::new(),
            services: Mutex::default(),
            documents: Mutex::default(),
        }
    }

    /// Only the first call has an effect.
    pub fn set_connector(&self, connector: Arc<dyn ServiceConnector>) {
        self.connector.get_or_init(|| connector);
    }

    /// All APIServices that this server has applied, local ones too.
    pub fn services(&self) -> Arc<Services> {
        let view = self.registry.replica().view();
        let mut services = lock(&self.services);
        let changed = view.last_change(API_SERVICES);
        if changed > services.0 {
            *services = (changed, Arc::new(read(&view, &services.1)));
            lock(&self.documents).retain(|name, _| services.1.contains_key(name));
        }
        services.1.clone()
    }

    pub(crate) fn availability(&self) -> Vec<(String, bool, u64)> {
        self.services()
            .values()
            .map(|it| (it.name.clone(), it.is_available(), it.outages))
            .collect()
    }

    /// The service's `APIResourceList`, if the last request for it succeeded.
    pub fn resources(&self, service: &ApiService) -> Option<Arc<Value>> {
        lock(&self.documents)
            .get(&service.name)
            .filter(|it| it.is_current)
            .map(|it| it.resources.clone())
    }

    pub(crate) fn find(&self, group: &str, version: &str) -> Option<Arc<ApiService>> {
        let found = self.services().get(&format!("{version}.{group}")).cloned();
        found.filter(|service| service.is_proxied() && service.group == group)
    }

    pub(crate) async fn connect(
        &self,
        service: &ApiService,
        holder: &str,
    ) -> Result<Box<dyn Connection>, String> {
        let connector = self.connector.get();
        let connector = connector.filter(|_| self.registry.may_call_out());
        match connector.zip(service.service.as_ref()) {
            Some((connector, service)) => connector.connect(service, holder).await,
            None => Err("this server makes no outbound calls".to_owned()),
        }
    }

    /// The APIServices that belong in discovery. A fork has none.
    fn published(&self) -> Vec<(Arc<ApiService>, Arc<Documents>)> {
        if !self.registry.may_call_out() {
            return Vec::new();
        }
        let services = self.services();
        let documents = lock(&self.documents);
        let proxied = services.values().filter(|service| service.is_proxied());
        Vec::from_iter(proxied.map(|service| {
            let known = documents.get(&service.name).cloned();
            (service.clone(), known.unwrap_or_default())
        }))
    }

    /// Adds the extensions to `/apis`, in either form.
    pub(crate) fn extend_discovery(&self, document: &mut Value) {
        let published = self.published();
        let extensions = published.iter().map(|(service, documents)| Extension {
            group: &service.group,
            version: &service.version,
            group_priority: service.group_priority,
            version_priority: service.version_priority,
            resources: &documents.resources,
            is_current: documents.is_current && service.is_available(),
        });
        extension::merge(
            document,
            &Vec::from_iter(extensions),
            Catalog::builtin().discovery(),
        );
    }

    pub(crate) fn has_group(&self, group: &str) -> bool {
        let published = self.published();
        published.iter().any(|(service, _)| service.group == group)
    }

    /// The extensions' entries of `/openapi/v3`.
    pub(crate) fn openapi_paths(&self) -> Vec<(String, Value)> {
        let published = self.published().into_iter();
        Vec::from_iter(published.filter_map(|(service, documents)| {
            let (name, query) = (service.document_name(), documents.openapi_query.as_ref()?);
            let entry = json!({"serverRelativeURL": format!("/openapi/v3/{name}{query}")});
            Some((name, entry))
        }))
    }
}

/// Decodes only what differs from `known`.
fn read(view: &View, known: &Services) -> Services {
    let objects = view.list(API_SERVICES, None);
    Services::from_iter(objects.map(|object| {
        let same = known.get(&*object.key.name);
        let same = same.filter(|service| service.revision == object.revision());
        let service = same.cloned().unwrap_or_else(|| {
            let mut service = ApiService::of(object);
            if let Some(before) = known.get(&service.name) {
                service.outages =
                    before.outages + u64::from(before.is_available() && !service.is_available());
            }
            Arc::new(service)
        });
        (service.name.clone(), service)
    }))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
