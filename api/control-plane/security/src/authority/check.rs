//! Explains why a certificate does not fit its use, in words that say what to change.

use super::{NODE_USER_PREFIX, NODES_GROUP, SERVERS_GROUP, SIMULATED_NODES_GROUP};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, RootCertStore};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use std::sync::Arc;
use x509_parser::prelude::{FromDer, X509Certificate, X509Version};

#[cfg(test)]
mod tests;

/// The names by which pods reach the servers.
const IN_CLUSTER_NAMES: [&str; 2] = ["10.96.0.1", "kubernetes.default.svc"];

/// What a certificate is used for.
#[derive(Clone, Copy, Debug)]
pub enum Usage<'a> {
    /// `host`: the advertised host, without a port.
    Server {
        name: &'a str,
        host: &'a str,
    },
    Node {
        name: &'a str,
    },
    SimulatedNodes,
}

/// Every way in which a certificate chain (PEM) does not fit its usage, the authority (PEM) or the clock.
pub fn mismatches(chain_pem: &[u8], ca_pem: &[u8], usage: Usage, now: UnixTime) -> Vec<String> {
    let chain: Vec<_> = CertificateDer::pem_slice_iter(chain_pem)
        .flatten()
        .collect();
    let Some((der, intermediates)) = chain.split_first() else {
        return vec!["the file holds no PEM certificate".to_owned()];
    };
    let Ok((_, certificate)) = X509Certificate::from_der(der) else {
        return vec!["it is not a valid X.509 certificate".to_owned()];
    };
    let mut found = as_client(&certificate, now);
    if let Err(error) = verify(der, intermediates, ca_pem, now) {
        found = rejected(&certificate, &error, found);
    }
    let (common_name, group) = match usage {
        Usage::Server { name, .. } => (Some(name.to_owned()), SERVERS_GROUP),
        Usage::Node { name } => (Some(format!("{NODE_USER_PREFIX}{name}")), NODES_GROUP),
        Usage::SimulatedNodes => (None, SIMULATED_NODES_GROUP),
    };
    let subject = certificate.subject();
    let own = subject.iter_common_name().next();
    let own = own.and_then(|name| name.as_str().ok()).unwrap_or_default();
    if let Some(expected) = common_name.filter(|expected| expected != own) {
        found.push(format!(
            "its common name must be CN={expected}, not '{own}'"
        ));
    }
    let mut groups = subject.iter_organization();
    if !groups.any(|own| own.as_str().is_ok_and(|own| own == group)) {
        found.push(format!(
            "its subject ({subject}) lacks the organisation O={group}"
        ));
    }
    if let Usage::Server { name, host } = usage {
        found.extend(as_server(der, &certificate, name, host));
    }
    found
}

/// A server's name must be a DNS label, because its certificate holds it, and must not look like a member's id.
pub fn server_name(name: &str) -> Result<(), String> {
    let fine = (1..=63).contains(&name.len())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
        && !name.starts_with('-')
        && !name.ends_with('-')
        && !name.bytes().all(|byte| byte.is_ascii_digit());
    if fine {
        return Ok(());
    }
    Err(format!(
        "{name:?} is not a valid server name: use at most 63 lowercase letters, digits and '-', and not only digits"
    ))
}

/// The first of the names that the certificate is not valid for. A name may be a wildcard.
pub fn first_missing_name<'a>(chain_pem: &[u8], names: &'a [String]) -> Option<&'a String> {
    names
        .iter()
        .find(|name| !has_name(chain_pem, &name.replacen('*', "any", 1)))
}

/// Whether the first certificate of a chain (PEM) is valid for a host name or an IP address.
pub fn has_name(chain_pem: &[u8], name: &str) -> bool {
    CertificateDer::from_pem_slice(chain_pem).is_ok_and(|der| is_valid_for(&der, name))
}

