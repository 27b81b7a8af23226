//! Resolves a URL or a Service to a connection's target, and connects to it.
//!
//! A Service's pod is reached through a tunnel to its node, as the Service proxy does, because a server need not be on the pod network.

use super::{Connection, dial};
use agent_protocol::proto::{PodPort, TunnelPool, TunnelRequest, tunnel_request::Target};
use apiserver::node_streams::{NodeStreams, StreamError};
use apiserver::service_endpoints::{pod_of, ready_endpoints, service_port};
use eventstore::Key;
use http::Uri;
use kinds::kind::WebhookAddress;
use replica::Replica;
use types::json::text;

/// Each call reads the pods of this many endpoints.
const MAX_ENDPOINTS: usize = 5;

pub struct Route {
    /// The name that the service's certificate must have.
    pub host: String,
    pub authority: String,
    pub path: String,
    /// In the order in which they are tried. Not empty.
    pub endpoints: Vec<Via>,
}

#[derive(Clone, PartialEq)]
pub enum Via {
    /// The only way that may lead through `HTTPS_PROXY`.
    Url(Uri),
    Tcp(String, u16),
    Tunnel(TunnelRequest),
}

impl Via {
    /// A tunnel counts as a webhook's, unless this makes it a user's connection to an extension API server.
    pub fn for_aggregation(mut self, holder: &str) -> Self {
        if let Self::Tunnel(request) = &mut self {
            request.holder = holder.to_owned();
            request.set_pool(TunnelPool::Aggregation);
        }
        self
    }

    pub(super) async fn connect(
        self,
        nodes: &dyn NodeStreams,
    ) -> Result<Box<dyn Connection>, StreamError> {
        match self {
            Self::Tunnel(request) => {
                let tunnel = nodes.tunnel(request).await;
                Ok(Box::new(tunnel?.io))
            }
            Self::Url(url) => outbound::proxy::dial(&url)
                .await
                .map_err(StreamError::unavailable),
            Self::Tcp(host, port) => dial(&host, port).await.map_err(StreamError::unavailable),
        }
    }
}

impl Route {
    pub fn find(replica: &Replica, address: &WebhookAddress) -> Result<Self, String> {
        match address {
            WebhookAddress::Url(url) => {
                Self::of_url(url).ok_or_else(|| format!("{url:?} is not an https URL"))
            }
            WebhookAddress::Service {
                namespace,
                name,
                port,
                path,
            } => {
                let host = format!("{name}.{namespace}.svc");
                Ok(Self {
                    endpoints: endpoints(replica, namespace, name, *port)?,
                    authority: format!("{host}:{port}"),
                    host,
                    path: if path.is_empty() { "/" } else { path }.to_owned(),
                })
            }
        }
    }

    fn of_url(url: &str) -> Option<Self> {
        let url: Uri = url.parse().ok()?;
        let authority = url
            .authority()
            .filter(|_| url.scheme_str() == Some("https"))?;
        let host = authority.host().trim_matches(['[', ']']).to_owned();
        Some(Self {
            endpoints: vec![Via::Url(format!("https://{authority}").parse().ok()?)],
            host,
            authority: authority.to_string(),
            path: url.path().to_owned(),
        })
    }
}

/// The ready endpoints, from a random one on. One that is not a pod is outside the cluster, and is dialled directly.
fn endpoints(
    replica: &Replica,
    namespace: &str,
    name: &str,
    port: u16,
) -> Result<Vec<Via>, String> {
    let view = replica.view();
    let service = view.get(&Key::new("services", namespace, name));
    let service =
        service.ok_or_else(|| format!("service {name:?} not found in namespace {namespace:?}"))?;
    let service = service.to_value();
    if service["spec"]["type"] == "ExternalName" {
        return Ok(vec![Via::Tcp(
            text(&service["spec"]["externalName"]).to_owned(),
            port,
        )]);
    }
    let port_name = service_port(&service, &port.to_string()).map_err(|error| error.message)?;
    let ready = ready_endpoints(replica, namespace, name, port_name).into_iter();
    let found = ready.filter_map(|(endpoint, port)| {
        if endpoint["targetRef"]["kind"] != "Pod" {
            return Some(Via::Tcp(
                text(&endpoint["addresses"][0]).to_owned(),
                port.try_into().ok()?,
            ));
        }
        let pod = pod_of(&view, namespace, &endpoint)?;
        Some(Via::Tunnel(TunnelRequest {
            node_name: text(&pod["spec"]["nodeName"]).to_owned(),
            namespace: namespace.to_owned(),
            pod: text(&pod["metadata"]["name"]).to_owned(),
            uid: text(&pod["metadata"]["uid"]).to_owned(),
            holder: format!("{namespace}/{name}"),
            pool: TunnelPool::Webhooks.into(),
            // The agent's own TLS verifies nothing, so the session runs from this server through the tunnel.
            target: Some(Target::PodPort(PodPort { port, tls: false })),
        }))
    });
    let found = Vec::from_iter(found.take(MAX_ENDPOINTS));
    Some(found)
        .filter(|it| !it.is_empty())
        .ok_or_else(|| format!("no endpoints available for service {name:?}"))
}
