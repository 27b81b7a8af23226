//! HTTPS to the servers of a cluster, from a kubeconfig. A server that is down is passed over for the next.
//!
//! The other servers are those of the kubeconfig's other contexts that have the same authority and the same user as the chosen
//! one: the same cluster, for nobody else signs with that key. A server that no leader confirms reads to is passed over for reads; a write
//! that a server may have taken is never sent to another.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use eventstore::json::MAX_DEPTH;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, USER_AGENT};
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::Value;
use thiserror::Error;

use super::kubeconfig::{ALIAS, Cluster, Kubeconfig, User};

/// Until a server has begun to answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(30);
const CONNECT_LIMIT: Duration = Duration::from_secs(3);
/// Of an answer that is read whole: the largest object is 3 MiB, a long history some times that.
const MAX_ANSWER_BYTES: usize = 256 << 20;

pub struct Client {
    /// The chosen context's first.
    servers: Vec<Server>,
    /// The context's, if it names one.
    pub namespace: Option<String>,
    /// The chosen context's, for members that the kubeconfig does not list.
    user: User,
    tls: rustls::ClientConfig,
}

#[derive(Clone)]
pub struct Server {
    pub name: String,
    url: String,
    authorization: Option<HeaderValue>,
    http: legacy::Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
}

#[derive(Debug, Error)]
pub enum Failure {
    #[error("{server} ({url}) {}: {reason}", if *.connected { "did not respond" } else { "is unreachable" })]
    Unreachable {
        server: String,
        url: String,
        reason: String,
        /// It was: what was asked may have been done.
        connected: bool,
    },
    /// A Kubernetes Status, said as kubectl says it.
    #[error("server responded ({reason}): {message}")]
    Refused {
        code: StatusCode,
        reason: String,
        message: String,
    },
    /// It has done nothing, and will not: another may.
    #[error("{message}")]
    Diverged { message: String },
    #[error("invalid response from {server}: {reason}")]
    Unreadable { server: String, reason: String },
}

/// Whether what was asked of one server, which may have done it, can be asked of another.
#[derive(Clone, Copy)]
enum Again {
    Harmless,
    Harmful,
}

impl Failure {
    /// What a server refuses with, a Kubernetes Status as a rule.
    pub fn refused(code: StatusCode, status: &Value, body: &[u8]) -> Self {
        let text = |field: &str| {
            status
                .get(field)
                .and_then(Value::as_str)
                .map(str::to_string)
        };
        if status["details"]["causes"][0]["reason"] == "Diverged" {
            let message = text("message").unwrap_or_default();
            return Self::Diverged { message };
        }
        Self::Refused {
            code,
            reason: text("reason")
                .filter(|reason| !reason.is_empty())
                .unwrap_or_else(|| code.to_string()),
            message: text("message")
                .unwrap_or_else(|| String::from_utf8_lossy(body).trim().to_string()),
        }
    }

    /// Whether another server is to be asked.
    fn passes_on(&self, again: Again) -> bool {
        match (self, again) {
            (Self::Diverged { .. }, _) => true,
            (Self::Unreachable { .. }, Again::Harmless) => true,
            (Self::Unreachable { connected, .. }, Again::Harmful) => !connected,
            // It is cut off from the leader, or behind what was asked for: others need not be.
            (Self::Refused { code, .. }, Again::Harmless) => matches!(
                *code,
                StatusCode::SERVICE_UNAVAILABLE | StatusCode::GATEWAY_TIMEOUT
            ),
            (Self::Refused { .. }, Again::Harmful) | (Self::Unreadable { .. }, _) => false,
        }
    }

    /// Which of two is told, where one server after the other was passed over: that a majority is missing says more than that one of
    /// those that are missing cannot be reached.
    pub fn told_after(self, before: Option<Self>) -> Self {
        match before {
            Some(refused @ Self::Refused { .. }) => refused,
            _ => self,
        }
    }
}

impl Client {
    pub fn new(config: &Kubeconfig, context: Option<&str>) -> Result<Self> {
        let chosen = config.context(context)?;
        let cluster = config.cluster(&chosen.context.cluster)?;
        let user = config.user(&chosen.context.user)?;
        let authority = cluster.authority()?;
        let tls = tls(cluster, user)?;
        let mut servers = vec![Server::new(&chosen.name, cluster, user, &tls)?];
        for other in &config.contexts {
            if other.name == chosen.name || other.context.user != chosen.context.user {
                continue;
            }
            // What another cluster lacks is no reason not to use this one.
            let Ok(cluster) = config.cluster(&other.context.cluster) else {
                continue;
            };
            if !cluster.authority().is_ok_and(|its| its == authority) {
                continue;
            }
            match servers
                .iter_mut()
                .find(|server| server.url == cluster.server.trim_end_matches('/'))
            {
                // `reckon` and `server-1` are one server: its own name says more.
                Some(same) if other.name != ALIAS => same.name.clone_from(&other.name),
                Some(_) => {}
                None => servers.push(Server::new(&other.name, cluster, user, &tls)?),
            }
        }
        let namespace = chosen.context.namespace.clone();
        Ok(Self {
            servers,
            namespace: namespace.filter(|namespace| !namespace.is_empty()),
            user: user.clone(),
            tls,
        })
    }

