//! What decisions read of a StorageClass.

use crate::world::{CachedObject, World, resource};
use eventstore::{Key, Text};
use serde::Deserialize;
use std::cmp::Reverse;

const IS_DEFAULT: [&str; 2] = [
    "storageclass.kubernetes.io/is-default-class",
    "storageclass.beta.kubernetes.io/is-default-class",
];

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Class {
    pub provisioner: Text,
    volume_binding_mode: Text,
    allowed_topologies: Vec<TopologyTerm>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct TopologyTerm {
    match_label_expressions: Vec<TopologyLabel>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
struct TopologyLabel {
    key: Text,
    values: Vec<Text>,
}

impl Class {
    /// None if it is absent or unreadable.
    pub fn get(world: &World, name: &str) -> Option<Self> {
        let cached = world.get(&Key::new(resource::STORAGE_CLASSES, "", name))?;
        cached.decode(|json| serde_json::from_slice(json)).ok()
    }

    /// The name of the newest class that is marked as the default.
    pub fn default_name(world: &World) -> Option<Text> {
        let classes = world.list(resource::STORAGE_CLASSES, None);
        let newest = classes
            .filter(|class| Self::is_default(class))
            .min_by_key(|class| Reverse(class.object.stamps.created))?;
        Some(newest.object.key.name.clone())
    }

    pub fn is_default(class: &CachedObject) -> bool {
        IS_DEFAULT
            .iter()
            .any(|name| class.meta.annotation(name) == Some("true"))
    }

    pub fn waits_for_first_consumer(&self) -> bool {
        self.volume_binding_mode == "WaitForFirstConsumer"
    }

    /// Whether `allowedTopologies` permits a volume for this node.
    pub fn allows(&self, node: &CachedObject) -> bool {
        let has = |label: &TopologyLabel| {
            let value = node.meta.labels.get(&label.key);
            value.is_some_and(|value| label.values.contains(value))
        };
        let holds = |term: &TopologyTerm| {
            !term.match_label_expressions.is_empty() && term.match_label_expressions.iter().all(has)
        };
        self.allowed_topologies.is_empty() || self.allowed_topologies.iter().any(holds)
    }
}
