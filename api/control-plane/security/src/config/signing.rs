//! The settings of the built-in signers of CertificateSigningRequests.

#[derive(Clone, Debug)]
pub struct SigningConfig {
    /// The longest lifetime of a certificate.
    pub duration_s: u64,
}

impl Default for SigningConfig {
    fn default() -> Self {
        Self {
            duration_s: 365 * 86_400,
        }
    }
}
