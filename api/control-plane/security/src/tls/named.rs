//! Further certificates of a server, each shown to the clients that ask for one of its DNS names.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio::task::AbortHandle;

use super::Acceptor;
use crate::reload::Reloaded;

#[derive(Clone)]
pub struct NamedCertificates(Vec<Reloaded<CertifiedKey>>);

impl NamedCertificates {
    /// A certificate and its key are read again when the certificate's file changes.
    pub fn start(
        files: &[(PathBuf, PathBuf)],
        background: &mut Vec<AbortHandle>,
    ) -> Result<Self, String> {
        let load = |(certificate, key): (PathBuf, PathBuf)| {
            Reloaded::start(&certificate, background, move |pem| {
                let chain = CertificateDer::pem_slice_iter(pem)
                    .collect::<Result<_, _>>()
                    .map_err(|error| error.to_string())?;
                let key = PrivateKeyDer::from_pem_file(&key).map_err(|error| {
                    format!("failed to read its key {}: {error}", key.display())
                })?;
                CertifiedKey::from_der(chain, key, &rustls::crypto::aws_lc_rs::default_provider())
                    .map_err(|error| format!("it is not a certificate of its key: {error}"))
            })
        };
        files
            .iter()
            .cloned()
            .map(load)
            .collect::<Result<_, _>>()
            .map(Self)
    }

    pub fn add_to(&self, acceptor: Acceptor) -> Acceptor {
        let mut config = (**acceptor.tls.config()).clone();
        config.cert_resolver = Arc::new(Resolver(self.clone(), config.cert_resolver));
        Acceptor {
            tls: Arc::new(config).into(),
            ..acceptor
        }
    }

    fn find(&self, name: &str) -> Option<Arc<CertifiedKey>> {
        let name = ServerName::try_from(name).ok()?;
        self.0.iter().map(Reloaded::current).find(|it| {
            it.end_entity_cert()
                .and_then(ParsedCertificate::try_from)
                .is_ok_and(|it| rustls::client::verify_server_name(&it, &name).is_ok())
        })
    }
}

struct Resolver(NamedCertificates, Arc<dyn ResolvesServerCert>);

impl std::fmt::Debug for Resolver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.1.fmt(f)
    }
}

impl ResolvesServerCert for Resolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        hello
            .server_name()
            .and_then(|name| self.0.find(name))
            .or_else(|| self.1.resolve(hello))
    }
}
