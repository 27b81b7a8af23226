//! Reads the PEM data of a signing request and of its issued certificates.

use super::ml_dsa::ParameterSet;
use aws_lc_rs::signature::{ECDSA_P521_SHA512_ASN1, UnparsedPublicKey};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value;
use types::json::text;
use x509_parser::oid_registry::OID_SIG_ECDSA_WITH_SHA512;
use x509_parser::pem::Pem;
use x509_parser::prelude::{FromDer, X509Certificate, X509CertificationRequest, X509Error};
use x509_parser::public_key::PublicKey;

const RSA_BYTES_MIN: usize = 2048 / 8;
const UNSUPPORTED: &str = "the key or signature algorithm is not supported: use RSA with 2048 to 8192 bits, ECDSA with P-256 or P-384 and SHA-256 or SHA-384, or with P-521 and SHA-512, Ed25519, or ML-DSA";

/// The blocks of a base64 field, up to the first that is malformed.
fn blocks(field: &Value) -> Vec<Pem> {
    let data = BASE64_STANDARD.decode(text(field)).unwrap_or_default();
    Pem::iter_from_buffer(&data).map_while(Result::ok).collect()
}

/// The DER bytes of `spec.request`.
pub fn request_der(field: &Value) -> Result<Vec<u8>, String> {
    let block = blocks(field).into_iter().next();
    let block = block.filter(|block| block.label == "CERTIFICATE REQUEST");
    Ok(block
        .ok_or("PEM block type must be CERTIFICATE REQUEST")?
        .contents)
}

pub fn parse(der: &[u8]) -> Result<X509CertificationRequest<'_>, String> {
    let (_, request) = X509CertificationRequest::from_der(der)
        .map_err(|error| format!("malformed certificate request: {error}"))?;
    Ok(request)
}

/// Checks that the request is signed by its own key, which proves that the requester holds that key.
pub fn verify(field: &Value) -> Result<(), String> {
    verify_signature(&parse(&request_der(field)?)?)
}

pub(crate) fn verify_signature(request: &X509CertificationRequest) -> Result<(), String> {
    let key = &request.certification_request_info.subject_pki;
    match ParameterSet::of_key(key) {
        Some(set) if set.verifies(request) => return Ok(()),
        Some(_) => return Err("x509: ML-DSA verification failure".to_owned()),
        None => {}
    }

    let why = match (request.verify_signature(), key.parsed()) {
        (Ok(()), _) => return Ok(()),
        (Err(_), _) if is_signed_with_p521(request) => return Ok(()),
        (Err(X509Error::SignatureUnsupportedAlgorithm), _) => UNSUPPORTED,
        (Err(_), Ok(PublicKey::RSA(key))) if key.modulus.len() < RSA_BYTES_MIN => UNSUPPORTED,
        (Err(_), Ok(PublicKey::RSA(_))) => "crypto/rsa: verification error",
        (Err(_), Ok(PublicKey::EC(_))) => "x509: ECDSA verification failure",
        (Err(_), _) => "x509: Ed25519 verification failure",
    };
    Err(why.to_owned())
}

/// False also for a malformed request.
pub fn has_ml_dsa_key(der: &[u8]) -> bool {
    parse(der).is_ok_and(|request| {
        ParameterSet::of_key(&request.certification_request_info.subject_pki).is_some()
    })
}

/// x509-parser does not verify this curve.
fn is_signed_with_p521(request: &X509CertificationRequest) -> bool {
    let info = &request.certification_request_info;
    request.signature_algorithm.algorithm == OID_SIG_ECDSA_WITH_SHA512
        && UnparsedPublicKey::new(&ECDSA_P521_SHA512_ASN1, info.subject_pki.raw)
            .verify(info.raw, &request.signature_value.data)
            .is_ok()
}

/// The organizations of the request's subject, which a client certificate turns into groups.
pub fn organizations(request: &Value) -> Result<Vec<String>, String> {
    let der = request_der(request)?;
    let request = parse(&der)?;
    let subject = &request.certification_request_info.subject;
    // Without its zero bytes, an ASCII name reads the same in every string type.
    Ok(subject
        .iter_organization()
        .map(|name| String::from_utf8_lossy(name.as_slice()).replace('\0', ""))
        .collect())
}

pub(super) fn check_certificates(field: &Value) -> Result<(), String> {
    let blocks = blocks(field);
    if blocks.is_empty() {
        return Err("must contain at least one CERTIFICATE PEM block".to_owned());
    }
    for block in blocks {
        if block.label != "CERTIFICATE" {
            return Err(format!(
                "only CERTIFICATE PEM blocks are allowed, found {:?}",
                block.label
            ));
        }
        X509Certificate::from_der(&block.contents).map_err(|_| "x509: malformed certificate")?;
    }
    Ok(())
}

/// The DER bytes of each certificate in a text, which must have no other blocks.
pub fn certificates(pem: &str) -> Result<Vec<Vec<u8>>, String> {
    Pem::iter_from_buffer(pem.as_bytes())
        .enumerate()
        .map(|(index, block)| match block {
            Ok(block) if block.label != "CERTIFICATE" => {
                Err(format!("entry {index} has bad block type: {}", block.label))
            }
            Ok(block) if block.parse_x509().is_ok() => Ok(block.contents),
            _ => Err(format!("entry {index} does not parse as X.509")),
        })
        .collect()
}
