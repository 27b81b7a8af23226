//! The record of a certificate from `reckon kubeconfig`. Unlike an access record, it is written before the certificate is handed out.

use eventstore::{Digest, Key};
use serde::{Deserialize, Serialize};

/// One hidden object for each user, whose history lists the certificates.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct UserCertificate {
    pub user: String,
    pub groups: Vec<String>,
    pub expires: String,
    /// The digest of its public key.
    pub key: String,
    pub serial: String,
}

impl UserCertificate {
    pub const RESOURCE: &str = eventstore::Hidden::UserCertificates.name();

    pub fn key(user: &str) -> Key {
        Key::new(
            Self::RESOURCE,
            "",
            Digest::of(&[user.as_bytes()]).to_string(),
        )
    }

    pub fn describe(&self) -> String {
        let groups = self
            .groups
            .iter()
            .map(|group| format!(", group {group}"))
            .collect::<String>();
        format!(
            "certificate for user {}{groups}, until {}, serial {}",
            self.user, self.expires, self.serial
        )
    }
}
