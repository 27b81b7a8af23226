//! Fetches the cluster's certificate authority from a server that is not trusted yet, and checks it against the digest in a token.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt, Full, Limited};
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::client::legacy;
use hyper_util::rt::TokioExecutor;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::{DigitallySignedStruct, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use serde_json::Value;
use server::authority;
use tokio::time::timeout;

use super::Refusal;
use super::token::{Kind, Token};

const FETCH_LIMIT: Duration = Duration::from_secs(10);
const AUTHORITY_BYTES_MAX: usize = 1 << 20;

/// The authority's certificate, if it is the one that the token names.
pub(super) async fn fetch_authority(server: &str, token: &Token) -> Result<String, Refusal> {
    let fetched = match timeout(FETCH_LIMIT, fetch(server)).await {
        Ok(Ok(fetched)) => fetched,
        Ok(Err(error)) => return Err(Refusal::ForNow(error)),
        Err(_) => {
            return Err(Refusal::ForNow(anyhow::anyhow!(
                "timed out waiting for {server}"
            )));
        }
    };
    let (digest, trusted) = match token.kind {
        Kind::Invitation => (authority::digest(&fetched), fetched),
        Kind::Server | Kind::Agent => authority::pinned(&fetched).unwrap_or_default(),
    };
    if digest != token.pin() {
        return Err(Refusal::ForGood(anyhow::anyhow!(
            "{server} does not belong to the cluster that issued this token: its CA certificate does not match the token"
        )));
    }
    Ok(trusted)
}

/// Whoever answers: nothing secret is said, and the answer is checked by its digest.
async fn fetch(server: &str) -> Result<String> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let tls = rustls::ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .context("failed to configure TLS")?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Anybody(provider)))
        .with_no_client_auth();
    let connector = HttpsConnectorBuilder::new()
        .with_tls_config(tls)
        .https_only()
        .enable_all_versions()
        .build();
    let http: legacy::Client<_, Full<Bytes>> =
        legacy::Client::builder(TokioExecutor::new()).build(connector);
    let request = Request::get(format!("{server}/reckon/v1/ca"))
        .body(Full::default())
        .with_context(|| format!("invalid server URL '{server}'"))?;
    let answer = http
        .request(request)
        .await
        .with_context(|| format!("{server} is unreachable"))?;
    let body = Limited::new(answer.into_body(), AUTHORITY_BYTES_MAX)
        .collect()
        .await
        .map_err(|error| anyhow::anyhow!("failed to read the response from {server}: {error}"))?
        .to_bytes();
    let answer: Value =
        serde_json::from_slice(&body).with_context(|| format!("invalid response from {server}"))?;
    let certificate = answer["certificate"].as_str();
    Ok(certificate
        .with_context(|| format!("the response from {server} contains no CA certificate"))?
        .to_string())
}

/// Takes any certificate: for what is checked otherwise.
#[derive(Debug)]
struct Anybody(Arc<rustls::crypto::CryptoProvider>);

impl ServerCertVerifier for Anybody {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        rustls::crypto::verify_tls12_signature(message, certificate, signed, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, certificate, signed, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
