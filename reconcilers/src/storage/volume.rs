//! What decisions read of a PersistentVolume, and whether it fits a claim.

use super::claim::StorageJson;
use super::{AccessModes, Claim, annotation};
use crate::world::{CachedObject, NodeTerm, World, resource};
use eventstore::{Key, Text};
use serde::Deserialize;
use types::pod::NodeSelector;

#[derive(Clone, Debug)]
pub struct Volume {
    pub cached: CachedObject,
    /// Empty if it has none.
    pub class: Text,
    /// The capacity, in bytes.
    pub size: i64,
    pub access_modes: AccessModes,
    pub is_block: bool,
    pub attributes_class: Text,
    pub claim_ref: Option<ClaimRef>,
    pub reclaim_policy: Text,
    /// A node can reach the volume if it matches one of the terms. None: every node can.
    pub node_terms: Option<Vec<NodeTerm>>,
    pub csi: Option<CsiSource>,
    pub phase: Text,
    /// Why it is in the phase Failed.
    pub message: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct ClaimRef {
    pub namespace: Text,
    pub name: Text,
    /// Empty while the volume is only reserved for a claim of this name.
    pub uid: String,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct CsiSource {
    pub driver: Text,
    pub volume_handle: Text,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct VolumeJson {
    spec: SpecJson,
    status: StatusJson,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct SpecJson {
    storage_class_name: Text,
    capacity: StorageJson,
    access_modes: AccessModes,
    volume_mode: Text,
    volume_attributes_class_name: Text,
    claim_ref: Option<ClaimRef>,
    persistent_volume_reclaim_policy: Text,
    node_affinity: AffinityJson,
    csi: Option<CsiSource>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct AffinityJson {
    required: Option<NodeSelector>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct StatusJson {
    phase: Text,
    message: String,
}

impl ClaimRef {
    pub fn key(&self) -> Key {
        let (namespace, name) = (self.namespace.clone(), self.name.clone());
        Key::new(resource::PERSISTENT_VOLUME_CLAIMS, namespace, name)
    }

    /// Whether it has the claim's uid, and not only its name.
    pub fn has_uid_of(&self, claim: &CachedObject) -> bool {
        self.uid == claim.object.uid().to_string()
    }
}

impl Volume {
    /// The error is the text for `Waiting::Unreadable`.
    pub fn read(cached: &CachedObject) -> Result<Self, String> {
        let VolumeJson { spec, status } = cached.decode(|json| serde_json::from_slice(json))?;
        let annotated = cached.meta.annotations.get(annotation::CLASS).cloned();
        let required = spec.node_affinity.required;
        Ok(Self {
            cached: cached.clone(),
            class: annotated.unwrap_or(spec.storage_class_name),
            size: spec.capacity.bytes(),
            access_modes: spec.access_modes,
            is_block: spec.volume_mode == "Block",
            attributes_class: spec.volume_attributes_class_name,
            claim_ref: spec.claim_ref,
            reclaim_policy: spec.persistent_volume_reclaim_policy,
            node_terms: required.map(|required| required.node_selector_terms),
            csi: spec.csi,
            phase: status.phase,
            message: status.message,
        })
    }

    /// None if it is absent or unreadable.
    pub fn get(world: &World, key: &Key) -> Option<Self> {
        Self::read(world.get(key)?).ok()
    }

    pub fn key(&self) -> &Key {
        &self.cached.object.key
    }

    pub fn name(&self) -> &Text {
        &self.key().name
    }

    /// Whether its `claimRef` names this claim, and not an earlier one of the same name.
    pub fn is_reserved_for(&self, claim: &Claim) -> bool {
        self.claim_ref.as_ref().is_some_and(|reference| {
            reference.key() == *claim.key()
                && (reference.uid.is_empty() || reference.has_uid_of(&claim.cached))
        })
    }

    /// Checks everything that a claim asks for, except its selector. The error is Kubernetes' message.
    pub fn check_fit(&self, claim: &Claim) -> Result<(), String> {
        self.check_fit_as(claim, &self.class)
    }

    /// Whether the volume is reserved for the claim and can serve it. A reservation overrides the class and the selector.
    pub fn is_pre_bound_to(&self, claim: &Claim) -> bool {
        self.is_reserved_for(claim) && self.check_fit_as(claim, claim.class_name()).is_ok()
    }

    fn check_fit_as(&self, claim: &Claim, class: &str) -> Result<(), String> {
        if self.cached.object.is_terminating() {
            return Err(format!(
                "the volume is marked for deletion \"{}\"",
                self.name()
            ));
        }
        let mismatches = [
            (self.size < claim.size, "requested PV is too small"),
            (
                class != claim.class_name(),
                "storageClassName does not match",
            ),
            (
                self.attributes_class != claim.attributes_class,
                "volumeAttributesClassName does not match",
            ),
            (self.is_block != claim.is_block, "incompatible volumeMode"),
            (
                !self.access_modes.contains(claim.access_modes),
                "incompatible accessMode",
            ),
        ];
        let first = mismatches.into_iter().find(|(differs, _)| *differs);
        first.map_or(Ok(()), |(_, message)| Err(message.to_owned()))
    }
}
