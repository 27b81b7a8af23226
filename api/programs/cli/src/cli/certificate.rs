//! The check of a server's or an agent's own certificate at start, and the pace of its renewal.

use std::time::Duration;

use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, UnixTime};
use security::authority::check::{self, Usage};
use security::authority::renewal::Due;

use super::join::Files;

const RETRY_MIN_S: i64 = 10;
const RETRY_MAX_S: i64 = 3_600;

/// The time until the next attempt at a renewal, or until the next check if none is due.
pub fn retry_after(due: Option<Due>) -> Duration {
    let seconds = match due {
        Some(Due::Expiring { left_s, .. }) => (left_s / 10).clamp(RETRY_MIN_S, RETRY_MAX_S),
        Some(Due::OtherAuthority) | None => RETRY_MIN_S,
    };
    Duration::from_secs(seconds as u64)
}

pub fn common_name(files: &Files) -> Option<String> {
    let der = CertificateDer::from_pem_file(&files.cert).ok()?;
    let (_, certificate) = x509_parser::parse_x509_certificate(&der).ok()?;
    let name = certificate.subject().iter_common_name().next()?;
    name.as_str().ok().map(str::to_owned)
}

/// Logs each mismatch and lets the process start: a lone server works without some names, and an agent keeps its pods running.
pub fn report_mismatches(files: &Files, usage: Usage) {
    // A file that cannot be read stops the start where it is loaded.
    let (Ok(chain), Ok(ca)) = (std::fs::read(&files.cert), std::fs::read(&files.ca)) else {
        return;
    };
    for cause in check::mismatches(&chain, &ca, usage, UnixTime::now()) {
        tracing::error!(file = %files.cert.display(), cause, "certificate check failed");
    }
}
