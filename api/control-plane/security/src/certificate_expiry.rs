//! Lists certificates with their expiry dates, for the status, the metrics and `reckon doctor`.

use crate::authority::{Issued, Trust};
use crate::revocation::Connections;
use eventstore::Time;
use protocol::{CertificateRole, CertificateStatus};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use x509_parser::prelude::{FromDer, X509Certificate, X509Name};

/// A server reports this many nodes' certificates. Each agent has a metric for its own.
const MAX_NODES: usize = 100;

/// A server's CAs, its own certificate with the intermediates, and the certificates of its connected nodes that expire first.
pub fn of_server(trust: &Trust, connections: &Connections) -> Vec<CertificateStatus> {
    let mut all = of_pem(&CertificateRole::Ca, trust.ca_pem.as_bytes());
    let mut chain = of_pem(&CertificateRole::Intermediate, &trust.chain_pem);
    if let Some(own) = chain.first_mut() {
        own.role = CertificateRole::Server;
    }
    all.extend(chain);
    for der in connections.node_certificates(MAX_NODES) {
        all.extend(of_der(&CertificateRole::Node, &der));
    }
    // A file may have a certificate twice.
    let mut distinct = Vec::new();
    for certificate in all {
        if !distinct.contains(&certificate) {
            distinct.push(certificate);
        }
    }
    distinct
}

/// The readable certificates of a file, in its order.
pub fn of_pem(role: &CertificateRole, pem: &[u8]) -> Vec<CertificateStatus> {
    let all = CertificateDer::pem_slice_iter(pem).flatten();
    all.filter_map(|der| of_der(role, &der)).collect()
}

/// None if the certificate cannot be read.
pub fn of_der(role: &CertificateRole, der: &[u8]) -> Option<CertificateStatus> {
    let (_, certificate) = X509Certificate::from_der(der).ok()?;
    let validity = certificate.validity();
    Some(CertificateStatus {
        role: role.clone(),
        name: short_name(certificate.subject()),
        issuer: short_name(certificate.issuer()),
        serial: Issued::from_der(der)?.serial,
        valid_from: Time::from_s(validity.not_before.timestamp()).to_string(),
        expires: Time::from_s(validity.not_after.timestamp()).to_string(),
    })
}

fn short_name(name: &X509Name) -> String {
    let common_name = name.iter_common_name().next();
    let common_name = common_name.and_then(|it| it.as_str().ok());
    common_name.map_or_else(|| name.to_string(), str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authority::testing::{NOW, NOW_S, YEAR_S, authority, request};
    use tokio_util::sync::CancellationToken;

    #[test]
    fn a_server_lists_its_cas_its_chain_and_the_nodes_that_expire_first() {
        let (signer, ca_pem) = authority();
        let request = request("", "", &[]);
        let own = signer.sign_server(&request, "server-1", &[], NOW).unwrap();
        let trust = Trust {
            ca_pem: ca_pem.repeat(2),
            chain_pem: (own.certificate_pem + &ca_pem).into_bytes(),
            authority: None,
            own: None,
        };
        let connections = Connections::default();
        let mut registrations = Vec::new();
        let nodes = (1..=MAX_NODES as u64 + 1).rev();
        let nodes = nodes.map(|ttl_s| (format!("system:node:n{ttl_s}"), ttl_s));
        for (user, ttl_s) in nodes.chain([("alice".to_owned(), 1)]) {
            let signed = signer.sign_client(&request, &user, &[], NOW, ttl_s);
            let pem = signed.unwrap().certificate_pem;
            let der = CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
            // An agent has several connections.
            for _ in 0..2 {
                let issued = Issued::from_der(&der).unwrap();
                let close = CancellationToken::new();
                let address = ([127, 0, 0, 1], 1).into();
                registrations.push(connections.register(address, issued, vec![der.clone()], close));
            }
        }

        let row = |role: &str, name: &str, left_s: i64| {
            format!("{role} {name} {}", Time::from_s(NOW_S + left_s))
        };
        let ca_name = "rcgen self signed cert";
        let mut expected = vec![
            row("ca", ca_name, 2 * YEAR_S),
            row("server", "server-1", 2 * YEAR_S),
            row("intermediate", ca_name, 2 * YEAR_S),
        ];
        for left_s in 1..=MAX_NODES as i64 {
            expected.push(row("node", &format!("system:node:n{left_s}"), left_s));
        }
        let listed = of_server(&trust, &connections);
        let rows = listed.iter();
        let rows = rows.map(|it| format!("{} {} {}", it.role, it.name, it.expires));
        assert_eq!(Vec::from_iter(rows), expected);
        assert!(listed.iter().all(|it| it.issuer == ca_name));
    }
}
