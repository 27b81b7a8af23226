//! Keeps a running agent's credentials current: reloads their files, and renews the certificate of an agent that joined with a token.
//!
//! A renewal is a CertificateSigningRequest for a new key, as a kubelet makes it.

use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use agent::node::monitoring::listener::SharedCertificates;
use agent::{Credentials, TonicDialer};
use anyhow::{Context, Result, bail};
use base64::{Engine, engine::general_purpose::STANDARD};
use chrono::Utc;
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};
use rustls::sign::CertifiedKey;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use security::authority::renewal::{self, Due};
use security::authority::{NODE_USER_PREFIX, NODES_GROUP, ends_s};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use types::conditions;
use types::json::text;

use super::cluster_name;
use crate::cli::certificate::retry_after;
use crate::cli::join::{Files, node};
use crate::files;
use client::kubeconfig::{self, NamedUser};
use client::rest::Client;

const REQUESTS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long an administrator has to approve a request that is not approved automatically.
const APPROVAL_TIMEOUT: Duration = Duration::from_mins(15);
/// Until the servers delete the request.
const SERVING_APPROVAL_TIMEOUT: Duration = Duration::from_hours(24);
/// Short, because an address may pass to another machine. It is renewed before the usual alert, which fires a week before the end.
const SERVING_LIFETIME_S: u64 = 90 * 86_400;
const POLL_MIN: Duration = Duration::from_millis(250);
const POLL_MAX: Duration = Duration::from_secs(10);

pub fn read(files: &Files) -> Result<Credentials> {
    let read = |path: &Path| {
        text_file::read(path).with_context(|| format!("failed to read {}", path.display()))
    };
    Ok(Credentials {
        ca_pem: read(&files.ca)?,
        certificate_pem: read(&files.cert)?,
        key_pem: read(&files.key)?,
    })
}

/// Never returns. `data_dir` is None for simulated nodes.
pub async fn reload(
    files: Files,
    data_dir: Option<PathBuf>,
    dialer: Arc<TonicDialer>,
    mut last: Credentials,
    state: SharedCertificates,
) {
    state.lock().client.ends_s = ends_s(&last.certificate_pem).ok();
    loop {
        sleep(CHECK_INTERVAL).await;
        let Some(current) = read(&files).ok().filter(|current| *current != last) else {
            continue;
        };
        let usable = validate(&current).and_then(|()| match &data_dir {
            Some(data_dir) => cluster_name::follow(data_dir, &last.ca_pem, &current.ca_pem),
            None => Ok(()),
        });
        match usable {
            Ok(()) => {
                dialer.set_credentials(&current);
                state.lock().client.ends_s = ends_s(&current.certificate_pem).ok();
                tracing::info!("reloaded the agent's certificates");
            }
            Err(error) => tracing::error!(
                error = format!("{error:#}"),
                "failed to reload the agent's certificates; keeping the previous ones"
            ),
        }
        last = current;
    }
}

fn validate(credentials: &Credentials) -> Result<()> {
    if renewal::authority_keys(&credentials.ca_pem).is_empty() {
        bail!("the CA file holds no certificate");
    }
    let chain = CertificateDer::pem_slice_iter(&credentials.certificate_pem);
    let chain = chain.collect::<Result<_, _>>()?;
    let key = PrivateKeyDer::from_pem_slice(&credentials.key_pem)?;
    CertifiedKey::from_der(chain, key, &rustls::crypto::aws_lc_rs::default_provider())
        .context("the certificate and the key do not belong together")?;
    Ok(())
}

/// Never returns.
pub async fn renew(
    data_dir: PathBuf,
    name: String,
    configured: Vec<String>,
    state: SharedCertificates,
) {
    let files = node::files(&data_dir);
    let mut retry_at = Instant::now();
    loop {
        sleep(CHECK_INTERVAL).await;
        let Some(current) = read(&files).ok().filter(|_| Instant::now() >= retry_at) else {
            continue;
        };
        let now_s = Utc::now().timestamp();
        let due = renewal::due(&current.certificate_pem, &current.ca_pem, now_s);
        match due {
            None => continue,
            Some(Due::Expiring { with_authority, .. }) if with_authority => continue,
            Some(_) => {}
        }
        let renewed = async {
            let (certificate, key) =
                request(&client(&current, &data_dir, &configured)?, &name, None).await?;
            store(&files, &certificate, &key)
        };
        let delay = match renewed.await {
            Ok(()) => {
                tracing::info!("renewed the agent's certificate");
                retry_after(Some(Due::OtherAuthority))
            }
            Err(error) => {
                let error = format!("{error:#}");
                tracing::warn!(error, "failed to renew the agent's certificate; retrying");
                state.lock().client.failed_renewals += 1;
                retry_after(due)
            }
        };
        retry_at = Instant::now() + delay;
    }
}

