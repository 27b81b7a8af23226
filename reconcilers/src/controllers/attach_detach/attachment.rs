//! What decisions read of a VolumeAttachment, and its name.

use crate::world::{CachedObject, Index, resource};
use eventstore::{Key, Text};
use serde::Deserialize;
use sha2::{Digest, Sha256};

pub(super) const ATTACHMENTS_BY_VOLUME: Index = Index {
    resource: resource::VOLUME_ATTACHMENTS,
    name: "attached-volume",
    keys: |cached| Vec::from_iter(Attachment::read(cached).map(|attachment| attachment.volume)),
};

pub(super) const ATTACHMENTS_BY_NODE: Index = Index {
    resource: resource::VOLUME_ATTACHMENTS,
    name: "attached-node",
    keys: |cached| Vec::from_iter(Attachment::read(cached).map(|attachment| attachment.node)),
};

/// The name that Kubernetes gives it. Some drivers compute it themselves.
pub fn attachment_name(driver: &str, handle: &str, node: &str) -> String {
    let digest = Sha256::digest(format!("{handle}{driver}{node}"));
    format!("csi-{}", hex::encode(digest))
}

pub(super) struct Attachment {
    pub cached: CachedObject,
    pub node: Text,
    /// The name of its PersistentVolume.
    pub volume: Text,
    pub is_attached: bool,
    pub attach_error: Option<String>,
    pub detach_error: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct AttachmentJson {
    spec: SpecJson,
    status: StatusJson,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct SpecJson {
    node_name: Text,
    source: SourceJson,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct SourceJson {
    persistent_volume_name: Option<Text>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct StatusJson {
    attached: bool,
    attach_error: Option<ErrorJson>,
    detach_error: Option<ErrorJson>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ErrorJson {
    message: String,
}

impl Attachment {
    /// None if it is unreadable, or names no PersistentVolume.
    pub fn read(cached: &CachedObject) -> Option<Self> {
        let json = cached.decode(|json| serde_json::from_slice::<AttachmentJson>(json));
        let AttachmentJson { spec, status } = json.ok()?;
        Some(Self {
            cached: cached.clone(),
            node: spec.node_name,
            volume: spec.source.persistent_volume_name?,
            is_attached: status.attached,
            attach_error: status.attach_error.map(|error| error.message),
            detach_error: status.detach_error.map(|error| error.message),
        })
    }

    pub fn volume_key(&self) -> Key {
        Key::new(resource::PERSISTENT_VOLUMES, "", self.volume.clone())
    }

    /// Whether it is the controller's attachment for this volume. One with another name is a user's, and is left alone.
    pub fn is_for(&self, driver: &str, handle: &str) -> bool {
        self.cached.object.key.name.as_str() == attachment_name(driver, handle, &self.node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_is_a_digest_of_handle_driver_and_node() {
        // The SHA-256 of "abc".
        assert_eq!(
            attachment_name("b", "a", "c"),
            "csi-ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"
        );
    }
}
