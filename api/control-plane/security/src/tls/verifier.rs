//! Logs the subject and the cause when a client certificate is rejected. The decision, and the alert that the client gets, are rustls's.

use crate::authority::check;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use rustls_pki_types::{CertificateDer, UnixTime};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// The same rejection is logged once in this time, and at most `LOGGED_MAX` different ones.
const REPEAT_S: u64 = 60;
const LOGGED_MAX: usize = 64;
/// Anyone can send any subject.
const TEXT_CHARS_MAX: usize = 400;

#[derive(Debug)]
pub(super) struct LoggingVerifier {
    inner: Arc<dyn ClientCertVerifier>,
    /// When each subject and cause was last logged, in Unix time.
    logged: Mutex<BTreeMap<[String; 2], u64>>,
}

impl LoggingVerifier {
    pub fn new(inner: Arc<dyn ClientCertVerifier>) -> Self {
        Self {
            inner,
            logged: Mutex::default(),
        }
    }

    fn log(&self, certificate: &[u8], error: &Error, now: UnixTime) {
        let texts: [String; 2] = check::rejection(certificate, error, now).into();
        let texts = texts.map(|text| text.chars().take(TEXT_CHARS_MAX).collect::<String>());
        let mut logged = self.logged.lock().unwrap_or_else(PoisonError::into_inner);
        logged.retain(|_, at_s| now.as_secs().abs_diff(*at_s) < REPEAT_S);
        if logged.len() < LOGGED_MAX && !logged.contains_key(&texts) {
            let [subject, cause] = &texts;
            tracing::warn!(subject, cause, "rejected a client certificate");
            logged.insert(texts, now.as_secs());
        }
    }
}

impl ClientCertVerifier for LoggingVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.inner.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.inner.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.inner
            .verify_client_cert(end_entity, intermediates, now)
            .inspect_err(|error| self.log(end_entity, error, now))
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner
            .verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner
            .verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}
