//! The key itself: an ML-KEM768-X25519 identity of age, in an identity file.

use age::pq::{Identity, Recipient};
use age::secrecy::ExposeSecret;
use eventstore::Digest;

/// The private half. It has no `Debug`, so that it is never logged.
pub struct RecoveryKey(Identity);

impl RecoveryKey {
    /// The file in `pki/` through which a new cluster's key reaches the operator. A server reads it only to tell which key it is.
    pub const FILE: &str = "recovery.key";
    /// The file in `pki/` with the public key that a cluster takes if it has none.
    pub const PUBLIC_FILE: &str = "recovery.pub";

    pub fn generate() -> Self {
        Self(Identity::generate())
    }

    /// An error never quotes the text.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let lines = text.lines().map(str::trim);
        let mut lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
        match (lines.next().map(str::parse), lines.next()) {
            (Some(Ok(identity)), None) => Ok(Self(identity)),
            _ => Err("expected exactly one valid line that starts with AGE-SECRET-KEY-PQ-1"),
        }
    }

    pub fn to_file(&self) -> String {
        format!(
            "# The recovery key of a Reckon cluster. Keep it apart from the servers and the backups.\n# id: {}\n{}\n",
            self.id(),
            self.0.to_string().expose_secret()
        )
    }

    pub fn public_key(&self) -> String {
        self.0.to_public().to_string()
    }

    pub fn id(&self) -> String {
        id(&self.public_key())
    }

    pub(super) fn decrypt(&self, file: &[u8]) -> Option<Vec<u8>> {
        age::decrypt(&self.0, file).ok()
    }
}

/// Names a key in messages, because its public half has 2,000 characters.
pub(super) fn id(public_key: &str) -> String {
    format!("{:.16}", Digest::of(&[public_key.as_bytes()]).to_string())
}

/// The canonical form of a public key that can be encrypted to.
pub(super) fn validate(public_key: &str) -> Result<String, String> {
    encrypt(public_key.trim(), b"")?;
    Ok(public_key.trim().to_ascii_lowercase())
}

/// An error never quotes the key, because it may be the private half by mistake.
pub(super) fn encrypt(public_key: &str, plain: &[u8]) -> Result<Vec<u8>, String> {
    const INVALID: &str = "the public key is not a valid post-quantum recipient of age (age1pq1…)";
    let recipient: Recipient = public_key.parse().map_err(|_| INVALID)?;
    // age panics if the key exchange fails.
    let encrypted = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
        age::encrypt(&recipient, plain).ok()
    }));
    Ok(encrypted.ok().flatten().ok_or(INVALID)?)
}
