//! A pod's volumes and its containers' mounts of them.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

use super::{FieldRef, ResourceFieldRef};
use crate::quantity::Quantity;

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct VolumeMount {
    pub name: String,
    pub mount_path: String,
    pub read_only: bool,
    pub sub_path: String,
    pub sub_path_expr: String,
    pub mount_propagation: String,
    pub recursive_read_only: String,
}

/// A claim with `volumeMode: Block`, as a device of a container.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct VolumeDevice {
    pub name: String,
    pub device_path: String,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Volume {
    pub name: String,
    pub empty_dir: Option<EmptyDir>,
    pub host_path: Option<HostPath>,
    pub config_map: Option<ConfigMapVolume>,
    pub secret: Option<SecretVolume>,
    pub projected: Option<Projected>,
    #[serde(rename = "downwardAPI")]
    pub downward_api: Option<DownwardVolume>,
    pub persistent_volume_claim: Option<ClaimVolume>,
    pub ephemeral: Option<EphemeralVolume>,
    pub image: Option<Box<ImageVolume>>,
    pub nfs: Option<Box<NfsVolume>>,
    pub csi: Option<Box<CsiVolume>>,
    pub gce_persistent_disk: Option<Box<Disk>>,
    pub aws_elastic_block_store: Option<Box<Disk>>,
    pub iscsi: Option<Box<Disk>>,
    pub rbd: Option<Box<Disk>>,
}

impl Volume {
    /// The name of the PersistentVolumeClaim behind this volume of the named pod, if it has one.
    pub fn claim_name(&self, pod_name: &str) -> Option<String> {
        match (&self.persistent_volume_claim, &self.ephemeral) {
            (Some(claim), _) => Some(claim.claim_name.clone()),
            (None, Some(_)) => Some(format!("{pod_name}-{}", self.name)),
            (None, None) => None,
        }
    }

    /// The sources of a projected volume. Any other has none.
    pub fn projections(&self) -> impl Iterator<Item = &ProjectedSource> {
        self.projected.iter().flat_map(|it| &it.sources)
    }
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ClaimVolume {
    pub claim_name: String,
    pub read_only: bool,
}

/// A generic ephemeral volume (KEP-1698). Its claim is created from the template in the pod's JSON, and must be owned by the pod.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
pub struct EphemeralVolume {}

/// An inline CSI volume, which lives as long as its pod. The server resolves its Secret.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct CsiVolume {
    pub driver: String,
    pub read_only: bool,
    pub fs_type: String,
    pub volume_attributes: BTreeMap<String, String>,
}

/// The files of an OCI image, read-only (KEP-4639).
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ImageVolume {
    pub reference: String,
    pub pull_policy: Option<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct NfsVolume {
    pub server: String,
    pub path: String,
    pub read_only: bool,
}

/// The identity of a network disk that a pod names directly.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Disk {
    #[serde(alias = "pdName", alias = "volumeID", alias = "iqn", alias = "image")]
    pub id: String,
    /// RBD only.
    pub pool: String,
    /// RBD only.
    pub monitors: Vec<String>,
    pub read_only: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct EmptyDir {
    pub medium: String,
    pub size_limit: Option<Quantity>,
    /// The permission bits of the directory, with the sticky bit.
    pub mode: Option<i64>,
}

impl EmptyDir {
    pub fn is_in_memory(&self) -> bool {
        self.medium == "Memory"
    }
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct HostPath {
    pub path: String,
    #[serde(rename = "type")]
    pub kind: String,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ConfigMapVolume {
    pub name: String,
    pub items: Vec<Item>,
    pub default_mode: Option<u32>,
    pub default_user: Option<i64>,
    pub optional: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SecretVolume {
    /// `secretName` in a volume, `name` in a projection.
    #[serde(alias = "name")]
    pub secret_name: String,
    pub items: Vec<Item>,
    pub default_mode: Option<u32>,
    pub default_user: Option<i64>,
    pub optional: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Item {
    pub key: String,
    pub path: String,
    pub mode: Option<u32>,
    pub user: Option<i64>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Projected {
    pub sources: Vec<ProjectedSource>,
    pub default_mode: Option<u32>,
    pub default_user: Option<i64>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ProjectedSource {
    pub config_map: Option<ConfigMapVolume>,
    pub secret: Option<SecretVolume>,
    #[serde(rename = "downwardAPI")]
    pub downward_api: Option<DownwardVolume>,
    pub service_account_token: Option<Value>,
    pub cluster_trust_bundle: Option<Value>,
    pub pod_certificate: Option<Value>,
}

impl ProjectedSource {
    /// The owner that a token, a trust bundle or a certificate names for its files.
    pub fn credential_user(&self) -> Option<i64> {
        let credential = [
            &self.service_account_token,
            &self.cluster_trust_bundle,
            &self.pod_certificate,
        ];
        credential.into_iter().flatten().next()?["user"].as_i64()
    }
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct DownwardVolume {
    pub items: Vec<DownwardItem>,
    pub default_mode: Option<u32>,
    pub default_user: Option<i64>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct DownwardItem {
    pub path: String,
    pub field_ref: Option<FieldRef>,
    pub resource_field_ref: Option<ResourceFieldRef>,
    pub mode: Option<u32>,
    pub user: Option<i64>,
}
