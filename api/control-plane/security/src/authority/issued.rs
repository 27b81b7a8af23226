//! What identifies an issued certificate for a revocation: its name, serial number, key and time of issue.
//!
//! `notBefore` is backdated for clock skew, so it does not tell when a certificate was issued. Reckon puts that time into the serial number.

use super::SERVERS_GROUP;
use super::request::{alternative_names, hosts};
use eventstore::Digest;
use rcgen::SerialNumber;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use serde::{Deserialize, Serialize};
use x509_parser::prelude::{FromDer, X509Certificate};

/// A serial number is this marker, six bytes of Unix milliseconds, and random bytes.
const MARKER: [u8; 4] = *b"RCKN";
const TIME_END: usize = MARKER.len() + 6;
/// The most that RFC 5280 allows.
const SERIAL_BYTES: usize = 20;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Issued {
    /// The common name.
    pub name: String,
    pub is_server: bool,
    /// As [`normalize_serial`] gives it.
    pub serial: String,
    /// The digest of the public key, as member records have it.
    pub key: String,
    /// Unix milliseconds. `notBefore` if the serial number does not tell.
    pub issued_ms: i64,
    pub ends_s: i64,
    /// Its addresses and DNS names.
    pub hosts: Vec<String>,
}

impl Issued {
    /// A certificate's subject, serial number and end, for the access history.
    pub fn describe(pem: &str) -> Option<String> {
        let der = CertificateDer::from_pem_slice(pem.as_bytes()).ok()?;
        let (Self { serial, ends_s, .. }, (_, certificate)) =
            (Self::from_der(&der)?, X509Certificate::from_der(&der).ok()?);
        Some(format!(
            "certificate {serial} for {}, until {}",
            certificate.subject(),
            eventstore::Time::from_s(ends_s)
        ))
    }

    pub fn from_der(der: &[u8]) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        let (subject, validity) = (certificate.subject(), certificate.validity());
        let name = subject.iter_common_name().next();
        let name = name.and_then(|name| name.as_str().ok()).unwrap_or_default();
        let mut groups = subject.iter_organization();
        let serial = certificate.raw_serial();
        let key: &[u8] = &certificate.public_key().subject_public_key.data;
        let names = certificate.subject_alternative_name().ok().flatten();
        let names = alternative_names(names.iter().flat_map(|it| &it.value.general_names));
        Some(Self {
            hosts: hosts(&names.unwrap_or_default()),
            name: name.to_owned(),
            is_server: groups.any(|group| group.as_str().is_ok_and(|it| it == SERVERS_GROUP)),
            serial: hex::encode(serial).trim_start_matches('0').to_owned(),
            key: Digest::of(&[key]).to_string(),
            issued_ms: time_in(serial).unwrap_or(validity.not_before.timestamp() * 1_000),
            ends_s: validity.not_after.timestamp(),
        })
    }

    /// Of the first certificate.
    pub fn from_pem(pem: &[u8]) -> Option<Self> {
        Self::from_der(&CertificateDer::from_pem_slice(pem).ok()?)
    }
}

/// A new serial number for a certificate that is issued at this time.
pub fn serial_number(issued_ms: i64) -> Result<SerialNumber, String> {
    let mut serial = [0; SERIAL_BYTES];
    serial[..MARKER.len()].copy_from_slice(&MARKER);
    serial[MARKER.len()..TIME_END].copy_from_slice(&issued_ms.max(0).to_be_bytes()[2..]);
    aws_lc_rs::rand::fill(&mut serial[TIME_END..])
        .map_err(|_| "failed to generate a serial number")?;
    Ok(SerialNumber::from_slice(&serial))
}

fn time_in(serial: &[u8]) -> Option<i64> {
    let is_ours = serial.len() == SERIAL_BYTES && serial.starts_with(&MARKER);
    let bytes = serial.get(MARKER.len()..TIME_END).filter(|_| is_ours)?;
    Some(
        bytes
            .iter()
            .fold(0, |ms, byte| (ms << 8) | i64::from(*byte)),
    )
}

/// Lowercase hexadecimal digits without colons and leading zeros.
pub fn normalize_serial(text: &str) -> Result<String, String> {
    let digits = text.replace(':', "").to_ascii_lowercase();
    let digits = digits.trim_start_matches('0');
    if (1..=2 * SERIAL_BYTES).contains(&digits.len())
        && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
    {
        return Ok(digits.to_owned());
    }
    Err(format!(
        "{text:?} is not a serial number: use the hexadecimal digits that 'openssl x509 -noout -serial' prints"
    ))
}
