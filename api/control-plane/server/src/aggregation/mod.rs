//! Connects the aggregator to extension API servers: the client certificate (`credentials`), the ConfigMap from which they learn to trust
//! it (`trust`), the check of each APIService (`availability`), and the garbage collection of their objects (`collector`).

mod availability;
mod collector;
mod credentials;
mod trust;

pub(crate) use credentials::check_files;

use crate::config::Config;
use apiserver::aggregator::{ServiceConnector, ServiceReference};
use apiserver::node_streams::NodeStreams;
use apiserver::{Api, control_loop};
use async_trait::async_trait;
use credentials::Credentials;
use kinds::kind::WebhookAddress;
use replica::Replica;
use security::https::{self, Connection, Route};
use std::sync::Arc;
use tokio::task::AbortHandle;

/// Connects to nothing in a fork. An error names the file at fault.
pub(crate) fn start(
    config: &Config,
    settings: tokio::sync::watch::Receiver<Arc<settings::Settings>>,
    api: &Api,
    nodes: Arc<dyn NodeStreams>,
    background: &mut Vec<AbortHandle>,
) -> Result<(), String> {
    let registry = api.registry();
    if registry.is_mirror() {
        return Ok(());
    }
    let replica = registry.replica();
    background.push(control_loop::spawn(replica, collector::Collector::new(api)));
    if !registry.may_call_out() {
        return Ok(());
    }
    let credentials = Arc::new(Credentials::load(config, settings)?);
    api.aggregator().set_connector(Arc::new(Connector {
        replica: registry.replica().clone(),
        nodes,
        credentials: credentials.clone(),
    }));
    let publisher = trust::Publisher {
        registry: registry.clone(),
        config: config.clone(),
        credentials,
    };
    background.push(control_loop::spawn(replica, publisher));
    background.push(control_loop::spawn(replica, availability::Checks::new(api)));
    Ok(())
}

struct Connector {
    replica: Replica,
    nodes: Arc<dyn NodeStreams>,
    credentials: Arc<Credentials>,
}

#[async_trait]
impl ServiceConnector for Connector {
    async fn connect(
        &self,
        service: &ServiceReference,
        holder: &str,
    ) -> Result<Box<dyn Connection>, String> {
        let address = WebhookAddress::Service {
            namespace: service.namespace.clone(),
            name: service.name.clone(),
            port: service.port,
            path: String::new(),
        };
        let route = Route::find(&self.replica, &address)?;
        let identity = self.credentials.identity()?;
        let connector = if service.skips_verification {
            https::unverified_connector(Some(&identity))?
        } else {
            https::connector(&service.ca_bundle, Some(&identity))?
        };
        let endpoints = Vec::from_iter(
            route
                .endpoints
                .into_iter()
                .map(|it| it.for_aggregation(holder)),
        );
        https::connect_any(&endpoints, &*self.nodes, &connector, &route.host).await
    }
}
