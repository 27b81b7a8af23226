//! What only a mirror of another cluster answers.

use crate::Key;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The state of a recording.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct MirrorStatus {
    /// The URL of the recorded cluster.
    pub source: String,
    /// The resources and API groups that are not recorded or not served, each with the reason.
    pub omitted: BTreeMap<String, String>,
    /// Oldest first.
    pub gaps: Vec<MirrorGap>,
}

/// A period in which the recording may differ from its source.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct MirrorGap {
    /// In RFC 3339.
    pub from: String,
    /// Null while the gap lasts.
    pub to: Option<String>,
    /// The first revision in the gap.
    pub from_revision: u64,
    /// The last one. Null while the gap lasts.
    pub to_revision: Option<u64>,
    /// Empty for all.
    pub resources: BTreeSet<String>,
    /// Whether changes may be missing. Otherwise they were only recorded late.
    pub lossy: bool,
    /// The first cause.
    pub reason: String,
}

/// How to carry out a restore or an undo in a mirror's source.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Manifests {
    /// For a client-side `kubectl apply`, in order. An object that must lose a field is first listed with that field.
    pub apply: Vec<Value>,
    /// The objects to delete afterwards.
    pub delete: Vec<Key>,
    /// Whether some of those are replaced, so that the manifests must be applied once more.
    pub replaces: bool,
}

/// What kube-apiserver sends to an audit webhook.
#[derive(Debug, Deserialize, JsonSchema)]
pub struct AuditBatch<T = Value> {
    /// Events of `audit.k8s.io/v1`.
    pub items: Vec<T>,
}

/// The answer to a batch of audit events.
#[derive(Debug, Serialize, JsonSchema)]
pub struct AuditReceipt {
    /// The number of successful writes among them.
    pub writes: usize,
}
