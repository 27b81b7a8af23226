//! The parts of a server that the routes for members, joins and certificates need.

use apiserver::secrets::KeyFile;
use security::authority::CurrentTrust;
use security::revocation::Connections;

pub(crate) struct Settings {
    pub trust: CurrentTrust,
    pub connections: Connections,
    /// The flags with which a joining server behaves like this one.
    pub flags: Vec<String>,
    pub secrets_key_file: Option<KeyFile>,
}

impl Settings {
    /// The contents of the key file, for a server that joins with a token.
    pub fn secrets_key(&self) -> Option<String> {
        Some(self.secrets_key_file.as_ref()?.text().ok()?.to_string())
    }

    /// The cluster's CA bundle.
    pub fn ca_pem(&self) -> String {
        self.trust.borrow().ca_pem.clone()
    }
}
