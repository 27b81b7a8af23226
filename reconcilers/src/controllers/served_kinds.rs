//! The kinds that the API serves: the built-in ones from the configuration, and those of the established CustomResourceDefinitions.
//!
//! Definitions are objects of the world, so a round follows the catalog without any input but the log.

use crate::world::{CachedObject, Delta, Index, World};
use eventstore::Text;
use serde::{Deserialize, Serialize};
use types::definition::{DEFINITIONS, name_of, resource_of};
use types::json::or_default;

/// A built-in kind in one version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ServedKind {
    pub api_version: String,
    pub kind: String,
    pub namespaced: bool,
    /// As the store names it.
    #[serde(default)]
    pub resource: String,
}

#[derive(Clone, Debug)]
pub struct ServedKinds(pub Vec<ServedKind>);

/// An established definition is found by its resource, and by `APIVERSION KIND SCOPE` for each served version.
pub const ESTABLISHED: Index = Index {
    resource: DEFINITIONS,
    name: "established",
    keys: established_keys,
};

impl ServedKinds {
    /// Whether the kind that an owner reference names is namespaced. None if it is not served.
    pub fn is_namespaced(&self, world: &World, api_version: &str, kind: &str) -> Option<bool> {
        let mut builtin = self.0.iter();
        if let Some(found) = builtin.find(|own| own.api_version == api_version && own.kind == kind)
        {
            return Some(found.namespaced);
        }
        let mut defined = world.lookup_prefix(&ESTABLISHED, &format!("{api_version} {kind} "));
        let (key, _) =
            defined.find(|(_, crd)| !self.is_builtin(&resource_of(&crd.object.key.name)))?;
        Some(key.ends_with(" Namespaced"))
    }

    pub fn is_builtin(&self, resource: &str) -> bool {
        self.0.iter().any(|kind| kind.resource == resource)
    }

    /// False for a custom resource that was left behind when its definition's finalizer was removed by force. As in Kubernetes, such an
    /// object is ignored until it is defined again.
    pub fn serves(&self, world: &World, cached: &CachedObject) -> bool {
        let resource = &*cached.object.key.resource;
        name_of(resource).is_none()
            || world.lookup(&ESTABLISHED, resource).next().is_some()
            || self.is_builtin(resource)
    }
}

/// Whether a change of a definition changes what is served.
pub fn serving_changed(delta: &Delta, _: &World) -> bool {
    let keys = |version: Option<&CachedObject>| version.map_or_default(established_keys);
    keys(delta.before.as_deref()) != keys(delta.after.as_deref())
}

fn established_keys(cached: &CachedObject) -> Vec<Text> {
    let Some(Definition { spec, status }) =
        Definition::read(cached).filter(Definition::is_established)
    else {
        return Vec::new();
    };
    let (group, kind, scope) = (&spec.group, &status.accepted_names.kind, &spec.scope);
    let served = spec.versions.iter().filter(|version| version.served);
    let kinds = served.map(|version| format!("{group}/{} {kind} {scope}", version.name));
    let keys = kinds.chain([resource_of(&cached.object.key.name)]);
    keys.map(Text::from).collect()
}

/// A CustomResourceDefinition without its schemas, which can be megabytes.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Definition {
    pub spec: Spec,
    #[serde(deserialize_with = "or_default")]
    pub status: Status,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Spec {
    pub group: String,
    pub names: Names,
    scope: String,
    #[serde(deserialize_with = "or_default")]
    versions: Vec<Version>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Version {
    name: String,
    served: bool,
    storage: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Status {
    pub accepted_names: Names,
    #[serde(deserialize_with = "or_default")]
    conditions: Vec<Condition>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Condition {
    r#type: String,
    status: String,
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Names {
    pub plural: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub singular: String,
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "or_default")]
    pub short_names: Vec<String>,
    pub kind: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub list_kind: String,
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "or_default")]
    pub categories: Vec<String>,
}

impl Definition {
    pub fn decode(cached: &CachedObject) -> Result<Self, String> {
        cached.decode(|bytes| serde_json::from_slice(bytes))
    }

    pub fn read(cached: &CachedObject) -> Option<Self> {
        Self::decode(cached).ok()
    }

    pub fn storage_version(&self) -> Option<&str> {
        self.spec
            .versions
            .iter()
            .find(|it| it.storage)
            .map(|it| &*it.name)
    }

    pub fn is_established(&self) -> bool {
        let mut conditions = self.status.conditions.iter();
        conditions.any(|condition| condition.r#type == "Established" && condition.status == "True")
    }
}
