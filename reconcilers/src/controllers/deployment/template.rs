//! Pod template fingerprints: which ReplicaSet has a Deployment's template, and the hash that names a new one.

use crate::world::{CachedObject, Index, World, resource};
use eventstore::{Key, Text};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use types::quantity::Quantity;
use uuid::Uuid;

/// The label that keeps the ReplicaSets of one Deployment apart.
pub const HASH_LABEL: &str = "pod-template-hash";

/// ReplicaSets by their controller and their template, so that a decision does not parse and hash the templates of old revisions.
pub const BY_TEMPLATE: Index = Index {
    resource: resource::REPLICA_SETS,
    name: "template",
    keys: |set| {
        let key = |owner| Fingerprint::of(&template_of(&set.object.to_value())).index_key(owner);
        Vec::from_iter(set.meta.controller_uid().map(key))
    },
};

/// A Deployment's current pod template.
pub struct Template<'a> {
    /// From `template_of`.
    json: Value,
    /// The value of the hash label for a ReplicaSet that is created from it.
    pub hash: String,
    /// The Deployment's ReplicaSets that have exactly this template.
    equal: Vec<&'a Key>,
}

impl<'a> Template<'a> {
    /// `object` is the JSON of `deployment`.
    pub fn of(world: &'a World, deployment: &CachedObject, object: &Value) -> Self {
        let json = template_of(object);
        let fingerprint = Fingerprint::of(&object["spec"]["template"]);
        let equal = world.lookup(
            &BY_TEMPLATE,
            &Fingerprint::of(&json).index_key(deployment.object.uid()),
        );
        Self {
            json,
            hash: fingerprint.label(object["status"]["collisionCount"].as_i64()),
            equal: equal.map(|set| &set.object.key).collect(),
        }
    }

    /// Whether the ReplicaSet has this template. One that was created from it may also have defaults that the Deployment lacks, because
    /// an earlier release stored the Deployment. Taking that for a hash collision would create ReplicaSets without end.
    pub fn is_in(&self, set: &CachedObject) -> bool {
        let has_hash = || {
            set.meta
                .labels
                .get(HASH_LABEL)
                .is_some_and(|hash| *hash == self.hash)
        };
        self.equal.contains(&&set.object.key)
            || (has_hash() && contains(&template_of(&set.object.to_value()), &self.json, None))
    }
}

/// An object's pod template for comparing: its requests and limits are in thousandths, whatever their spelling.
fn template_of(object: &Value) -> Value {
    let mut template = object["spec"]["template"].clone();
    let Some(spec) = template.get_mut("spec") else {
        return template;
    };
    in_thousandths(spec);
    for list in ["containers", "initContainers"] {
        let containers = spec.get_mut(list).and_then(Value::as_array_mut);
        containers.into_iter().flatten().for_each(in_thousandths);
    }
    template
}

/// `owner` is a container or a pod's spec.
fn in_thousandths(owner: &mut Value) {
    for path in ["/resources/limits", "/resources/requests", "/overhead"] {
        let list = owner.pointer_mut(path).and_then(Value::as_object_mut);
        for amount in list.into_iter().flat_map(|list| list.values_mut()) {
            let value = Quantity::from_json(amount).map(|quantity| quantity.milli_value());
            // The largest value stands for all that are too large.
            if let Some(value) = value.filter(|value| *value < i64::MAX) {
                *amount = format!("{value}m").into();
            }
        }
    }
}

/// Whether `whole` is `part` with fields added. A default may also replace a null, an empty string or a zero. `field` names the value.
fn contains(whole: &Value, part: &Value, field: Option<&str>) -> bool {
    match part {
        _ if field == Some(HASH_LABEL) => true,
        Value::Object(map) => map
            .iter()
            .all(|(name, part)| contains(&whole[name], part, Some(name))),
        Value::Array(parts) => {
            let wholes = types::json::items(whole);
            wholes.len() == parts.len()
                && wholes
                    .iter()
                    .zip(parts)
                    .all(|(whole, part)| contains(whole, part, None))
        }
        _ => whole == part || part.is_null() || *part == "" || *part == 0,
    }
}

/// SHA-256 of a template without its hash label: fields in the order of their names, nulls left out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Fingerprint([u8; 32]);

impl Fingerprint {
    fn of(template: &Value) -> Self {
        let mut hash = Sha256::new();
        write(&mut hash, template, &mut Vec::new());
        Self(hash.finalize().into())
    }

    fn index_key(self, owner: Uuid) -> Text {
        format!("{owner} {}", eventstore::Digest(self.0)).into()
    }

    /// The value of the hash label: a 32-bit number in letters that spell no words. `collisions` gives another for the same template.
    fn label(self, collisions: Option<i64>) -> String {
        let mut hash = Sha256::new().chain_update(self.0);
        if let Some(collisions) = collisions {
            hash.update(collisions.to_be_bytes());
        }
        let digest: [u8; 32] = hash.finalize().into();
        let number = u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]]);
        number
            .to_string()
            .bytes()
            .map(|digit| types::names::safe_character(digit.into()))
            .collect()
    }
}

/// Writes a value so that no two differing values are written alike. `path` is where we are.
fn write<'a>(hash: &mut Sha256, value: &'a Value, path: &mut Vec<&'a str>) {
    match value {
        Value::Object(map) => {
            let mut fields: Vec<(&String, &Value)> =
                map.iter().filter(|(_, value)| !value.is_null()).collect();
            fields.sort_by_key(|(name, _)| *name);
            hash.update(b"{");
            for (name, value) in fields {
                if name == HASH_LABEL && path[..] == ["metadata", "labels"] {
                    continue;
                }
                hash.update((name.len() as u64).to_be_bytes());
                hash.update(name);
                path.push(name);
                write(hash, value, path);
                path.pop();
            }
            hash.update(b"}");
        }
        Value::Array(list) => {
            hash.update(b"[");
            hash.update((list.len() as u64).to_be_bytes());
            for value in list {
                path.push("");
                write(hash, value, path);
                path.pop();
            }
        }
        Value::String(text) => {
            hash.update(b"\"");
            hash.update((text.len() as u64).to_be_bytes());
            hash.update(text);
        }
        scalar => {
            let text = scalar.to_string();
            hash.update(b"#");
            hash.update((text.len() as u64).to_be_bytes());
            hash.update(text);
        }
    }
}
