//! The recovery key, and whether the cluster can be recovered from its archive.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Whether the archive and the recovery key would bring the cluster back.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct RecoveryStatus {
    /// If not, `reason` says why.
    pub recoverable: bool,
    /// The time of the last event that can be recovered, in RFC 3339.
    pub up_to: Option<String>,
    /// That event's revision.
    pub revision: Option<u64>,
    /// Why the cluster is not recoverable, with the remedy.
    pub reason: Option<String>,
    /// The id of the recovery key, which its file has in a comment.
    pub key_id: Option<String>,
    /// The last time that a server read the archive back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proof: Option<RecoveryProof>,
    /// Why the recovery key does not count as collected, with the remedy. While this is present, the cluster is not recoverable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uncollected_key: Option<String>,
    /// The warnings of all servers that answer this one.
    pub warnings: Vec<RecoveryWarning>,
}

/// What a server has checked by reading the archive. It does not cover the recovery key, which no server has.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct RecoveryProof {
    /// The server's name.
    pub server: String,
    /// When it last found all files that a recovery needs, in RFC 3339. It has read each of them.
    pub read_at: String,
    /// When it last folded them, and got its own state.
    pub folded_at: Option<String>,
}

impl std::fmt::Display for RecoveryProof {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{} read the archive back at {}, and ",
            self.server, self.read_at
        )?;
        match &self.folded_at {
            Some(time) => write!(f, "compared its objects with its own at {time}")?,
            None => f.write_str("has not yet compared its objects with its own")?,
        }
        f.write_str("; only 'reckon backup verify --recovery-key-file' can test the recovery key")
    }
}

/// A problem with a server's key files, or with the archive.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct RecoveryWarning {
    /// The server's name.
    pub server: String,
    /// The problem, with the remedy.
    pub message: String,
}

/// Sets the recovery key.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RecoveryKeyRequest {
    /// Its public half: a post-quantum recipient of age, `age1pq1…`.
    pub public_key: String,
    /// Allows it to replace another key.
    #[serde(default)]
    pub replace: bool,
}

/// The recovery key that was set.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct NewRecoveryKey {
    /// Its id.
    pub key_id: String,
    /// What else the operator should do.
    pub warnings: Vec<String>,
}
