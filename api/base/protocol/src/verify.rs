//! Proofs of history: a server's check of its digests, signed checkpoints, and the chain that they cover.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// A line of a verification.
#[derive(Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum VerifyLine {
    /// The last line.
    Done(Verification),
    /// How far the check has come.
    Progress {
        /// The last checked revision.
        revision: u64,
        /// The revision at which the check ends.
        of: u64,
    },
    /// A line of a later release.
    #[schemars(skip)]
    Other {},
}

/// The result of a server's check of its history.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Verification {
    /// Whether all digests are correct.
    pub ok: bool,
    /// On success, if it continued from a checkpoint: that revision. The events up to it were not checked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<u64>,
    /// On success: the number of checked events.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub events: Option<u64>,
    /// On success: the number of checked object versions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub versions: Option<u64>,
    /// The last revision, or the faulty one. Null if the store could not be read.
    pub revision: Option<u64>,
    /// On success: the digest at that revision.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// On failure: the fault.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub what: Option<String>,
}

/// A server's signed statement of the digest at a revision. Users keep these for years, so the fields are frozen.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Checkpoint {
    /// The first line of the signed text.
    pub format: String,
    /// The cluster's id.
    #[schemars(with = "String")]
    pub cluster: Uuid,
    /// The last revision that it covers.
    pub revision: u64,
    /// The digest of history up to and including that revision, in hexadecimal.
    pub digest: String,
    /// When it was signed, in RFC 3339.
    pub time: String,
    /// The signature's algorithm, such as `ES256`.
    pub algorithm: String,
    /// In base64.
    pub signature: String,
    /// The server's certificate, then any intermediates, as DER in base64.
    pub certificates: Vec<String>,
}

/// Events as the digest covers them.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ChainPage {
    /// On the first page: the digest before the first event, in base64.
    pub before: String,
    /// The encoded events, in base64.
    pub events: Vec<String>,
}
