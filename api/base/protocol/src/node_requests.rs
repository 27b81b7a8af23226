//! What the pods on a node request of it.

use crate::Key;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The requests that the scheduler counts against a node. They include sidecars, init containers, pod-level requests and overhead.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct NodeRequests {
    /// The revision at which the pods were read.
    pub revision: u64,
    /// The sum for the unfinished pods of all namespaces. Null for a caller who may not list those.
    pub total: Option<Requested>,
    /// The unfinished pods in the request's namespace, or in all.
    pub pods: Vec<PodRequests>,
}

/// One pod's share of a node.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct PodRequests {
    /// The pod.
    pub key: Key,
    /// What it requests.
    pub requested: Requested,
}

/// Amounts of CPU and memory.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Requested {
    /// In cores.
    pub cpu: f64,
    /// In bytes.
    pub memory: f64,
}