    /// A member at its `host:port`. Its certificate is verified by its name, as the other servers do.
    pub fn member(&self, name: &str, address: &str) -> Result<Server> {
        let cluster = Cluster {
            server: format!("https://{address}"),
            tls_server_name: Some(name.to_owned()),
            ..Cluster::default()
        };
        Server::new(name, &cluster, &self.user, &self.tls)
    }

    /// All of them, for what each has to say of itself.
    pub fn servers(&self) -> &[Server] {
        &self.servers
    }

    /// The first server that answers and serves.
    pub async fn get(&self, path: &str) -> Result<Value, Failure> {
        self.first(Again::Harmless, |server| server.get(path).boxed())
            .await
    }

    /// A request with a JSON body, to the first server that can be reached and serves: the others only if it does not, for what one has
    /// taken must not be asked of another.
    pub async fn ask(&self, method: Method, path: &str, body: &Value) -> Result<Value, Failure> {
        let mut answer = self
            .first(Again::Harmful, |server| {
                server.ask(method.clone(), path, body).boxed()
            })
            .await;
        if let Err(Failure::Unreachable {
            reason, connected, ..
        }) = &mut answer
            && *connected
        {
            reason.push_str("; the request may have been applied");
        }
        answer
    }

    /// As `get`, the body as it is.
    pub async fn bytes(&self, path: &str) -> Result<Bytes, Failure> {
        self.first(Again::Harmless, |server| server.bytes(path).boxed())
            .await
    }

    /// What the first server says that does not have to be passed over.
    async fn first<'a, T>(
        &'a self,
        again: Again,
        ask: impl Fn(&'a Server) -> BoxFuture<'a, Result<T, Failure>> + Send + Sync,
    ) -> Result<T, Failure> {
        let mut passed_over = None;
        for server in &self.servers {
            match ask(server).await {
                Err(failure) if failure.passes_on(again) => {
                    passed_over = Some(failure.told_after(passed_over));
                }
                answer => return answer,
            }
        }
        Err(passed_over.expect("a client has at least one server"))
    }

    /// As `get`, but nothing when the server says that it does not exist.
    pub async fn find(&self, path: &str) -> Result<Option<Value>, Failure> {
        match self.get(path).await {
            Ok(value) => Ok(Some(value)),
            Err(Failure::Refused {
                code: StatusCode::NOT_FOUND,
                ..
            }) => Ok(None),
            Err(failure) => Err(failure),
        }
    }
}

impl Server {
    fn new(name: &str, cluster: &Cluster, user: &User, tls: &rustls::ClientConfig) -> Result<Self> {
        let url = cluster.server.trim_end_matches('/').to_string();
        let uri: http::Uri = url
            .parse()
            .with_context(|| format!("invalid server URL '{url}' in the kubeconfig"))?;
        if uri.scheme_str() != Some("https") {
            bail!("the server URL {url} in the kubeconfig must use https");
        }
        let authorization = match user.token()? {
            Some(token) => {
                let mut value = HeaderValue::from_str(&format!("Bearer {token}"))
                    .context("the token in the kubeconfig contains characters that are invalid in an HTTP header")?;
                value.set_sensitive(true);
                Some(value)
            }
            None => None,
        };
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_connect_timeout(Some(CONNECT_LIMIT));
        tcp.set_nodelay(true);
        let builder = HttpsConnectorBuilder::new()
            .with_tls_config(tls.clone())
            .https_only();
        let builder = match &cluster.tls_server_name {
            Some(name) => {
                builder.with_server_name_resolver(hyper_rustls::FixedServerNameResolver::new(
                    rustls_pki_types::ServerName::try_from(name.clone())
                        .context("invalid tls-server-name in the kubeconfig")?,
                ))
            }
            None => builder,
        };
        let http = legacy::Client::builder(TokioExecutor::new())
            .build(builder.enable_all_versions().wrap_connector(tcp));
        Ok(Self {
            name: name.to_string(),
            url,
            authorization,
            http,
        })
    }

    pub fn url(&self) -> &str {
        &self.url
    }

    async fn bytes(&self, path: &str) -> Result<Bytes, Failure> {
        let answer = self.send(Method::GET, path).await?;
        self.read(answer).await
    }

