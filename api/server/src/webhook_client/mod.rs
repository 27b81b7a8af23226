//! Calls webhooks over HTTPS, with one connection for each call.
//!
//! A Service's pod is reached through a tunnel to its node, as the Service proxy does, because a server need not be on the pod network.

mod route;
mod verifier;

use apiserver::node_streams::NodeStreams;
use apiserver::registry::WebhookClient;
use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, header};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper_util::rt::TokioIo;
use kinds::kind::{ClientConfig, WebhookAddress};
use replica::Replica;
use route::{Route, Via};
use rustls_pki_types::ServerName;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio_rustls::TlsConnector;

/// Calls in flight to one webhook. Further ones wait, so that a slow webhook cannot take all of a node's tunnels.
const MAX_CALLS: usize = 32;
/// As much of a refusal's body as an error quotes.
const MAX_QUOTED_BYTES: usize = 512;
/// Where Linux distributions keep their trust roots.
const HOST_ROOTS: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Connection for T {}

pub(crate) struct HttpsWebhookClient {
    replica: Replica,
    nodes: Arc<dyn NodeStreams>,
    /// For each webhook that has calls in flight.
    slots: Mutex<BTreeMap<WebhookAddress, Weak<Semaphore>>>,
}

impl HttpsWebhookClient {
    pub fn new(replica: Replica, nodes: Arc<dyn NodeStreams>) -> Self {
        Self {
            replica,
            nodes,
            slots: Mutex::default(),
        }
    }

    fn slots_of(&self, address: &WebhookAddress) -> Arc<Semaphore> {
        let mut all = self.slots.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, slots| slots.strong_count() > 0);
        all.get(address).and_then(Weak::upgrade).unwrap_or_else(|| {
            let slots = Arc::new(Semaphore::new(MAX_CALLS));
            all.insert(address.clone(), Arc::downgrade(&slots));
            slots
        })
    }

    async fn connect(&self, via: Via) -> Result<Box<dyn Connection>, String> {
        match via {
            Via::Tunnel(request) => {
                let tunnel = self.nodes.tunnel(request).await;
                Ok(Box::new(tunnel.map_err(|error| error.message)?.io))
            }
            Via::Tcp(host, port) => {
                let failed = |error| format!("failed to connect to {host}:{port}: {error}");
                let stream = TcpStream::connect((host.as_str(), port))
                    .await
                    .map_err(failed)?;
                stream.set_nodelay(true).map_err(failed)?;
                Ok(Box::new(stream))
            }
        }
    }
}

#[async_trait]
impl WebhookClient for HttpsWebhookClient {
    async fn post(
        &self,
        config: &ClientConfig,
        body: Bytes,
        max_answer_bytes: usize,
    ) -> Result<Bytes, String> {
        let _slot = self.slots_of(&config.address).acquire_owned().await;
        let Route {
            host,
            authority,
            path,
            via,
        } = Route::find(&self.replica, &config.address)?;
        let posting = async {
            let connector = connector(&config.ca_bundle).await?;
            let name = ServerName::try_from(host).map_err(|error| error.to_string())?;
            let stream = connector.connect(name, self.connect(via).await?).await;
            let stream = stream.map_err(|error| format!("the TLS handshake failed: {error}"))?;
            let request = Request::post(&path)
                .header(header::HOST, &authority)
                .header(header::CONTENT_TYPE, "application/json")
                .header(header::ACCEPT, "application/json")
                .header(header::CONNECTION, "close")
                .body(Full::new(body));
            let request = request.map_err(|error| error.to_string())?;
            exchange(Box::new(stream), request, max_answer_bytes).await
        };
        let answer = posting.await;
        answer.map_err(|why| format!("Post \"https://{authority}{path}\": {why}"))
    }
}

async fn connector(ca_bundle: &[u8]) -> Result<TlsConnector, String> {
    let mut pem = ca_bundle.to_vec();
    for path in HOST_ROOTS {
        if pem.is_empty() {
            pem = tokio::fs::read(path).await.unwrap_or_default();
        }
    }
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(verifier::new(&pem, provider)?)
        .with_no_client_auth();
    Ok(TlsConnector::from(Arc::new(config)))
}

/// Redirects are not followed.
async fn exchange(
    stream: Box<dyn Connection>,
    request: Request<Full<Bytes>>,
    max_answer_bytes: usize,
) -> Result<Bytes, String> {
    let handshake = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await;
    let (mut sender, connection) = handshake.map_err(|error| error.to_string())?;
    // Ends with the response's body, or when the caller gives up.
    tokio::spawn(connection);
    let response = sender
        .send_request(request)
        .await
        .map_err(|error| error.to_string())?;
    let status = response.status();
    let body = Limited::new(response.into_body(), max_answer_bytes)
        .collect()
        .await;
    let body = body.map_err(|error| match error.is::<LengthLimitError>() {
        true => format!("the answer is larger than {max_answer_bytes} bytes"),
        false => format!("failed to read the answer: {error}"),
    })?;
    let body = body.to_bytes();
    if status.is_success() {
        return Ok(body);
    }
    let quoted = String::from_utf8_lossy(&body[..body.len().min(MAX_QUOTED_BYTES)]);
    Err(format!("the webhook answered {status}: {}", quoted.trim()))
}