pub fn client(credentials: &Credentials, data_dir: &Path, configured: &[String]) -> Result<Client> {
    let learned = node::known(data_dir)?.map(|joined| joined.servers);
    let servers = [&learned.unwrap_or_default(), configured].concat();
    let user = NamedUser {
        name: "agent".to_owned(),
        user: kubeconfig::certificate_user(&credentials.certificate_pem, &credentials.key_pem),
    };
    let servers = Vec::from_iter(servers.iter().map(|url| (url.clone(), url.clone())));
    let authority = String::from_utf8_lossy(&credentials.ca_pem);
    Client::new(&kubeconfig::for_user(user, &authority, &servers), None)
}

/// A certificate and its new key, as PEM. With an `address` it is for serving there.
pub async fn request(
    client: &Client,
    node: &str,
    address: Option<IpAddr>,
) -> Result<(String, String)> {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
        .context("failed to generate a private key")?;
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    let subject = &mut params.distinguished_name;
    subject.push(DnType::OrganizationName, NODES_GROUP);
    subject.push(DnType::CommonName, format!("{NODE_USER_PREFIX}{node}"));
    params
        .subject_alt_names
        .extend(address.map(rcgen::SanType::IpAddress));
    let mut body = json!({
        "apiVersion": "certificates.k8s.io/v1", "kind": "CertificateSigningRequest",
        "metadata": {"generateName": "csr-"},
        "spec": {
            "request": STANDARD.encode(params.serialize_request(&key)?.pem()?),
            "signerName": "kubernetes.io/kube-apiserver-client-kubelet",
            "usages": ["digital signature", "client auth"],
        },
    });
    let mut patience = APPROVAL_TIMEOUT;
    if address.is_some() {
        let spec = &mut body["spec"];
        spec["signerName"] = json!("kubernetes.io/kubelet-serving");
        (spec["usages"][1], spec["expirationSeconds"]) =
            (json!("server auth"), json!(SERVING_LIFETIME_S));
        patience = SERVING_APPROVAL_TIMEOUT;
    }
    let created: Value = client.post(REQUESTS, &body).await?;
    let name = text(&created["metadata"]["name"]);
    let (path, started) = (format!("{REQUESTS}/{name}"), Instant::now());
    let mut has_warned = false;
    while started.elapsed() < patience {
        sleep(started.elapsed().clamp(POLL_MIN, POLL_MAX)).await;
        let status: Value = client.get(&path).await?["status"].take();
        if let Some(condition) = conditions::find(&status, security::signer::APPROVAL_REQUIRED)
            && !std::mem::replace(&mut has_warned, true)
        {
            tracing::warn!(
                cause = text(&condition["message"]),
                "the serving certificate waits for 'kubectl certificate approve {name}'"
            );
        }
        for refusal in ["Denied", "Failed"] {
            if let Some(condition) = conditions::find(&status, refusal) {
                let message = text(&condition["message"]);
                bail!("the signing request {name} has the condition {refusal}: {message}");
            }
        }
        if let Some(certificate) = status["certificate"].as_str() {
            let certificate = String::from_utf8(STANDARD.decode(certificate)?)?;
            return Ok((certificate, key.serialize_pem()));
        }
    }
    bail!("the signing request {name} was not signed in time: see 'kubectl describe csr {name}'")
}

/// Holds a new certificate and its key until both files are replaced, so that a crash cannot separate them.
fn pending_file(files: &Files) -> PathBuf {
    files.key.with_extension("pending")
}

fn store(files: &Files, certificate: &str, key: &str) -> Result<()> {
    validate(&Credentials {
        certificate_pem: certificate.into(),
        key_pem: key.into(),
        ..read(files)?
    })?;
    let pair = serde_json::to_vec(&(certificate, key))?;
    files::replace(&pending_file(files), &pair, 0o600, |_| Ok(()))?;
    finish_renewal(files)
}

/// Does nothing unless a renewal is unfinished.
pub fn finish_renewal(files: &Files) -> Result<()> {
    let path = pending_file(files);
    if !path.exists() {
        return Ok(());
    }
    let failed = || format!("failed to finish the renewal in {}", path.display());
    let pair = fs::read(&path).with_context(failed)?;
    let (certificate, key): (String, String) =
        serde_json::from_slice(&pair).with_context(failed)?;
    files::replace(&files.key, key.as_bytes(), 0o600, |_| Ok(()))?;
    files::replace(&files.cert, certificate.as_bytes(), 0o644, |_| Ok(()))?;
    fs::remove_file(&path).with_context(failed)
}
