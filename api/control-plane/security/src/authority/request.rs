//! Signs a CertificateSigningRequest. Unlike a join, it keeps the request's subject and alternative names, so the caller must check those.

use super::{Authority, Now, issued, set_validity};
use kinds::resources::certificates::request::ml_dsa::ParameterSet;
use rcgen::{
    CertificateParams, ExtendedKeyUsagePurpose, IsCa, KeyUsagePurpose, PublicKeyData, SanType,
    SignatureAlgorithm,
};
use std::net::IpAddr;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::prelude::X509CertificationRequest;
use x509_parser::x509::SubjectPublicKeyInfo;

/// For clock skew. From `SHORT_S` on it is part of the lifetime, as in Kubernetes.
pub(super) const BACKDATE_S: i64 = 300;
const SHORT_S: i64 = 8 * 3_600;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Client,
    Serving,
}

pub(crate) struct Terms {
    pub purpose: Purpose,
    pub key_usages: Vec<KeyUsagePurpose>,
    pub ttl_s: i64,
}

/// The key of a request. rcgen can certify an ML-DSA key, but does not recognize one in DER.
struct RequestedKey<'a> {
    algorithm: &'static SignatureAlgorithm,
    bytes: &'a [u8],
}

impl<'a> RequestedKey<'a> {
    fn read(key: &'a SubjectPublicKeyInfo) -> Result<Self, rcgen::Error> {
        let algorithm = match ParameterSet::of_key(key) {
            Some(ParameterSet::MlDsa44) => &rcgen::PKCS_ML_DSA_44,
            Some(ParameterSet::MlDsa65) => &rcgen::PKCS_ML_DSA_65,
            Some(ParameterSet::MlDsa87) => &rcgen::PKCS_ML_DSA_87,
            None => rcgen::SubjectPublicKeyInfo::from_der(key.raw)?.algorithm(),
        };
        let bytes = &*key.subject_public_key.data;
        Ok(Self { algorithm, bytes })
    }
}

impl PublicKeyData for RequestedKey<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.bytes
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.algorithm
    }
}

impl Authority {
    /// The certificate as PEM.
    pub(crate) fn sign_request(
        &self,
        request: &X509CertificationRequest,
        terms: Terms,
        now: Now,
    ) -> Result<String, String> {
        if now.unix_s >= self.ends_s {
            return Err("the CA has expired".to_owned());
        }
        let info = &request.certification_request_info;
        let mut params = CertificateParams::default();
        params.subject_alt_names = requested_names(request)?;
        params.key_usages = terms.key_usages;
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.serial_number = Some(issued::serial_number(now.issued_ms)?);
        let backdated_s = if terms.ttl_s < SHORT_S { 0 } else { BACKDATE_S };
        let ends_s = now.unix_s.saturating_add(terms.ttl_s - backdated_s);
        set_validity(
            &mut params,
            now.unix_s - BACKDATE_S..ends_s.min(self.ends_s),
        );
        let failed = |error: rcgen::Error| error.to_string();
        let key = RequestedKey::read(&info.subject_pki).map_err(failed)?;
        params.extended_key_usages = vec![match terms.purpose {
            Purpose::Client => ExtendedKeyUsagePurpose::ClientAuth,
            Purpose::Serving => ExtendedKeyUsagePurpose::ServerAuth,
        }];
        let unnamed = params.signed_by(&key, &self.issuer).map_err(failed)?;
        self.with_names(unnamed.der(), info.subject.as_raw())
    }
}

/// The subject alternative names that a request asks for.
pub(crate) fn requested_names(request: &X509CertificationRequest) -> Result<Vec<SanType>, String> {
    let extensions = request.requested_extensions().into_iter().flatten();
    let lists = extensions.filter_map(|extension| match extension {
        ParsedExtension::SubjectAlternativeName(names) => Some(&names.general_names),
        _ => None,
    });
    alternative_names(lists.flatten())
}

/// Other types of names are dropped, as in Kubernetes.
pub(super) fn alternative_names<'a>(
    names: impl Iterator<Item = &'a GeneralName<'a>>,
) -> Result<Vec<SanType>, String> {
    let ascii = |text: &str| {
        text.try_into()
            .map_err(|_| format!("the subjectAltName {text:?} is not ASCII"))
    };
    let address = |bytes: &[u8]| {
        let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
        v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from))
            .map_err(|_| "an IP subjectAltName has an invalid length".to_owned())
    };
    names
        .filter_map(|name| match name {
            GeneralName::DNSName(text) => Some(ascii(text).map(SanType::DnsName)),
            GeneralName::RFC822Name(text) => Some(ascii(text).map(SanType::Rfc822Name)),
            GeneralName::URI(text) => Some(ascii(text).map(SanType::URI)),
            GeneralName::IPAddress(bytes) => Some(address(bytes).map(SanType::IpAddress)),
            _ => None,
        })
        .collect()
}

/// The addresses and the DNS names among them, each in one spelling.
pub(crate) fn hosts(names: &[SanType]) -> Vec<String> {
    let hosts = names.iter().filter_map(|name| match name {
        SanType::DnsName(name) => Some(canonical_host(name.as_str())),
        SanType::IpAddress(address) => Some(address.to_canonical().to_string()),
        _ => None,
    });
    hosts.collect()
}

pub(crate) fn canonical_host(host: &str) -> String {
    let host = host.trim_matches(['[', ']']).trim_end_matches('.');
    host.parse::<IpAddr>().map_or_else(
        |_| host.to_ascii_lowercase(),
        |address| address.to_canonical().to_string(),
    )
}
