//! The flags of the kubelet's port, and its certificate: from files, or from a signing request. Until one is signed, it is self-signed.

use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent::node::monitoring::listener::{Port, SharedCertificates};
use anyhow::{Context, Result};
use backon::{BackoffBuilder, ExponentialBuilder};
use chrono::Utc;
use security::authority::renewal::{self, Due};
use security::authority::{check, ends_s};
use security::tls::Identity;
use tokio::time::sleep;

use super::credentials::Node;
use super::rotation;

pub const FILE: &str = "serving.pem";
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_secs(5))
    .with_max_delay(Duration::from_mins(15))
    .without_max_times();

#[derive(clap::Args)]
#[group(skip)]
pub struct Flags {
    /// The HTTPS port of the kubelet's read-only endpoints, or 0 for none [default: 10250; none on a node that release 0.2 or earlier
    /// first started]
    #[arg(long, conflicts_with = "simulated")]
    port: Option<u16>,
    /// The certificate of that port (PEM) [default: one from a CertificateSigningRequest]
    #[arg(long, value_name = "FILE", requires = "tls_private_key_file")]
    tls_cert_file: Option<PathBuf>,
    /// The private key for --tls-cert-file (PEM)
    #[arg(long, value_name = "FILE", requires = "tls_cert_file")]
    tls_private_key_file: Option<PathBuf>,
}

impl Flags {
    /// Starts the tasks that keep the node's certificates current, if it has a port.
    pub fn start(
        &self,
        node: &Node,
        address: IpAddr,
        data_dir: &Path,
        listens_by_default: bool,
    ) -> Result<Port> {
        let given = self
            .tls_cert_file
            .clone()
            .zip(self.tls_private_key_file.clone());
        let port = match self.port {
            Some(number @ 1..) => Port::Exactly(number),
            None if listens_by_default || given.is_some() => Port::Usual,
            _ => return Ok(Port::None),
        };
        // The certificate and its key share a file, so that they are replaced together.
        let own = data_dir.join(FILE);
        let (cert, key) = given.clone().unwrap_or((own.clone(), own.clone()));
        let files = security::tls::IdentityFiles {
            ca: node.files.ca.clone(),
            cert,
            key,
        };
        if given.is_none() {
            if !Identity::read(&files).is_ok_and(|it| it.http1_config().is_ok()) {
                let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
                let certificate =
                    rcgen::CertificateParams::new([address.to_string()])?.self_signed(&key)?;
                store(&own, &certificate.pem(), &key.serialize_pem())?;
            }
            tasks::spawn(
                "serving-renewal",
                renew(node.clone(), address, own, data_dir.to_owned()),
            );
        }
        let (mut last, shared) = (Identity::read(&files)?, node.certificates.clone());
        publish(&last, &shared)
            .with_context(|| format!("failed to use {}", files.cert.display()))?;
        tasks::spawn("serving-reload", async move {
            loop {
                sleep(CHECK_INTERVAL).await;
                if let Some(current) = Identity::read(&files)
                    .ok()
                    .filter(|current| *current != last)
                {
                    if let Err(error) = publish(&current, &shared) {
                        tracing::error!(%error, "failed to reload the serving certificate; keeping the previous one");
                    }
                    last = current;
                }
            }
        });
        Ok(port)
    }
}

fn publish(identity: &Identity, shared: &SharedCertificates) -> Result<()> {
    let tls = identity.http1_config()?;
    let mut shared = shared.lock();
    (shared.tls, shared.serving.ends_s) = (Some(tls.into()), ends_s(&identity.cert_pem).ok());
    Ok(())
}

fn store(file: &Path, certificate: &str, key: &str) -> Result<()> {
    crate::files::replace(
        file,
        format!("{}\n{key}", certificate.trim_end()).as_bytes(),
        0o600,
        |_| Ok(()),
    )
}

/// Never returns.
async fn renew(node: Node, address: IpAddr, file: PathBuf, data_dir: PathBuf) {
    let mut backoff = RETRY_BACKOFF.build();
    loop {
        sleep(CHECK_INTERVAL).await;
        let (held, ca) = (
            fs::read(&file).unwrap_or_default(),
            fs::read(&node.files.ca).unwrap_or_default(),
        );
        let lasts = matches!(
            renewal::due(&held, &ca, Utc::now().timestamp()),
            None | Some(Due::Expiring {
                with_authority: true,
                ..
            })
        );
        if address.is_loopback() || (lasts && check::has_name(&held, &address.to_string())) {
            backoff = RETRY_BACKOFF.build();
            continue;
        }
        let renewed = async {
            let client = rotation::client(&rotation::read(&node.files)?, &data_dir, &node.servers)?;
            let (certificate, key) = rotation::request(&client, &node.name, Some(address)).await?;
            store(&file, &certificate, &key)
        };
        match renewed.await {
            Ok(()) => tracing::info!("received a serving certificate"),
            Err(error) => {
                node.certificates.lock().serving.failed_renewals += 1;
                tracing::warn!(
                    error = format!("{error:#}"),
                    "failed to get a serving certificate; retrying"
                );
            }
        }
        // Also after a success, because a server of an earlier release signs with another issuer.
        sleep(backoff.next().expect("the back-off is endless")).await;
    }
}
