//! The TLS configuration for a kubeconfig's cluster and user.

use std::sync::Arc;

use anyhow::{Context, Result, bail};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

use crate::kubeconfig::{Cluster, User};

pub(super) fn config(cluster: &Cluster, user: &User) -> Result<rustls::ClientConfig> {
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
