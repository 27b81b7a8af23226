//! Static pods: pods that the agent runs from manifests on its own disk, with or without a server.
//!
//! `manifests` reads them, and `mirror` keeps a read-only copy of each in the API. A pod's uid is a digest of its manifest, so an edit
//! replaces the pod and a restart of the agent does not.

pub(crate) mod manifests;
pub(crate) mod mirror;

use std::path::PathBuf;

use serde_json::Value;
use types::pod::Pod;

/// Applies the API's defaults and validation to a pod, and refuses one that refers to API objects. The binary supplies it, because this
/// package does not know the API's kinds.
pub type Validate = fn(Value) -> Result<Value, String>;

#[derive(Clone)]
pub struct StaticPodsConfig {
    /// A manifest, or a directory of them.
    pub path: PathBuf,
    pub validate: Validate,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct StaticPod {
    pub namespace: String,
    pub name: String,
    pub uid: String,
    /// The whole pod, without a status.
    pub object: Value,
}

impl StaticPod {
    /// The name must match too: whoever creates a pod chooses its annotations, and must not reach a pod of another namespace by them.
    pub fn is_mirrored_by(&self, pod: &Pod) -> bool {
        mirror::mirrored_uid(pod) == Some(self.uid.as_str())
            && pod.metadata.name == self.name
            && pod.metadata.namespace == self.namespace
    }
}
