//! What Argo CD and Flux record about a change: its manager, and the commit or the person behind it.

use crate::open_enum::open_enum;
use crate::{Actor, Key};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The manager that made a change, and why it did.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ManagedBy {
    /// `Argo CD` or `Flux`.
    pub tool: String,
    /// `Application`, `ApplicationSet`, `Kustomization` or `HelmRelease`.
    pub kind: String,
    /// The manager. Its namespace may be empty if it is in another cluster.
    pub manager: Key,
    /// The managers above it that passed the change down, the nearest first. The other fields are those of the last.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub through: Vec<Key>,
    /// Why the change was made.
    pub reason: ManagedReason,
    /// What was synced. Only a caller who may read the manager gets it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sources: Vec<SyncedSource>,
    /// The edit, deletion or drift, if the caller may read it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<ManagedCause>,
    /// All this, for people.
    pub text: String,
}

open_enum! {
    /// A new revision of a source; an edit or the deletion of the manager; a drift that it corrected; a sync without any of these; or unknown, because the manager cannot be read.
    ManagedReason {
        Commit = "commit",
        Edit = "edit",
        Deletion = "deletion",
        Drift = "drift",
        Sync = "sync",
        Unknown = "unknown",
    }
}

/// One source of a sync.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct SyncedSource {
    /// Its URL, without credentials. Empty if it is not known.
    pub repository: String,
    /// The folder in a repository or an artifact.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// The name of a chart.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub chart: Option<String>,
    /// The branch's head, or the version of a chart or an artifact.
    pub revision: String,
    /// The revision of the sync before.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous: Option<String>,
    /// `git log OLD..NEW -- PATH`, which lists the commits that the sync brought.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
}

/// The change in this cluster that made a manager write.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ManagedCause {
    /// The event's revision.
    pub revision: u64,
    /// In RFC 3339.
    pub time: String,
    /// Its author.
    pub actor: Actor,
    /// The manager, its source or an object with its values; for a drift, the object that drifted.
    pub key: Key,
}
