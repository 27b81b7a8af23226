//! Logs the failed calls that an operator has to fix: a certificate that one side does not accept.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use seams::{NetworkError, Peer, RefusalCode};

/// The shortest time between two warnings about one peer.
const INTERVAL: Duration = Duration::from_secs(60);

/// The peers that were warned about within the interval.
#[derive(Default)]
pub(crate) struct Warnings(Mutex<BTreeMap<String, Instant>>);

impl Warnings {
    /// Returns whether the error was logged.
    pub fn failed(&self, to: &Peer, error: &NetworkError) -> bool {
        if !is_about_credentials(error) {
            return false;
        }
        let mut warned = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        warned.retain(|_, at| at.elapsed() < INTERVAL);
        if warned.contains_key(&to.name) {
            return false;
        }
        warned.insert(to.name.clone(), Instant::now());
        tracing::warn!(peer = to.name, address = to.address, %error, "failed to connect to peer");
        true
    }
}

fn is_about_credentials(error: &NetworkError) -> bool {
    match error {
        // The HTTP/2 layer keeps only the text of a TLS error. This match decides only whether to log.
        NetworkError::Unreachable { reason, .. } => {
            reason.contains("certificate") || reason.contains("fatal alert")
        }
        NetworkError::Refused { code, .. } => *code == RefusalCode::Forbidden,
        NetworkError::TimedOut { .. } => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn certificate_errors_are_logged_once_a_minute() {
        let peer = Peer {
            id: 2,
            name: "server-2".into(),
            address: "server-2:6443".into(),
        };
        let warnings = Warnings::default();
        let logged = |reason: &str| {
            let error = NetworkError::Unreachable {
                peer: peer.to_string(),
                reason: reason.into(),
            };
            warnings.failed(&peer, &error)
        };
        let alert = rustls::Error::AlertReceived(rustls::AlertDescription::CertificateExpired);
        let untrusted = rustls::Error::InvalidCertificate(rustls::CertificateError::UnknownIssuer);
        assert!(!logged("Connection refused"));
        assert!(logged(&alert.to_string()));
        assert!(!logged(&untrusted.to_string()));
        tokio::time::sleep(INTERVAL).await;
        assert!(logged(&untrusted.to_string()));
    }
}
