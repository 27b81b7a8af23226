//! A CA and signing requests for unit tests.

use super::{Authority, Now, set_validity};
use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, KeyPair};

pub(crate) const NOW_S: i64 = 1_800_000_000;
pub(crate) const NOW: Now = Now {
    unix_s: NOW_S,
    issued_ms: NOW_S * 1_000 + 7,
};
pub(crate) const YEAR_S: i64 = 365 * 86_400;

/// A CA that lasts two more years, and its certificate.
pub fn authority() -> (Authority, String) {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    set_validity(&mut params, NOW_S - YEAR_S..NOW_S + 2 * YEAR_S);
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let pem = params.self_signed(&key).unwrap().pem();
    (Authority::new(&pem, &key.serialize_pem()).unwrap(), pem)
}

/// A PEM request for a new key.
pub(crate) fn request(name: &str, group: &str, hosts: &[&str]) -> String {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    request_for(&key, name, group, hosts)
}

pub(crate) fn request_for(key: &KeyPair, name: &str, group: &str, hosts: &[&str]) -> String {
    let hosts: Vec<String> = hosts.iter().map(ToString::to_string).collect();
    let mut params = CertificateParams::new(hosts).unwrap();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    let subject = &mut params.distinguished_name;
    subject.push(DnType::OrganizationName, group);
    params.serialize_request(key).unwrap().pem().unwrap()
}
