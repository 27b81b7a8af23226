//! The ConfigMaps, Secrets, claims, PersistentVolumes and RuntimeClasses received from the server, for `env` and `volumes`. The node loop bounds their number.
//!
//! A pod waits for an object that has not arrived yet. It fails on one that does not exist, unless the reference is optional.

use std::collections::BTreeMap;
use std::sync::{Arc, RwLock};

use base64::Engine;
use serde_json::Value;
use thiserror::Error;
use types::pod::Pod;
use types::pod::references::CLAIMS;
pub use types::pod::references::RUNTIME_CLASSES;

use crate::session::ObjectKey;

/// Keys and bytes of one ConfigMap or Secret.
pub type Data = BTreeMap<String, Vec<u8>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    ConfigMap,
    Secret,
}

impl Source {
    fn resource(self) -> &'static str {
        match self {
            Source::ConfigMap => "configmaps",
            Source::Secret => "secrets",
        }
    }

    pub fn word(self) -> &'static str {
        match self {
            Source::ConfigMap => "configmap",
            Source::Secret => "secret",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Missing {
    /// The server has not said yet whether it exists.
    #[error("{0} \"{1}\" has not arrived yet")]
    NotYet(&'static str, String),
    #[error("{0} \"{1}\" not found")]
    NotFound(&'static str, String),
    #[error("couldn't find key {2} in {0} {1}")]
    NoKey(&'static str, String, String),
}

const VOLUMES: &str = "persistentvolumes";

#[derive(Clone)]
enum Held {
    Data(Arc<Data>),
    Whole(Arc<Value>),
    Absent,
}

#[derive(Clone, Default)]
pub struct Objects(Arc<RwLock<BTreeMap<ObjectKey, Held>>>);

fn object_key(resource: &str, namespace: &str, name: &str) -> ObjectKey {
    ObjectKey {
        resource: resource.to_owned(),
        namespace: namespace.to_owned(),
        name: name.to_owned(),
    }
}

impl Objects {
    /// Gives the number of objects held.
    pub fn set(&self, key: ObjectKey, object: Option<&Value>) -> usize {
        let data = match (object, key.resource.as_str()) {
            (None, _) => Held::Absent,
            (Some(object), CLAIMS | VOLUMES | RUNTIME_CLASSES) => {
                Held::Whole(Arc::new(object.clone()))
            }
            (Some(object), resource) => Held::Data(Arc::new(read(resource, object))),
        };
        let mut held = self
            .0
            .write()
            .expect("no holder of this lock can panic: it only moves values");
        held.insert(key, data);
        held.len()
    }

    pub fn contains(&self, key: &ObjectKey) -> bool {
        self.held(key).is_some()
    }

    pub fn get(&self, source: Source, namespace: &str, name: &str) -> Result<Arc<Data>, Missing> {
        match self.held(&object_key(source.resource(), namespace, name)) {
            None => Err(Missing::NotYet(source.word(), name.to_owned())),
            Some(Held::Data(data)) => Ok(data),
            Some(_) => Err(Missing::NotFound(source.word(), name.to_owned())),
        }
    }

    pub fn claim(&self, namespace: &str, name: &str) -> Result<Arc<Value>, Missing> {
        self.whole("persistentvolumeclaim", object_key(CLAIMS, namespace, name))
    }

    pub fn persistent_volume(&self, name: &str) -> Result<Arc<Value>, Missing> {
        self.whole("persistentvolume", object_key(VOLUMES, "", name))
    }

    pub fn runtime_class(&self, name: &str) -> Result<Arc<Value>, Missing> {
        let key = object_key(RUNTIME_CLASSES, "", name);
        self.whole("runtimeclass.node.k8s.io", key)
    }

    fn whole(&self, word: &'static str, key: ObjectKey) -> Result<Arc<Value>, Missing> {
        match self.held(&key) {
            None => Err(Missing::NotYet(word, key.name)),
            Some(Held::Whole(object)) => Ok(object),
            Some(_) => Err(Missing::NotFound(word, key.name)),
        }
    }

    fn held(&self, key: &ObjectKey) -> Option<Held> {
        let held = self
            .0
            .read()
            .expect("no holder of this lock can panic: it only moves values");
        held.get(key).cloned()
    }

    /// All that a pod needs: its references, its claims, and the volumes that those name.
    pub fn needed_by(&self, pod: &Pod) -> Vec<ObjectKey> {
        let mut keys = Vec::new();
        for reference in &pod.references {
            let namespace = reference.namespace(&pod.metadata.namespace);
            keys.push(object_key(reference.resource, namespace, &reference.name));
            if reference.resource == CLAIMS
                && let Ok(claim) = self.claim(namespace, &reference.name)
                && let Some(volume) = claim["spec"]["volumeName"].as_str()
            {
                keys.push(object_key(VOLUMES, "", volume));
            }
        }
        keys
    }

    /// As `get`, but `None` where it does not exist and need not.
    pub fn get_optional(
        &self,
        source: Source,
        namespace: &str,
        name: &str,
        optional: bool,
    ) -> Result<Option<Arc<Data>>, Missing> {
        match self.get(source, namespace, name) {
            Ok(data) => Ok(Some(data)),
            Err(Missing::NotFound(..)) if optional => Ok(None),
            Err(missing) => Err(missing),
        }
    }

    /// Keeps only what some pod refers to.
    pub fn retain(&self, wanted: impl Fn(&ObjectKey) -> bool) {
        self.0
            .write()
            .expect("no holder of this lock can panic: it only moves values")
            .retain(|key, _| wanted(key));
    }
}

/// `data` of both and `binaryData` of a ConfigMap. Only a Secret's `data` and `binaryData` are base64.
fn read(resource: &str, object: &Value) -> Data {
    let decode = |text: &str| {
        base64::engine::general_purpose::STANDARD
            .decode(text)
            .unwrap_or_default()
    };
    let mut data = Data::new();
    for (field, encoded) in [("data", resource == "secrets"), ("binaryData", true)] {
        for (key, value) in object[field].as_object().into_iter().flatten() {
            let text = value.as_str().unwrap_or_default();
            data.insert(
                key.clone(),
                if encoded {
                    decode(text)
                } else {
                    text.as_bytes().to_vec()
                },
            );
        }
    }
    data
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn references_of_a_pod() {
        let pod = Pod::parse(&json!({
            "metadata": {"namespace": "d"},
            "spec": {
                "imagePullSecrets": [{"name": "s4"}],
                "initContainers": [{"name": "i", "envFrom": [{"secretRef": {"name": "s1"}}]}],
                "containers": [{"name": "c", "env": [
                    {"name": "A", "valueFrom": {"configMapKeyRef": {"name": "m1", "key": "k"}}},
                    {"name": "B", "value": "plain"},
                ]}],
                "volumes": [
                    {"name": "v", "configMap": {"name": "m2"}},
                    {"name": "w", "secret": {"secretName": "s2"}},
                    {"name": "x", "projected": {"sources": [
                        {"serviceAccountToken": {"path": "token"}}, {"configMap": {"name": "kube-root-ca.crt"}},
                        {"secret": {"name": "s3"}},
                    ]}},
                ],
            },
        }))
        .unwrap();
        let mut found: Vec<String> = Objects::default()
            .needed_by(&pod)
            .iter()
            .map(|key| format!("{}/{}/{}", key.resource, key.namespace, key.name))
            .collect();
        found.sort();
        assert_eq!(
            found,
            [
                "configmaps/d/kube-root-ca.crt",
                "configmaps/d/m1",
                "configmaps/d/m2",
                "secrets/d/s1",
                "secrets/d/s2",
                "secrets/d/s3",
                "secrets/d/s4"
            ]
        );
    }

    #[test]
    fn absent_and_unknown_differ() {
        let objects = Objects::default();
        let key = |name: &str| ObjectKey {
            resource: "secrets".into(),
            namespace: "d".into(),
            name: name.into(),
        };
        objects.set(key("there"), Some(&json!({"data": {"k": "dmFsdWU="}})));
        objects.set(key("absent"), None);
        let get = |name: &str, optional: bool| {
            objects
                .get_optional(Source::Secret, "d", name, optional)
                .map(|data| data.map(|data| data["k"].clone()))
        };
        assert_eq!(get("there", false), Ok(Some(b"value".to_vec())));
        assert_eq!(get("absent", true), Ok(None));
        assert_eq!(
            get("absent", false),
            Err(Missing::NotFound("secret", "absent".into()))
        );
        assert_eq!(
            get("unknown", true),
            Err(Missing::NotYet("secret", "unknown".into()))
        );
    }
}
