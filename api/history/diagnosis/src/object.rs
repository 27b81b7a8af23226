//! A stored object that is parsed when it is first read.

use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use eventstore::{Key, Object};
use serde_json::Value;
use types::json::items;

/// A Secret stays sealed. Cheap to clone.
#[derive(Clone)]
pub struct Decoded {
    pub stored: Arc<Object>,
    /// See [`crate::resources::has_spec_generation`].
    has_spec_generation: bool,
    value: Arc<OnceLock<Value>>,
}

impl Deref for Decoded {
    type Target = Value;

    fn deref(&self) -> &Value {
        self.value.get_or_init(|| {
            let mut value = self.stored.to_value();
            value["metadata"]["managedFields"].take();
            if !self.has_spec_generation {
                value["metadata"]["generation"].take();
            }
            value
        })
    }
}

impl Decoded {
    pub fn new(stored: Arc<Object>, has_spec_generation: bool) -> Self {
        Self {
            stored,
            has_spec_generation,
            value: Arc::default(),
        }
    }

    pub fn key(&self) -> &Key {
        &self.stored.key
    }

    pub fn resource(&self) -> &str {
        &self.stored.key.resource
    }

    /// In the same namespace.
    pub fn sibling(&self, resource: &str, name: &str) -> Key {
        Key::new(resource, self.key().namespace.clone(), name)
    }

    /// Whether its JSON has this text, which needs no parsing.
    pub fn mentions(&self, text: &str) -> bool {
        past::desired::contains(&self.stored, text)
    }

    pub fn controller(&self) -> Option<&Value> {
        items(&self["metadata"]["ownerReferences"])
            .iter()
            .find(|owner| owner["controller"] == true)
    }

    pub fn template(&self) -> &Value {
        template(self)
    }
}

/// A workload's pod template, or a pod itself.
pub fn template(object: &Value) -> &Value {
    ["/spec/template", "/spec/jobTemplate/spec/template"]
        .iter()
        .find_map(|path| object.pointer(path))
        .unwrap_or(object)
}

/// Init containers first.
pub fn containers(pod: &Value) -> impl Iterator<Item = &Value> {
    ["initContainers", "containers"]
        .into_iter()
        .flat_map(|list| items(&pod["spec"][list]))
}
