//! Writes a certificate's subject and issuer exactly. rcgen keeps one value per attribute type, but a user has an organisation for each
//! group, and a company's CA often has several domain components.

use rcgen::SigningKey;
use x509_parser::der_parser::asn1_rs::{Any, FromDer};

const BIT_STRING: u8 = 0x03;
const OBJECT_IDENTIFIER: u8 = 0x06;
const UTF8_STRING: u8 = 0x0c;
const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
/// 2.5.4.3 and 2.5.4.10
const COMMON_NAME: [u8; 3] = [0x55, 0x04, 0x03];
const ORGANIZATION: [u8; 3] = [0x55, 0x04, 0x0a];
/// The positions in a v3 TBSCertificate (RFC 5280, 4.1).
const ISSUER_FIELD: usize = 3;
const SUBJECT_FIELD: usize = 5;

/// A subject as DER.
pub(super) fn of(common_name: &str, organizations: &[String]) -> Vec<u8> {
    let mut attributes = attribute(COMMON_NAME, common_name);
    for organization in organizations {
        attributes.extend(attribute(ORGANIZATION, organization));
    }
    encode(SEQUENCE, &[&attributes])
}

/// `certificate` (DER) with other names, signed again with the issuer's `key`.
pub(super) fn replace(
    certificate: &[u8],
    issuer: &[u8],
    subject: &[u8],
    key: &impl SigningKey,
) -> Result<Vec<u8>, String> {
    let parts = elements(certificate)?;
    let [signed, algorithm, _] = parts[..] else {
        return Err("a certificate has three parts".to_owned());
    };
    let mut fields = elements(signed)?;
    *fields
        .get_mut(SUBJECT_FIELD)
        .ok_or("the certificate has no subject")? = subject;
    fields[ISSUER_FIELD] = issuer;
    let signed = encode(SEQUENCE, &fields);
    let signature = key.sign(&signed).map_err(|error| error.to_string())?;
    // A bit string starts with the number of unused bits.
    let signature = encode(BIT_STRING, &[&[0], &signature]);
    Ok(encode(SEQUENCE, &[&signed, algorithm, &signature]))
}

fn attribute(kind: [u8; 3], value: &str) -> Vec<u8> {
    let kind = encode(OBJECT_IDENTIFIER, &[&kind]);
    let value = encode(UTF8_STRING, &[value.as_bytes()]);
    encode(SET, &[&encode(SEQUENCE, &[&kind, &value])])
}

/// The encoded elements of a DER sequence.
fn elements(sequence: &[u8]) -> Result<Vec<&[u8]>, String> {
    let (_, sequence) = Any::from_der(sequence).map_err(|error| error.to_string())?;
    let (mut rest, mut elements) = (sequence.data, Vec::new());
    while !rest.is_empty() {
        let (after, _) = Any::from_der(rest).map_err(|error| error.to_string())?;
        elements.push(&rest[..rest.len() - after.len()]);
        rest = after;
    }
    Ok(elements)
}

fn encode(tag: u8, content: &[&[u8]]) -> Vec<u8> {
    let content = content.concat();
    let mut encoded = vec![tag];
    if content.len() < 0x80 {
        encoded.push(content.len() as u8);
    } else {
        let length = content.len().to_be_bytes();
        let length = &length[content.len().leading_zeros() as usize / 8..];
        encoded.push(0x80 | length.len() as u8);
        encoded.extend(length);
    }
    encoded.extend(content);
    encoded
}
