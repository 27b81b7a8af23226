//! Lets clients of `--requestheader-client-ca-file` finish the handshake, and tells their certificates from the cluster's afterwards.
//!
//! A chain must verify against exactly one of the two CAs, so a proxy never counts as a user, an agent or a server, nor they as a proxy.

use crate::https::certificates;
use crate::reload::Reloaded;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};
use rustls_pki_types::{CertificateDer, UnixTime};
use std::path::Path;
use std::sync::Arc;
use tokio::task::AbortHandle;
use x509_parser::prelude::{FromDer, X509Certificate};

type Verifier = Arc<dyn ClientCertVerifier>;

/// Follows the file.
#[derive(Clone)]
pub struct FrontProxyCa(Reloaded<Verifier>);

impl FrontProxyCa {
    pub fn start(
        path: &Path,
        cluster_ca_pem: &[u8],
        background: &mut Vec<AbortHandle>,
    ) -> Result<Self, String> {
        let cluster_keys = Vec::from_iter(certificates(cluster_ca_pem).iter().map(public_key));
        let parse = move |pem: &[u8]| {
            let mut roots = RootCertStore::empty();
            for certificate in certificates(pem) {
                if cluster_keys.contains(&public_key(&certificate)) {
                    return Err("the front proxy's CA must not be the cluster's CA".to_owned());
                }
                roots.add(certificate).map_err(|error| error.to_string())?;
            }
            let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
            let verifier = verifier.build();
            verifier.map_err(|_| "the file has no PEM certificate".to_owned())
        };
        Reloaded::start(path, background, parse).map(Self)
    }
}

fn public_key(certificate: &CertificateDer<'_>) -> Option<Vec<u8>> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    Some(parsed.public_key().raw.to_vec())
}

pub(super) struct EitherCa {
    pub cluster: Verifier,
    pub front_proxy: FrontProxyCa,
}

impl std::fmt::Debug for EitherCa {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("EitherCa")
    }
}

impl EitherCa {
    pub fn is_front_proxy(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<bool, Error> {
        let verify =
            |verifier: &Verifier| verifier.verify_client_cert(certificate, intermediates, now);
        match (verify(&self.cluster), verify(&self.front_proxy.0.current())) {
            (Ok(_), Ok(_)) => Err(Error::General(
                "the certificate is valid under both the cluster's CA and the front proxy's".into(),
            )),
            (Ok(_), Err(_)) => Ok(false),
            (Err(_), Ok(_)) => Ok(true),
            (Err(error), Err(_)) => Err(error),
        }
    }
}

impl ClientCertVerifier for EitherCa {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    /// No hints let a client send any certificate, and stay right when the file changes.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.is_front_proxy(certificate, intermediates, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.cluster
            .verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.cluster
            .verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.cluster.supported_verify_schemes()
    }
}
