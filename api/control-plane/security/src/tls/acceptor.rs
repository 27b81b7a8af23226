//! The server's side of a handshake, and the caller that a finished one has proved.

use super::client_certificate;
use super::front_proxy::EitherCa;
use apiserver::request::{Caller, Credential};
use aws_lc_rs::digest::{SHA256, digest};
use rustls_pki_types::{CertificateDer, UnixTime};
use std::net::SocketAddr;
use std::sync::Arc;
use tokio_rustls::TlsAcceptor;
use x509_parser::prelude::{FromDer, X509Certificate};

/// The attribute of a subject that Kubernetes reads a user's uid from.
const UID_OID: &str = "1.3.6.1.4.1.57683.2";

#[derive(Clone)]
pub struct Acceptor {
    pub tls: TlsAcceptor,
    /// Set if there is a front proxy.
    pub(super) either: Option<Arc<EitherCa>>,
}

impl Acceptor {
    /// `chain` is the client's, from a handshake of this acceptor. After an error the connection must be closed.
    pub fn caller(
        &self,
        address: SocketAddr,
        chain: &[CertificateDer<'_>],
    ) -> Result<Caller, rustls::Error> {
        let mut caller = Caller::new(address, None);
        let Some((der, intermediates)) = chain.split_first() else {
            return Ok(caller);
        };
        let certificate = client_certificate(der);
        if let Some(either) = &self.either
            && either.is_front_proxy(der, intermediates, UnixTime::now())?
        {
            let name = certificate.map(|certificate| certificate.common_name);
            caller.front_proxy = Some(name.unwrap_or_default().into());
        } else {
            caller.certificate = certificate.map(Arc::new);
            caller.credential = Some(Arc::new(credential(der)));
        }
        Ok(caller)
    }
}

pub fn credential(der: &[u8]) -> Credential {
    Credential {
        id: format!("X509SHA256={}", hex::encode(digest(&SHA256, der))),
        uid: uid(der),
        ends_s: X509Certificate::from_der(der)
            .ok()
            .map(|(_, it)| it.validity().not_after.timestamp()),
    }
}

fn uid(der: &[u8]) -> Result<String, String> {
    let (_, certificate) = X509Certificate::from_der(der).map_err(|error| error.to_string())?;
    let attributes = certificate.subject().iter_attributes();
    let mut uids = attributes.filter(|one| one.attr_type().to_id_string() == UID_OID);
    match (uids.next().map(|uid| uid.as_str()), uids.next()) {
        (None, _) => Ok(String::new()),
        (Some(Ok(uid)), None) if !uid.is_empty() => Ok(uid.to_owned()),
        _ => Err("the client certificate has an empty uid, or several".to_owned()),
    }
}
