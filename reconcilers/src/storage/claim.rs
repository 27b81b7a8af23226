//! What decisions read of a PersistentVolumeClaim.

use super::{AccessModes, annotation};
use crate::world::{CachedObject, World, resource};
use eventstore::{Key, Text};
use serde::Deserialize;
use types::quantity::Quantity;
use types::selector::LabelSelector;

#[derive(Clone, Debug)]
pub struct Claim {
    pub cached: CachedObject,
    /// `Some("")` asks for no class, and None leaves the choice to the cluster.
    pub class: Option<Text>,
    /// Empty if it names none.
    pub volume_name: Text,
    /// The request, in bytes.
    pub size: i64,
    pub access_modes: AccessModes,
    pub is_block: bool,
    pub selector: Option<LabelSelector>,
    pub attributes_class: Text,
    /// The attributes classes in its status: the current one, and the target of a modification. Either may be empty.
    pub applied_attributes_classes: [Text; 2],
    pub phase: Text,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ClaimJson {
    spec: SpecJson,
    status: StatusJson,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct SpecJson {
    storage_class_name: Option<Text>,
    volume_name: Text,
    resources: ResourcesJson,
    access_modes: AccessModes,
    volume_mode: Text,
    selector: Option<LabelSelector>,
    volume_attributes_class_name: Text,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ResourcesJson {
    requests: StorageJson,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct StorageJson {
    storage: Option<Quantity>,
}

impl StorageJson {
    pub(super) fn bytes(&self) -> i64 {
        self.storage.as_ref().map_or(0, Quantity::value).max(0)
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct StatusJson {
    phase: Text,
    current_volume_attributes_class_name: Text,
    modify_volume_status: ModifyJson,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ModifyJson {
    target_volume_attributes_class_name: Text,
}

impl Claim {
    /// The error is the text for `Waiting::Unreadable`.
    pub fn read(cached: &CachedObject) -> Result<Self, String> {
        let ClaimJson { spec, status } = cached.decode(|json| serde_json::from_slice(json))?;
        let annotated = cached.meta.annotations.get(annotation::CLASS).cloned();
        Ok(Self {
            cached: cached.clone(),
            class: annotated.or(spec.storage_class_name),
            volume_name: spec.volume_name,
            size: spec.resources.requests.bytes(),
            access_modes: spec.access_modes,
            is_block: spec.volume_mode == "Block",
            selector: spec.selector,
            attributes_class: spec.volume_attributes_class_name,
            applied_attributes_classes: [
                status.current_volume_attributes_class_name,
                status
                    .modify_volume_status
                    .target_volume_attributes_class_name,
            ],
            phase: status.phase,
        })
    }

    /// None if it is absent or unreadable.
    pub fn get(world: &World, key: &Key) -> Option<Self> {
        Self::read(world.get(key)?).ok()
    }

    pub fn key(&self) -> &Key {
        &self.cached.object.key
    }

    /// Empty if it has none.
    pub fn class_name(&self) -> &str {
        self.class.as_deref().unwrap_or_default()
    }

    /// The key of the volume that it names.
    pub fn volume_key(&self) -> Option<Key> {
        let name = &self.volume_name;
        (!name.is_empty()).then(|| Key::new(resource::PERSISTENT_VOLUMES, "", name.clone()))
    }

    /// Whether it has ever been bound.
    pub fn is_bind_completed(&self) -> bool {
        self.cached
            .meta
            .annotation(annotation::BIND_COMPLETED)
            .is_some()
    }

    pub fn selected_node(&self) -> Option<&str> {
        self.cached.meta.annotation(annotation::SELECTED_NODE)
    }

    /// Checks that this claim was created for an ephemeral volume of the pod. The error is Kubernetes' message.
    pub fn check_owner(&self, pod: &CachedObject) -> Result<(), String> {
        if self.cached.meta.controller_uid() == Some(pod.object.uid()) {
            return Ok(());
        }
        let (namespace, name, pod) = (
            &self.key().namespace,
            &self.key().name,
            &pod.object.key.name,
        );
        Err(format!(
            "PVC {namespace}/{name} was not created for pod {namespace}/{pod} (pod is not owner)"
        ))
    }
}
