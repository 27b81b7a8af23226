//! The encryption of Secrets, and the shredding of their past versions.

use crate::open_enum::open_enum;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

open_enum! {
    /// Whether Secrets are encrypted.
    EncryptionState {
        Off = "off",
        Starting = "starting",
        On = "on",
    }
}

open_enum! {
    /// The holder of a wrapping key.
    KeyProvider {
        KeyFile = "keyFile",
        Kms = "kms",
    }
}

/// Whether and how Secrets are encrypted.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct EncryptionSummary {
    /// Whether Secrets are encrypted.
    pub state: EncryptionState,
    /// The holder of the wrapping key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub provider: Option<KeyProvider>,
    /// The id of the wrapping key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
}

/// The state of the encryption on all members.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Encryption {
    /// Whether and how Secrets are encrypted.
    #[serde(flatten)]
    pub summary: EncryptionSummary,
    /// The number of Secrets.
    pub secrets: usize,
    /// The number of Secrets that are not encrypted.
    pub unencrypted_secrets: usize,
    /// The number of Secrets whose past was shredded.
    pub shredded_names: usize,
    /// The number of the present generation of keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub generation: Option<u64>,
    /// Each member's report.
    pub members: Vec<MemberKeys>,
    /// The generations in this server's keyring, in hexadecimal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub generation_ids: Option<Vec<String>>,
}

/// A member's report on its keys, which servers also send to each other. None of it is secret.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct MemberKeys {
    /// The member's name.
    pub name: String,
    /// Its keyring reflects the rotations and shreds up to this revision.
    pub revision: u64,
    /// The wrapping key of its keyring's file.
    pub key_in_use: Option<String>,
    /// The wrapping key that it would use for a new generation.
    pub newest_key: Option<String>,
    /// The holder of that key.
    pub newest_provider: Option<KeyProvider>,
    /// Why it has no such key.
    pub no_newest_key: Option<String>,
    /// Why it cannot be asked, cannot use its keyring, or could not after a restart.
    pub error: Option<String>,
}

/// The result of a shred.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Shredded {
    /// The Secret's namespace.
    pub namespace: String,
    /// The Secret's name.
    pub name: String,
    /// The revision of the shred.
    pub revision: u64,
    /// Whether the Secret has a current version, which stays readable.
    pub exists: bool,
    /// The number of versions that became unreadable.
    pub shredded_versions: usize,
    /// The number of versions that were never encrypted, and stay readable.
    pub unencrypted_versions: usize,
    /// Each member's progress.
    pub members: Vec<Erasure>,
}

/// Whether a member has erased the shredded keys.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Erasure {
    /// The member's name.
    pub name: String,
    /// If not, it erases them when it catches up.
    pub erased: bool,
    /// Why it has not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<Option<String>>,
}
