//! Reads the PEM data of a signing request and of its issued certificates.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value;
use types::json::text;
use x509_parser::pem::Pem;
use x509_parser::prelude::{FromDer, X509Certificate, X509CertificationRequest};

/// The blocks of a base64 field, up to the first that is malformed.
fn blocks(field: &Value) -> Vec<Pem> {
    let data = BASE64_STANDARD.decode(text(field)).unwrap_or_default();
    Pem::iter_from_buffer(&data).map_while(Result::ok).collect()
}

/// The organizations of the request's subject, which a client certificate turns into groups. The signature is left to the signer.
pub fn organizations(request: &Value) -> Result<Vec<String>, String> {
    let blocks = blocks(request);
    let block = blocks
        .first()
        .filter(|block| block.label == "CERTIFICATE REQUEST");
    let block = block.ok_or("PEM block type must be CERTIFICATE REQUEST")?;
    let (_, request) = X509CertificationRequest::from_der(&block.contents)
        .map_err(|error| format!("malformed certificate request: {error}"))?;
    let organizations = request
        .certification_request_info
        .subject
        .iter_organization();
    // Without its zero bytes, an ASCII name reads the same in every string type.
    Ok(organizations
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
