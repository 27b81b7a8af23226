//! A client for a Reckon cluster's Kubernetes API, with HTTPS, HTTP/2 and JSON like kubectl. Its connections are spread round-robin over
//! the servers.

use crate::cluster::Cluster;
use crate::report;
use anyhow::{Context, Result, bail};
use bytes::Bytes;
use http::{Method, Request, StatusCode, header};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

/// The namespace of all benchmark objects.
pub const NAMESPACE: &str = "bench";
pub const CONFIG_MAPS: &str = "/api/v1/namespaces/bench/configmaps";
const PACKING_POLL: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub struct Api {
    connections: Arc<Vec<Link>>,
}

struct Link {
    url: String,
    /// One HTTP/2 connection, opened by the first request and reopened if it breaks.
    http: legacy::Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
}

impl Api {
    pub fn new(cluster: &Cluster, connections: usize) -> Result<Self> {
        let pki = &cluster.pki;
        let mut roots = rustls::RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(pki.authority.as_bytes())?)?;
        let provider = rustls::crypto::aws_lc_rs::default_provider();
        let tls = rustls::ClientConfig::builder_with_provider(provider.into())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_client_auth_cert(
                vec![CertificateDer::from_pem_slice(pki.certificate.as_bytes())?],
                PrivateKeyDer::from_pem_slice(pki.key.as_bytes())?,
            )?;
        let addresses = cluster.addresses();
        let connections = (0..connections).map(|number| {
            let mut tcp = HttpConnector::new();
            tcp.enforce_http(false);
            tcp.set_nodelay(true);
            let https = HttpsConnectorBuilder::new()
                .with_tls_config(tls.clone())
                .https_only()
                .enable_http2()
                .wrap_connector(tcp);
            Link {
                url: format!("https://{}", addresses[number % addresses.len()]),
                http: legacy::Client::builder(TokioExecutor::new())
                    .http2_only(true)
                    .http2_adaptive_window(true)
                    .build(https),
            }
        });
        Ok(Self {
            connections: Arc::new(connections.collect()),
        })
    }

    /// Sends a request and returns the streaming response. `number` selects the connection, modulo their count.
    pub async fn open(
        &self,
        number: usize,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<(StatusCode, Incoming)> {
        let link = &self.connections[number % self.connections.len()];
        let request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", link.url))
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::USER_AGENT, "reckon-benchmarks")
            .body(Full::new(body))?;
        let response = link.http.request(request).await;
        let response = response.with_context(|| format!("failed to request {}{path}", link.url))?;
        Ok((response.status(), response.into_body()))
    }

    /// Sends a request and returns the whole body. Fails unless the status is 2xx.
    pub async fn call(
        &self,
        number: usize,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<Bytes> {
        let (status, response) = self.open(number, method.clone(), path, body).await?;
        let response = response
            .collect()
            .await
            .context("failed to read the response body")?;
        let response = response.to_bytes();
        if !status.is_success() {
            bail!(
                "{method} {path}: {status}: {}",
                String::from_utf8_lossy(&response)
            );
        }
        Ok(response)
    }

    pub async fn get(&self, number: usize, path: &str) -> Result<Bytes> {
        self.call(number, Method::GET, path, Bytes::new()).await
    }

    /// Also raises the namespaces' budget of history out of reach. It stays on, so that its cost is measured.
    pub async fn create_namespace(&self) -> Result<()> {
        let budget = json!({"namespaceBytesPerHour": 1_u64 << 50}).to_string();
        // A cluster below level 7 refuses this, and has no budget.
        let _ = self
            .open(0, Method::POST, "/reckon/v1/retention", budget.into())
            .await?;
        let body =
            json!({"kind": "Namespace", "apiVersion": "v1", "metadata": {"name": NAMESPACE}});
        let body = body.to_string().into();
        self.call(0, Method::POST, "/api/v1/namespaces", body)
            .await
            .map(drop)
    }

    /// Waits until no server has history left to pack, so that reads meet it as old history is stored.
    pub async fn wait_until_packed(&self) -> Result<()> {
        for number in 0..self.connections.len() {
            loop {
                let page = self.get(number, "/metrics").await?;
                let page = String::from_utf8_lossy(&page);
                let left = page
                    .lines()
                    .find_map(|line| line.strip_prefix("reckon_history_unpacked_revisions "));
                match left {
                    None | Some("0") => break,
                    Some(left) => report::progress(&format!("{left} revisions left to pack")),
                }
                tokio::time::sleep(PACKING_POLL).await;
            }
        }
        Ok(())
    }

    /// The newest revision that the first server has.
    pub async fn revision(&self) -> Result<u64> {
        let status: Value = serde_json::from_slice(&self.get(0, "/reckon/v1/status").await?)?;
        status["revision"]
            .as_u64()
            .context("/reckon/v1/status has no revision")
    }
}

/// A ConfigMap with `text` as its only value.
pub fn map(name: &str, text: &str) -> Bytes {
    format!(
        r#"{{"kind":"ConfigMap","apiVersion":"v1","metadata":{{"name":"{name}"}},"data":{{"v":"{text}"}}}}"#
    )
    .into()
}

/// The `resourceVersion` of the object in a response body.
pub fn revision_of(object: &[u8]) -> Result<u64> {
    let value: Value = serde_json::from_slice(object)?;
    value["metadata"]["resourceVersion"]
        .as_str()
        .and_then(|text| text.parse().ok())
        .context("the response has no resourceVersion")
}