    pub async fn get(&self, path: &str) -> Result<Value, Failure> {
        let body = self.bytes(path).await?;
        eventstore::json::parse(&body, MAX_DEPTH).map_err(|error| self.unreadable(error))
    }

    /// Status 200 and any body.
    pub async fn is_ok(&self, path: &str) -> bool {
        self.send(Method::GET, path).await.is_ok()
    }

    pub async fn ask(&self, method: Method, path: &str, body: &Value) -> Result<Value, Failure> {
        let body = if body.is_null() {
            Bytes::new()
        } else {
            body.to_string().into()
        };
        let answer = self.exchange(method, path, body).await?;
        let body = self.read(answer).await?;
        eventstore::json::parse(&body, MAX_DEPTH).map_err(|error| self.unreadable(error))
    }

    /// An answer of 2xx, its body unread. Its end is not waited for within any limit.
    pub async fn send(&self, method: Method, path: &str) -> Result<Response<Incoming>, Failure> {
        self.exchange(method, path, Bytes::new()).await
    }

    /// The same with a body.
    pub async fn exchange(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<Response<Incoming>, Failure> {
        let mut request = Request::builder()
            .method(&method)
            .uri(format!("{}{path}", self.url))
            .header(USER_AGENT, concat!("reckon/", env!("CARGO_PKG_VERSION")))
            .header(ACCEPT, "application/json");
        if method == Method::POST {
            request = request.header(CONTENT_TYPE, "application/json");
        }
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let request = request
            .body(Full::new(body))
            .map_err(|error| self.unreachable(false, error))?;
        let answer = match tokio::time::timeout(ANSWER_LIMIT, self.http.request(request)).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(error)) => {
                return Err(self.unreachable(!error.is_connect(), Sources(&error)));
            }
            Err(_) => {
                let waited = format!("timed out after {} s", ANSWER_LIMIT.as_secs());
                return Err(self.unreachable(true, waited));
            }
        };
        if answer.status().is_success() {
            return Ok(answer);
        }
        let code = answer.status();
        let body = self.read(answer).await?;
        let status: Value = serde_json::from_slice(&body).unwrap_or_default();
        Err(Failure::refused(code, &status, &body))
    }

    async fn read(&self, answer: Response<Incoming>) -> Result<Bytes, Failure> {
        match Limited::new(answer.into_body(), MAX_ANSWER_BYTES)
            .collect()
            .await
        {
            Ok(body) => Ok(body.to_bytes()),
            Err(error) => Err(self.unreadable(error)),
        }
    }

    pub fn unreachable(&self, connected: bool, reason: impl ToString) -> Failure {
        Failure::Unreachable {
            server: self.name.clone(),
            url: self.url.clone(),
            reason: reason.to_string(),
            connected,
        }
    }

    pub fn unreadable(&self, reason: impl ToString) -> Failure {
        Failure::Unreadable {
            server: self.name.clone(),
            reason: reason.to_string(),
        }
    }
}

/// hyper says "client error (Connect)" and keeps the reason in its sources.
struct Sources<'a>(&'a (dyn std::error::Error + 'static));

impl std::fmt::Display for Sources<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut last = self.0;
        while let Some(source) = last.source() {
            last = source;
        }
        // Of a server that ends, rustls says much, and a link to its manual.
        let ended = last
            .downcast_ref::<std::io::Error>()
            .is_some_and(|error| error.kind() == std::io::ErrorKind::UnexpectedEof);
        if ended {
            return f.write_str("connection closed by the server");
        }
        std::fmt::Display::fmt(last, f)
    }
}

