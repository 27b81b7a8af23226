//! A bundle: what one server has that a recovery needs and the log lacks. Its file is JSON, encrypted with age.

use super::RecoveryKey;
use bytes::Bytes;
use eventstore::Digest;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// It has no `Debug`, so that its keys are never logged.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Bundle {
    pub settings: ServerSettings,
    /// The contents of `settings.file_flags`, by flag.
    pub files: BTreeMap<String, String>,
    pub ca_certificate: String,
    pub ca_key: Option<String>,
    /// Only the key file's line that is in use: an older one would open copies of the keyring from before a shred.
    pub secrets_key: Option<String>,
    /// Present once the log holds the cluster's settings.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shared: Option<SharedSettings>,
}

/// What a recovery needs beside the object ClusterSettings.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SharedSettings {
    /// The cluster's flags among `settings` that differ from the object. A recovery leaves the others out.
    pub overrides: Vec<String>,
    /// The contents of the credential files that the settings name, by path.
    pub files: BTreeMap<String, String>,
}

/// How a server was started.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ServerSettings {
    pub name: String,
    /// `host:port`
    pub advertise: String,
    pub data_dir: String,
    /// Long flags without their dashes. A switch has no value.
    pub flags: BTreeMap<String, Vec<String>>,
    /// The flags that name a configuration file, with its path.
    pub file_flags: BTreeMap<String, String>,
    /// The paths of `--ca`, `--cert` and `--key`.
    pub certificate_flags: BTreeMap<String, String>,
}

impl Bundle {
    /// A longer file is no bundle, and is not read.
    pub const MAX_BYTES: u64 = 8 << 20;

    /// None: it is for another key, or damaged.
    pub fn open(file: &[u8], key: &RecoveryKey) -> Option<Self> {
        serde_json::from_slice(&key.decrypt(file)?).ok()
    }

    pub fn seal(&self, public_key: &str) -> Result<Bytes, String> {
        super::key::encrypt(public_key, &self.to_json()).map(Bytes::from)
    }

    /// Tells whether sealing again would change anything, which the randomized ciphertext does not.
    pub(super) fn fingerprint(&self, public_key: &str) -> Digest {
        Digest::of(&[public_key.as_bytes(), &self.to_json()])
    }

    /// The digest of the CA's certificate and key. None: it has no such key.
    pub fn ca_digest(&self) -> Option<String> {
        let key = self.ca_key.as_ref()?;
        Some(Digest::of(&[self.ca_certificate.as_bytes(), key.as_bytes()]).to_string())
    }

    fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a bundle has only string keys")
    }
}

/// The bundles that the log names at one revision, for a writer of backups.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BundleSet {
    /// The revision of the record.
    pub revision: u64,
    /// By file name. None: the server that was asked has no copy.
    pub files: BTreeMap<String, Option<Bytes>>,
}
