//! ML-DSA keys in signing requests (FIPS 204, RFC 9881): their parameter sets, their signatures and the usages that they allow.

use crate::resources::checks::Findings;
use crate::resources::formats::indexed;
use aws_lc_rs::signature::{ML_DSA_44, ML_DSA_65, ML_DSA_87, UnparsedPublicKey};
use serde_json::Value;
use types::json::{items, text};
use x509_parser::prelude::X509CertificationRequest;
use x509_parser::x509::{AlgorithmIdentifier, SubjectPublicKeyInfo};

/// 2.16.840.1.101.3.4.3, NIST's signature algorithms, in DER.
const NIST_SIGNATURES: [u8; 8] = [0x60, 0x86, 0x48, 0x01, 0x65, 0x03, 0x04, 0x03];
const SIGNING_USAGES: [&str; 4] = [
    "cert sign",
    "content commitment",
    "crl sign",
    "digital signature",
];
const ENCRYPTING_USAGES: [&str; 5] = [
    "data encipherment",
    "decipher only",
    "encipher only",
    "key agreement",
    "key encipherment",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParameterSet {
    MlDsa44,
    MlDsa65,
    MlDsa87,
}

impl ParameterSet {
    /// None for a key of another algorithm.
    pub fn of_key(key: &SubjectPublicKeyInfo) -> Option<Self> {
        Self::named_by(&key.algorithm)
    }

    /// Keys and signatures have the same identifiers, which take no parameters.
    fn named_by(identifier: &AlgorithmIdentifier) -> Option<Self> {
        if identifier.parameters.is_some() {
            return None;
        }

        let name = identifier.algorithm.as_bytes();
        match name.strip_prefix(&NIST_SIGNATURES)? {
            [17] => Some(Self::MlDsa44),
            [18] => Some(Self::MlDsa65),
            [19] => Some(Self::MlDsa87),
            _ => None,
        }
    }

    /// Whether the request, whose key has this parameter set, is signed by that key.
    pub(super) fn verifies(self, request: &X509CertificationRequest) -> bool {
        let (algorithm, key_bytes) = match self {
            Self::MlDsa44 => (&ML_DSA_44, 1_312),
            Self::MlDsa65 => (&ML_DSA_65, 1_952),
            Self::MlDsa87 => (&ML_DSA_87, 2_592),
        };
        let info = &request.certification_request_info;
        let key: &[u8] = &info.subject_pki.subject_public_key.data;

        // The library also takes a key that is wrapped a second time, which no other program could read in the certificate.
        key.len() == key_bytes
            && Self::named_by(&request.signature_algorithm) == Some(self)
            && UnparsedPublicKey::new(algorithm, key)
                .verify(info.raw, &request.signature_value.data)
                .is_ok()
    }
}

/// Such a key can only sign.
pub(super) fn validate_usages(usages: &Value, found: &mut Findings) {
    for (path, usage) in indexed(usages, "spec.usages") {
        if ENCRYPTING_USAGES.contains(&text(usage)) {
            let names = ENCRYPTING_USAGES.join(" ");
            let why = format!("When using ML-DSA keys, the usages [{names}] are not allowed");
            found.invalid(path, usage.clone(), why);
        }
    }

    let signs = |usage: &Value| SIGNING_USAGES.contains(&text(usage));
    if !items(usages).iter().any(signs) {
        let names = SIGNING_USAGES.join(" ");
        let why = format!("When using ML-DSA keys, at least one of [{names}] usages are required");
        found.invalid("spec.usages", usages.clone(), why);
    }
}
