//! The flags of the built-in signers of CertificateSigningRequests.

use security::config::SigningConfig;

use client::input::duration;

/// The least that a request may ask for.
const DURATION_MIN_S: u64 = 600;

#[derive(clap::Args)]
pub struct SigningArgs {
    /// The longest lifetime of a certificate that is issued for a CertificateSigningRequest [default: 365d]
    #[arg(long, value_name = "DURATION", value_parser = lifetime)]
    cluster_signing_duration: Option<u64>,
}

fn lifetime(text: &str) -> Result<u64, String> {
    match duration::seconds(text)? {
        ..DURATION_MIN_S => Err("it must be at least 10m".to_owned()),
        seconds => Ok(seconds),
    }
}

impl SigningArgs {
    pub fn config(&self) -> SigningConfig {
        let duration = self.cluster_signing_duration;
        duration.map_or_else(SigningConfig::default, |duration_s| SigningConfig {
            duration_s,
        })
    }

    pub fn flags(&self) -> Vec<(&'static str, Option<String>)> {
        let duration = self.cluster_signing_duration;
        Vec::from_iter(duration.map(|it| ("--cluster-signing-duration", Some(it.to_string()))))
    }
}
