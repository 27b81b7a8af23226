//! Fetches the cluster's certificate authority from a server that is not trusted yet, and checks it against the digest in a token.

use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use http::{HeaderMap, Request};
use http_body_util::{BodyExt, Full, Limited};
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::client::legacy;
use hyper_util::rt::TokioExecutor;
use protocol::Authority;
use security::authority;
use tokio::time::timeout;

use super::JoinError;
use super::token::{Kind, Token};

const FETCH_LIMIT: Duration = Duration::from_secs(10);
const AUTHORITY_BYTES_MAX: usize = 1 << 20;

/// The authority's certificate, if it is the one that the token names.
pub(super) async fn fetch_authority(server: &str, token: &Token) -> Result<String, JoinError> {
    let fetched = match timeout(FETCH_LIMIT, fetch(server)).await {
        Ok(Ok((fetched, _))) => fetched,
        Ok(Err(error)) => return Err(JoinError::Retryable(error)),
        Err(_) => {
            return Err(JoinError::Retryable(anyhow::anyhow!(
                "timed out waiting for {server}"
            )));
        }
    };
    let (digest, trusted) = match token.kind {
        Kind::Invitation => (authority::digest(&fetched), fetched),
        Kind::Server | Kind::Agent => authority::pinned(&fetched).unwrap_or_default(),
    };
    if digest != token.pin() {
        return Err(JoinError::Fatal(anyhow::anyhow!(
            "{server} does not belong to the cluster that issued this token: its CA certificate does not match the token"
        )));
    }
    Ok(trusted)
}

/// The connection is unverified: the request contains no secret, and the caller checks the response against the token's digest.
pub async fn fetch(server: &str) -> Result<(String, HeaderMap)> {
    let tls = agent::unverified_tls::client_config().context("failed to configure TLS")?;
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
    let (head, body) = answer.into_parts();
    let body = Limited::new(body, AUTHORITY_BYTES_MAX)
        .collect()
        .await
        .map_err(|error| anyhow::anyhow!("failed to read the response from {server}: {error}"))?
        .to_bytes();
    let answer: Authority = serde_json::from_slice(&body)
        .with_context(|| format!("the response from {server} contains no CA certificate"))?;
    Ok((answer.certificate, head.headers))
}
