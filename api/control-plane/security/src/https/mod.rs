//! Routes and TLS for outbound calls, shared by webhooks, aggregated APIs and the services that flags name.

mod failover;
mod route;
mod unverified;
mod verifier;

pub use failover::connect_any;
pub use outbound::Connection;
pub use route::{Route, Via};

use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use std::sync::{Arc, OnceLock};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// As much of a refusal's body as an error quotes.
const MAX_QUOTED_BYTES: usize = 512;

/// A client certificate and its key.
#[derive(Clone, PartialEq)]
pub struct ClientIdentity {
    pub cert_pem: Vec<u8>,
    pub key_pem: Vec<u8>,
}

/// An empty `ca_pem` stands for the system's trust roots.
pub fn connector(ca_pem: &[u8], identity: Option<&ClientIdentity>) -> Result<TlsConnector, String> {
    static SYSTEM_ROOTS: OnceLock<Vec<CertificateDer<'static>>> = OnceLock::new();
    let roots = if ca_pem.is_empty() {
        SYSTEM_ROOTS
            .get_or_init(|| rustls_native_certs::load_native_certs().certs)
            .clone()
    } else {
        certificates(ca_pem)
    };
    connector_with(
        verifier::new(roots, Arc::new(default_provider()))?,
        identity,
    )
}

/// Accepts any certificate, for an APIService with `insecureSkipTLSVerify`.
pub fn unverified_connector(identity: Option<&ClientIdentity>) -> Result<TlsConnector, String> {
    let algorithms = default_provider().signature_verification_algorithms;
    connector_with(Arc::new(unverified::AnyServer(algorithms)), identity)
}

fn connector_with(
    verifier: Arc<dyn ServerCertVerifier>,
    identity: Option<&ClientIdentity>,
) -> Result<TlsConnector, String> {
    let config = rustls::ClientConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let config = match identity {
        None => config.with_no_client_auth(),
        Some(identity) => {
            let key = PrivateKeyDer::from_pem_slice(&identity.key_pem)
                .map_err(|_| "the client key is not a PEM private key")?;
            config
                .with_client_auth_cert(certificates(&identity.cert_pem), key)
                .map_err(|error| format!("failed to load the client certificate: {error}"))?
        }
    };
    Ok(TlsConnector::from(Arc::new(config)))
}

pub fn certificates(pem: &[u8]) -> Vec<CertificateDer<'static>> {
    Vec::from_iter(CertificateDer::pem_slice_iter(pem).map_while(Result::ok))
}

/// Connects without a proxy.
async fn dial(host: &str, port: u16) -> Result<Box<dyn Connection>, String> {
    let failed = |error| format!("failed to connect to {host}:{port}: {error}");
    let stream = TcpStream::connect((host, port)).await.map_err(failed)?;
    stream.set_nodelay(true).map_err(failed)?;
    Ok(Box::new(stream))
}

/// Starts TLS with a peer whose certificate must name `host`.
pub async fn secure(
    connector: &TlsConnector,
    host: &str,
    stream: Box<dyn Connection>,
) -> Result<Box<dyn Connection>, String> {
    let name = ServerName::try_from(host.to_owned()).map_err(|error| error.to_string())?;
    let stream = connector.connect(name, stream).await;
    let stream = stream.map_err(|error| format!("the TLS handshake failed: {error}"))?;
    Ok(Box::new(stream))
}

/// The start of a refusal's body, for an error message.
pub fn quote(body: &[u8]) -> String {
    let start = &body[..body.len().min(MAX_QUOTED_BYTES)];
    String::from_utf8_lossy(start).trim().to_owned()
}
