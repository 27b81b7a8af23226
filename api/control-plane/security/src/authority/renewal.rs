//! When the certificate of a server or an agent is to be renewed, and its renewal by a server that has the CA's key.

use super::request::{self, BACKDATE_S};
use super::{Authority, issued, set_validity};
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, KeyUsagePurpose, SubjectPublicKeyInfo};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use x509_parser::prelude::{FromDer, X509Certificate, X509Error};

/// A certificate is renewed after 70 to 90 % of its lifetime, so that those issued together are not renewed together.
const DUE_PERCENT: i64 = 70;
const SPREAD_PERCENT: u8 = 21;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Due {
    /// The first CA of the bundle did not issue it.
    OtherAuthority,
    /// `with_authority`: the CA expires no later, so only a renewed CA can give it more time.
    Expiring { left_s: i64, with_authority: bool },
}

/// None if the certificate needs no renewal, or cannot be read.
pub fn due(chain_pem: &[u8], ca_pem: &[u8], now_s: i64) -> Option<Due> {
    let der = CertificateDer::from_pem_slice(chain_pem).ok()?;
    let (_, certificate) = X509Certificate::from_der(&der).ok()?;
    let authority_ends_s = super::ends_s(ca_pem).ok()?;
    if !is_issued_by(chain_pem, ca_pem) {
        return Some(Due::OtherAuthority);
    }
    let validity = certificate.validity();
    let (begins_s, ends_s) = (
        validity.not_before.timestamp(),
        validity.not_after.timestamp(),
    );
    let spread = certificate.raw_serial().last()? % SPREAD_PERCENT;
    let due_s = begins_s + (ends_s - begins_s) * (DUE_PERCENT + i64::from(spread)) / 100;
    (now_s >= due_s).then_some(Due::Expiring {
        left_s: ends_s - now_s,
        with_authority: ends_s >= authority_ends_s,
    })
}

/// Whether the first CA of the bundle signed a certificate of the chain.
pub fn is_issued_by(chain_pem: &[u8], ca_pem: &[u8]) -> bool {
    let Ok(ca) = CertificateDer::from_pem_slice(ca_pem) else {
        return false;
    };
    let Ok((_, ca)) = X509Certificate::from_der(&ca) else {
        return false;
    };
    let mut chain = CertificateDer::pem_slice_iter(chain_pem).flatten();
    chain.any(|der| {
        X509Certificate::from_der(&der).is_ok_and(|(_, certificate)| {
            // This only schedules renewals, so the names decide where the algorithm is unknown.
            let signature = certificate.verify_signature(Some(ca.public_key()));
            certificate.issuer().to_string() == ca.subject().to_string()
                && matches!(
                    signature,
                    Ok(()) | Err(X509Error::SignatureUnsupportedAlgorithm)
                )
        })
    })
}

/// The digest of each CA's public key, in the bundle's order.
pub fn authority_keys(ca_pem: &[u8]) -> Vec<String> {
    let bundle = CertificateDer::pem_slice_iter(ca_pem).flatten();
    bundle
        .filter_map(|der| Some(issued::Issued::from_der(&der)?.key))
        .collect()
}

impl Authority {
    /// A server's certificate with the same key, subject, names and lifetime, but not beyond the CA's.
    pub fn renew_server(&self, chain_pem: &[u8], now_s: i64) -> Result<String, String> {
        let der = CertificateDer::from_pem_slice(chain_pem).map_err(|error| error.to_string())?;
        let (_, old) = X509Certificate::from_der(&der).map_err(|error| error.to_string())?;
        let names = old.subject_alternative_name();
        let names = names.map_err(|error| error.to_string())?;
        let names = names.iter().flat_map(|names| &names.value.general_names);
        let validity = old.validity();
        let lifetime_s = validity.not_after.timestamp() - validity.not_before.timestamp();
        let mut params = CertificateParams::default();
        params.subject_alt_names = request::alternative_names(names)?;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ClientAuth,
            ExtendedKeyUsagePurpose::ServerAuth,
        ];
        params.use_authority_key_identifier_extension = true;
        params.serial_number = Some(issued::serial_number(now_s * 1_000)?);
        let begins_s = now_s - BACKDATE_S.min(lifetime_s / 10);
        let ends_s = (begins_s + lifetime_s).min(self.ends_s);
        set_validity(&mut params, begins_s..ends_s);
        let key = SubjectPublicKeyInfo::from_der(old.public_key().raw);
        let unnamed = key.and_then(|key| params.signed_by(&key, &self.issuer));
        let unnamed = unnamed.map_err(|error| error.to_string())?;
        self.with_names(unnamed.der(), old.subject().as_raw())
    }
}