fn tls(cluster: &Cluster, user: &User) -> Result<rustls::ClientConfig> {
    if cluster.insecure_skip_tls_verify == Some(true) {
        bail!(
            "reckon commands do not support insecure-skip-tls-verify: set certificate-authority in the kubeconfig instead"
        );
    }
    let authority = cluster
        .authority()?
        .context("the cluster in the kubeconfig has no certificate-authority")?;
    let mut roots = rustls::RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(&authority) {
        roots
            .add(
                certificate
                    .context("the certificate-authority in the kubeconfig is not valid PEM")?,
            )
            .context("invalid certificate-authority in the kubeconfig")?;
    }
    let builder = rustls::ClientConfig::builder_with_provider(Arc::new(
        rustls::crypto::aws_lc_rs::default_provider(),
    ))
    .with_safe_default_protocol_versions()
    .context("failed to configure TLS")?
    .with_root_certificates(roots);
    Ok(match user.client_certificate()? {
        Some((certificate, key)) => {
            let chain = CertificateDer::pem_slice_iter(&certificate)
                .collect::<Result<Vec<_>, _>>()
                .context("the client certificate is not valid PEM")?;
            let key =
                PrivateKeyDer::from_pem_slice(&key).context("the client key is not valid PEM")?;
            builder
                .with_client_auth_cert(chain, key)
                .context("invalid client certificate or key")?
        }
        None => builder.with_no_client_auth(),
    })
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use base64::{Engine, engine::general_purpose::STANDARD};

    use super::super::kubeconfig::{Context, NamedCluster, NamedContext, NamedUser};
    use super::*;

    /// Of three servers, `1` to `3`, and of a kubeconfig with one context more, whose cluster is not there.
    fn client() -> Client {
        let names = ["1", "2", "3"].map(str::to_string);
        let cluster = |name: &String| NamedCluster {
            name: name.clone(),
            cluster: Cluster {
                server: format!("https://server-{name}:6443"),
                certificate_authority_data: Some(STANDARD.encode("the same")),
                ..Cluster::default()
            },
        };
        let context = |name: &String| NamedContext {
            name: name.clone(),
            context: Context {
                cluster: name.clone(),
                user: "admin".to_string(),
                namespace: None,
            },
        };
        let user = NamedUser {
            name: "admin".to_string(),
            user: User::default(),
        };
        let mut contexts: Vec<NamedContext> = names.iter().map(context).collect();
        contexts.push(context(&"gone".to_string()));
        let clusters = names.iter().map(cluster).collect();
        Client::new(&Kubeconfig::new(clusters, vec![user], contexts), None).unwrap()
    }

    /// By whichever context it is chosen.
    #[test]
    fn a_server_has_its_own_name() {
        for (chosen, expected) in [
            (ALIAS, ["server-1", "server-2"]),
            ("server-1", ["server-1", "server-2"]),
            ("server-2", ["server-2", "server-1"]),
        ] {
            let servers = [(ALIAS, 1), ("server-1", 1), ("server-2", 2)];
            let cluster = |(name, place): (&str, u16)| NamedCluster {
                name: name.to_string(),
                cluster: Cluster {
                    server: format!("https://127.0.0.1:{place}"),
                    certificate_authority_data: Some(STANDARD.encode("the same")),
                    ..Cluster::default()
                },
            };
            let context = |(name, _): (&str, u16)| NamedContext {
                name: name.to_string(),
                context: Context {
                    cluster: name.to_string(),
                    user: "admin".to_string(),
                    namespace: None,
                },
            };
            let user = NamedUser {
                name: "admin".to_string(),
                user: User::default(),
            };
            let config = Kubeconfig::new(
                servers.map(cluster).into(),
                vec![user],
                servers.map(context).into(),
            );
            let client = Client::new(&config, Some(chosen)).unwrap();
            let names: Vec<&str> = client
                .servers()
                .iter()
                .map(|server| &*server.name)
                .collect();
            assert_eq!(names, expected, "{chosen}");
        }
    }

    /// What each server says: 0, that it cannot be reached; 1, that it was and did not answer; else the code that it answers with.
    fn answer(server: &Server, says: [u16; 3]) -> Result<String, Failure> {
        let index: usize = server.name.parse().unwrap();
        match says[index - 1] {
            code @ (0 | 1) => Err(server.unreachable(code == 1, "")),
            200 => Ok(server.name.clone()),
            code => Err(Failure::Refused {
                code: StatusCode::from_u16(code).unwrap(),
                reason: String::new(),
                message: server.name.clone(),
            }),
        }
    }

    #[tokio::test]
    async fn which_server_is_heard() {
        let client = client();
        for (again, says, expected) in [
            (Again::Harmless, [200, 200, 200], "1"),
            (Again::Harmless, [0, 1, 200], "3"),
            (Again::Harmless, [404, 200, 200], "404 by 1"),
            // The first has no leader, and the others have one.
            (Again::Harmless, [503, 200, 200], "2"),
            (Again::Harmless, [504, 503, 200], "3"),
            // Two are gone: whoever is left says why it does not serve.
            (Again::Harmless, [503, 0, 0], "503 by 1"),
            (Again::Harmless, [0, 503, 0], "503 by 2"),
            (Again::Harmless, [0, 0, 0], "3 is not reached"),
            (Again::Harmful, [0, 200, 200], "2"),
            (Again::Harmful, [1, 200, 200], "1 is not reached"),
            (Again::Harmful, [503, 200, 200], "503 by 1"),
        ] {
            let heard = client.first(again, |server| ready(answer(server, says)).boxed());
            let heard = match heard.await {
                Ok(name) => name,
                Err(Failure::Refused { code, message, .. }) => {
                    format!("{} by {message}", code.as_u16())
                }
                Err(Failure::Unreachable { server, .. }) => format!("{server} is not reached"),
                Err(other) => other.to_string(),
            };
            assert_eq!(heard, expected, "{says:?}");
        }
    }
}
