//! Serves `healthCheckNodePort`, which tells a load balancer whether this node has ready endpoints of a Service whose external traffic
//! policy is `Local`. Status, headers and body are kube-proxy's. For other Services it asks the proxy's own health port.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Response, StatusCode};
use hyper_util::rt::TokioIo;
use nix::sys::socket::{setsockopt, sockopt};
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

use super::host::Host;
use super::service::{self, Endpoints};
use crate::cluster::{Cluster, ObjectName, TrafficPolicy};
use crate::family::Family;

/// For each port.
const MAX_CONNECTIONS: usize = 64;
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug, Clone)]
struct Health {
    /// `None` for the proxy's own port.
    service: Option<ObjectName>,
    local_endpoints: usize,
    rules_current: bool,
}

/// Dropping it closes the ports.
#[derive(Default)]
pub struct HealthChecks {
    servers: BTreeMap<u16, (watch::Sender<Health>, AbortOnDropHandle<()>)>,
}

impl HealthChecks {
    /// Call it after the rules for `cluster` were written.
    pub fn update(&mut self, cluster: &Cluster, host: &Host, own_port: Option<u16>) {
        let mut wanted = health_by_port(cluster, host);
        wanted.extend(own_port.map(|port| {
            (
                port,
                Health {
                    service: None,
                    local_endpoints: 0,
                    rules_current: true,
                },
            )
        }));
        self.servers.retain(|port, _| wanted.contains_key(port));
        for (port, health) in wanted {
            if let Some((sender, _)) = self.servers.get(&port) {
                sender.send_replace(health);
            } else {
                let (sender, receiver) = watch::channel(health);
                let server = AbortOnDropHandle::new(tokio::spawn(tasks::finite(
                    "health-check-port",
                    serve(host.family, port, receiver),
                )));
                self.servers.insert(port, (sender, server));
            }
        }
    }

    /// Fails every check until the next update.
    pub fn report_stale_rules(&self) {
        for (sender, _) in self.servers.values() {
            sender.send_modify(|health| health.rules_current = false);
        }
    }
}

fn health_by_port(cluster: &Cluster, host: &Host) -> BTreeMap<u16, Health> {
    let mut ports = BTreeMap::new();
    for (name, service) in &cluster.services {
        let Some(port) = service.health_check_node_port else {
            continue;
        };
        if service.external_traffic_policy != TrafficPolicy::Local
            || service::proxied(cluster, name, host.family).is_none()
        {
            continue;
        }
        let ready = service::ports(service)
            .flat_map(|port| Endpoints::of(cluster, name, port, host.family).ready_on(host));
        let pods: BTreeSet<_> = ready.map(|endpoint| endpoint.ip()).collect();
        ports.entry(port).or_insert(Health {
            service: Some(name.clone()),
            local_endpoints: pods.len(),
            rules_current: true,
        });
    }
    ports
}

async fn serve(family: Family, port: u16, health: watch::Receiver<Health>) {
    let listener = listen(family, port).await;
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        if connections.len() >= MAX_CONNECTIONS {
            connections.join_next().await;
        }
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(RETRY_DELAY).await;
            continue;
        };
        let health = health.clone();
        let answer = service_fn(move |_| {
            std::future::ready(Ok::<_, Infallible>(response(&health.borrow())))
        });
        let connection = http1::Builder::new()
            .keep_alive(false)
            .serve_connection(TokioIo::new(stream), answer);
        connections.spawn(tokio::time::timeout(CONNECTION_TIMEOUT, connection));
    }
}

/// Keeps trying, because the agent of another node on this host may hold the port until it stops.
async fn listen(family: Family, port: u16) -> TcpListener {
    let mut logged = false;
    loop {
        match bind(family, port).await {
            Ok(listener) => return listener,
            Err(error) if !logged => {
                tracing::warn!(port, %error, "failed to listen on a health check node port; retrying");
                logged = true;
            }
            Err(_) => {}
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

async fn bind(family: Family, port: u16) -> io::Result<TcpListener> {
    if family == Family::V4 {
        return TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await;
    }
    // Each family reports its own endpoints.
    let socket = TcpSocket::new_v6()?;
    setsockopt(&socket, sockopt::Ipv6V6Only, &true)?;
    socket.set_reuseaddr(true)?;
    socket.bind(SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)))?;
    socket.listen(MAX_CONNECTIONS as u32)
}

fn response(health: &Health) -> Response<String> {
    let Some(service) = &health.service else {
        let mut response =
            Response::new(serde_json::json!({"healthy": health.rules_current}).to_string());
        if !health.rules_current {
            *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
        }
        return response;
    };
    let body = serde_json::json!({
        "service": {"namespace": service.namespace, "name": service.name},
        "localEndpoints": health.local_endpoints,
        "serviceProxyHealthy": health.rules_current,
    });
    let mut response = Response::new(body.to_string());
    if health.local_endpoints == 0 || !health.rules_current {
        *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    }
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(
        "x-content-type-options",
        HeaderValue::from_static("nosniff"),
    );
    headers.insert(
        "x-load-balancing-endpoint-weight",
        health.local_endpoints.into(),
    );
    response
}