/// The subject of a client certificate that the TLS handshake rejected with `error`, and the cause.
pub(crate) fn rejection(der: &[u8], error: &rustls::Error, now: UnixTime) -> (String, String) {
    match X509Certificate::from_der(der) {
        Ok((_, certificate)) => {
            let causes = rejected(&certificate, error, as_client(&certificate, now));
            (certificate.subject().to_string(), causes.join("; "))
        }
        Err(_) => ("unreadable".to_owned(), error.to_string()),
    }
}

/// Adds the verifier's `error` to `found`, unless that already explains it.
fn rejected(
    certificate: &X509Certificate,
    error: &rustls::Error,
    mut found: Vec<String>,
) -> Vec<String> {
    match error {
        rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => found.push(format!(
            "it is signed by another authority ({}) than the cluster's",
            certificate.issuer()
        )),
        _ if found.is_empty() => found.push(error.to_string()),
        _ => {}
    }
    found
}

/// What keeps a certificate from authenticating any client. Servers are clients of each other.
fn as_client(certificate: &X509Certificate, now: UnixTime) -> Vec<String> {
    let mut found = Vec::new();
    if certificate.version() != X509Version::V3 {
        found.push(format!(
            "it is X.509 v{}, and only v3 is accepted: sign it with extensions (openssl x509 -extfile)",
            certificate.version().0.saturating_add(1)
        ));
    }
    let (validity, now_s) = (certificate.validity(), now.as_secs() as i64);
    if validity.not_after.timestamp() < now_s {
        found.push(format!("it expired on {}", validity.not_after));
    }
    if validity.not_before.timestamp() > now_s {
        found.push(format!(
            "it is not valid before {}: check the clocks",
            validity.not_before
        ));
    }
    if certificate.is_ca() {
        found.push("it is a CA certificate (basic constraints CA:TRUE)".to_owned());
    }
    if matches!(certificate.key_usage(), Ok(Some(usage)) if !usage.value.digital_signature()) {
        found.push("its key usage lacks digitalSignature".to_owned());
    }
    if matches!(certificate.extended_key_usage(), Ok(Some(usage)) if !usage.value.client_auth) {
        found.push("its extended key usage lacks clientAuth".to_owned());
    }
    found
}

fn as_server(
    der: &CertificateDer,
    certificate: &X509Certificate,
    name: &str,
    host: &str,
) -> Vec<String> {
    let mut found = Vec::new();
    if matches!(certificate.extended_key_usage(), Ok(Some(usage)) if !usage.value.server_auth) {
        found.push("its extended key usage lacks serverAuth".to_owned());
    }
    let host = (host != name).then_some((host, "agents and clients"));
    let own = std::iter::once((name, "the other servers")).chain(host);
    let in_cluster = IN_CLUSTER_NAMES.map(|name| (name, "pods"));
    for (name, verifiers) in own.chain(in_cluster) {
        if !is_valid_for(der, name) {
            found.push(format!(
                "its subject alternative names lack {name}, which {verifiers} verify"
            ));
        }
    }
    found
}

fn is_valid_for(der: &CertificateDer, name: &str) -> bool {
    match (ParsedCertificate::try_from(der), ServerName::try_from(name)) {
        (Ok(certificate), Ok(name)) => {
            rustls::client::verify_server_name(&certificate, &name).is_ok()
        }
        _ => false,
    }
}

/// Verifies a certificate and its intermediates as a server verifies its clients.
pub fn verify_chain(
    chain: &[CertificateDer],
    ca_pem: &[u8],
    now: UnixTime,
) -> Result<(), rustls::Error> {
    let (der, intermediates) = chain
        .split_first()
        .ok_or(rustls::Error::NoCertificatesPresented)?;
    verify(der, intermediates, ca_pem, now)
}

/// As a server verifies its clients.
fn verify(
    der: &CertificateDer,
    intermediates: &[CertificateDer],
    ca_pem: &[u8],
    now: UnixTime,
) -> Result<(), rustls::Error> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(ca_pem).flatten());
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider)
        .build()
        .map_err(|_| rustls::Error::General("the CA file holds no certificate".to_owned()))?;
    verifier
        .verify_client_cert(der, intermediates, now)
        .map(drop)
}
