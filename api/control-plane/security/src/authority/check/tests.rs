//! Each way in which a certificate can be wrong is named, and nothing else.

use super::*;
use crate::authority::{Authority, SERVED_NAMES, pinned};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose,
};

const SERVER: Usage = Usage::Server {
    name: "server-1",
    host: "10.0.0.1",
};

fn authority() -> CertifiedIssuer<'static, KeyPair> {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(
        params,
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
    )
    .unwrap()
}

fn server_params() -> CertificateParams {
    let names = ["server-1", "10.0.0.1"].into_iter().chain(SERVED_NAMES);
    let mut params = CertificateParams::new(names.map(str::to_owned).collect::<Vec<_>>()).unwrap();
    params.distinguished_name = DistinguishedName::new();
    let subject = &mut params.distinguished_name;
    subject.push(DnType::CommonName, "server-1");
    subject.push(DnType::OrganizationName, SERVERS_GROUP);
    params
}

#[test]
fn each_mismatch_is_named() {
    use ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
    type Edit = fn(&mut CertificateParams);
    let rows: [(Edit, Usage, &[&str]); 13] = [
        (|_| (), SERVER, &[]),
        (
            |params| drop(params.subject_alt_names.remove(0)),
            SERVER,
            &["lack server-1, which the other servers verify"],
        ),
        (
            |params| params.subject_alt_names.truncate(1),
            SERVER,
            &["lack 10.0.0.1", "lack 10.96.0.1", "lack kubernetes.default"],
        ),
        (
            |params| {
                params
                    .distinguished_name
                    .push(DnType::OrganizationName, "x")
            },
            SERVER,
            &["(CN=server-1, O=x) lacks the organisation O=system:reckon:servers"],
        ),
        (
            |params| params.distinguished_name.push(DnType::CommonName, "x"),
            SERVER,
            &["must be CN=server-1, not 'x'"],
        ),
        (
            |params| params.extended_key_usages = vec![ServerAuth],
            SERVER,
            &["lacks clientAuth"],
        ),
        (
            |params| params.extended_key_usages = vec![ClientAuth],
            SERVER,
            &["lacks serverAuth"],
        ),
        (
            |params| params.key_usages = vec![KeyUsagePurpose::KeyEncipherment],
            SERVER,
            &["lacks digitalSignature"],
        ),
        (
            |params| params.not_after = rcgen::date_time_ymd(2001, 1, 1),
            SERVER,
            &["expired on Jan  1 00:00:00 2001"],
        ),
        (
            |params| params.not_before = rcgen::date_time_ymd(3001, 1, 1),
            SERVER,
            &["not valid before"],
        ),
        (
            |params| params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained),
            SERVER,
            &["CA:TRUE"],
        ),
        (
            |_| (),
            Usage::Node { name: "a" },
            &["must be CN=system:node:a", "O=system:nodes"],
        ),
        (|_| (), Usage::SimulatedNodes, &["O=system:simulated-nodes"]),
    ];
    let (authority, key) = (
        authority(),
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
    );
    for (edit, usage, expected) in rows {
        let mut params = server_params();
        edit(&mut params);
        let (pem, ca) = (params.signed_by(&key, &authority).unwrap(), authority.pem());
        let found = mismatches(pem.pem().as_bytes(), ca.as_bytes(), usage, UnixTime::now());
        assert_eq!(found.len(), expected.len(), "{found:?}");
        for (found, expected) in found.iter().zip(expected) {
            assert!(found.contains(expected), "{found}");
        }
    }
}

#[test]
fn another_authority_and_unreadable_files_are_named() {
    let (own, key) = (
        authority(),
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
    );
    let pem = server_params().signed_by(&key, &own).unwrap().pem();
    for (chain, ca, expected) in [
        (&*pem, &*authority().pem(), "signed by another authority"),
        (&*pem, "", "the CA file holds no certificate"),
        ("", &*own.pem(), "holds no PEM certificate"),
    ] {
        let found = mismatches(chain.as_bytes(), ca.as_bytes(), SERVER, UnixTime::now());
        assert!(found.len() == 1 && found[0].contains(expected), "{found:?}");
    }
}

#[test]
fn signed_certificates_fit_and_keep_every_group() {
    let issuer = authority();
    let ca = issuer.pem();
    let signer = Authority::new(&ca, &issuer.key().serialize_pem()).unwrap();
    let request = CertificateParams::default()
        .serialize_request(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
    let (request, now) = (request.unwrap().pem().unwrap(), UnixTime::now());
    let at = crate::authority::Now {
        unix_s: now.as_secs() as i64,
        issued_ms: 0,
    };
    let groups = ["a".repeat(200), NODES_GROUP.to_owned(), "c".to_owned()];
    let server = signer.sign_server(&request, "server-1", &["10.0.0.1"], at);
    let node = signer.sign_client(&request, "system:node:a", &groups, at, 60);
    let node = node.unwrap().certificate_pem;
    for (pem, usage) in [
        (&server.unwrap().certificate_pem, SERVER),
        (&node, Usage::Node { name: "a" }),
    ] {
        let found = mismatches(pem.as_bytes(), ca.as_bytes(), usage, now);
        assert!(found.is_empty(), "{found:?}");
    }
    let der = CertificateDer::from_pem_slice(node.as_bytes()).unwrap();
    let client = crate::tls::client_certificate(&der).unwrap();
    assert_eq!(client.organizations, groups);
    assert_eq!(
        crate::authority::ends_s(node.as_bytes()),
        Ok(at.unix_s + 60)
    );
}

#[test]
fn a_pin_covers_only_the_first_certificate() {
    let (first, second) = (authority().pem(), authority().pem());
    let (digest, trusted) = pinned(&format!("{first}{second}")).unwrap();
    assert_eq!(trusted, first);
    assert_eq!(digest, pinned(&first).unwrap().0);
    assert_ne!(digest, pinned(&second).unwrap().0);
}
