//! The connection to the API server of a kubeconfig's context, for every command: its proxy, TLS and credentials.

use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use http::{HeaderValue, Request, Response, Uri, header};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper_rustls::{FixedServerNameResolver, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::{self, connect::Connect};
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::TokioExecutor;
use kube::Config;
use outbound::proxy;
use tower::ServiceExt;
use tower::util::BoxCloneSyncService;

use super::identity::Identity;
use crate::kubeconfig::Kubeconfig;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const INVALID_PROXY: &str = "proxy-url in the kubeconfig, or else $HTTPS_PROXY, must start with http://, https:// or socks5://";

type Http = BoxCloneSyncService<Request<Full<Bytes>>, Response<Incoming>, legacy::Error>;

#[derive(Clone)]
pub struct Transport {
    url: String,
    identity: Identity,
    http: Http,
}

pub enum TransportError {
    /// The text may have a credential plugin's output.
    Credentials(String),
    /// Nothing was sent.
    Connect(String),
    Exchange(String),
}

/// As kubectl does, gives `HTTPS_PROXY` to each cluster without a `proxy-url`, unless `NO_PROXY` names it or it is on loopback.
pub fn apply_proxy_variables(kubeconfig: &mut Kubeconfig) {
    for cluster in kubeconfig
        .clusters
        .iter_mut()
        .filter_map(|it| it.cluster.as_mut())
    {
        let Some(url) = cluster
            .server
            .as_ref()
            .and_then(|it| it.parse::<Uri>().ok())
        else {
            continue;
        };
        if cluster.proxy_url.as_ref().is_none_or(String::is_empty) {
            let name = if url.scheme_str() == Some("http") {
                "HTTP_PROXY"
            } else {
                "HTTPS_PROXY"
            };
            let proxy =
                proxy::variable(name).filter(|_| !proxy::is_excepted(&url, &proxy::exceptions()));
            cluster.proxy_url = proxy.map(|it| {
                if it.contains("://") {
                    it
                } else {
                    format!("http://{it}")
                }
            });
        }
    }
}

impl Transport {
    /// Each request has a connection of its own, because over HTTP/2 a watch that is not read would hold up the others.
    pub fn for_watches(config: &Config) -> Result<Self> {
        Self::new(config, &Identity::new(config)?, false)
    }

    pub(super) fn new(config: &Config, identity: &Identity, allows_http2: bool) -> Result<Self> {
        let tls = || {
            HttpsConnectorBuilder::new()
                .with_tls_config(identity.tls.clone())
                .https_or_http()
        };
        let mut builder = tls();
        if let Some(name) = &config.tls_server_name {
            let name = name
                .clone()
                .try_into()
                .context("invalid tls-server-name in the kubeconfig")?;
            builder = builder.with_server_name_resolver(FixedServerNameResolver::new(name));
        }
        let (url, builder) = (&config.cluster_url, builder.enable_http1());
        let tcp =
            |proxy| proxy::connector(url, proxy, Some(CONNECT_TIMEOUT)).context(INVALID_PROXY);
        let proxy_url = config.proxy_url.as_ref().map(ToString::to_string);
        let http = match proxy_url.as_deref() {
            // As in kubectl, the cluster's authorities verify the proxy too.
            Some(proxy) if proxy.starts_with("https://") => {
                let proxy = Matcher::builder()
                    .all(proxy)
                    .build_lossy()
                    .intercept(url)
                    .context(INVALID_PROXY)?;
                let mut tunnel = Tunnel::new(
                    proxy.uri().clone(),
                    tls().enable_http1().wrap_connector(tcp(None)?),
                );
                if let Some(credentials) = proxy.basic_auth() {
                    tunnel = tunnel.with_auth(credentials.clone());
                }
                pooled(builder.wrap_connector(tunnel))
            }
            proxy if allows_http2 => pooled(builder.enable_http2().wrap_connector(tcp(proxy)?)),
            proxy => pooled(builder.wrap_connector(tcp(proxy)?)),
        };
        Ok(Self {
            url: url.to_string().trim_end_matches('/').to_owned(),
            identity: identity.clone(),
            http,
        })
    }

    pub fn url(&self) -> &str {
        &self.url
    }

    /// `head` has the method and any headers. It applies no time limit.
    pub async fn send(
        &self,
        head: http::request::Builder,
        path: &str,
        body: Bytes,
    ) -> Result<Response<Incoming>, TransportError> {
        let request = self.prepare(head, path, body).await?;
        self.dispatch(request).await
    }

    /// Builds a request with the user's credentials, which may run a plugin.
    pub(super) async fn prepare(
        &self,
        head: http::request::Builder,
        path: &str,
        body: Bytes,
    ) -> Result<Request<Full<Bytes>>, TransportError> {
        let request = head
            .uri(format!("{}{path}", self.url))
            .body(Full::new(body));
        let mut request = request.map_err(|error| TransportError::Connect(error.to_string()))?;
        let identity = self
            .identity
            .headers()
            .await
            .map_err(|error| TransportError::Credentials(error.to_string()))?;
        request.headers_mut().extend(identity);
        Ok(request)
    }

    /// A request that a running server answers at once. It has no token, whose check may wait for a webhook or for a majority.
    pub(super) fn probe(&self) -> Request<Full<Bytes>> {
        Request::get(format!("{}/livez", self.url))
            .body(Full::default())
            .expect("a URL with a longer path is still valid")
    }

    pub(super) async fn dispatch(
        &self,
        mut request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, TransportError> {
        request.headers_mut().insert(
            header::USER_AGENT,
            HeaderValue::from_static(concat!("reckon/", env!("CARGO_PKG_VERSION"))),
        );
        self.http.clone().oneshot(request).await.map_err(|error| {
            if error.is_connect() {
                TransportError::Connect(RootCause(&error).to_string())
            } else {
                TransportError::Exchange(RootCause(&error).to_string())
            }
        })
    }
}

fn pooled(connector: impl Connect + Clone + Send + Sync + 'static) -> Http {
    Http::new(legacy::Client::builder(TokioExecutor::new()).build(connector))
}

/// Displays an error's root cause, because hyper itself only reports "client error (Connect)".
pub(super) struct RootCause<'a>(pub &'a (dyn std::error::Error + 'static));

impl std::fmt::Display for RootCause<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut last = self.0;
        while let Some(source) = last.source() {
            last = source;
        }
        // rustls describes a closed connection at length, with a link to its manual.
        let ended = last
            .downcast_ref::<std::io::Error>()
            .is_some_and(|error| error.kind() == std::io::ErrorKind::UnexpectedEof);
        if ended {
            return f.write_str("connection closed by the server");
        }
        std::fmt::Display::fmt(last, f)
    }
}
