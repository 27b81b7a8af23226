//! Fingerprints of pod templates, by which ReplicaSets and ControllerRevisions are found and named.

use eventstore::Text;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use types::quantity::Quantity;
use uuid::Uuid;

/// The label that keeps the ReplicaSets of one Deployment apart.
pub const HASH_LABEL: &str = "pod-template-hash";

/// An object's pod template for comparing: its requests and limits are in thousandths, whatever their spelling.
pub fn template_of(object: &Value) -> Value {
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

/// SHA-256 of a template without its hash label: fields in the order of their names, nulls left out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fingerprint([u8; 32]);

impl Fingerprint {
    pub fn of(template: &Value) -> Self {
        let mut hash = Sha256::new();
        write(&mut hash, template, &mut Vec::new());
        Self(hash.finalize().into())
    }

    pub fn index_key(self, owner: Uuid) -> Text {
        format!("{owner} {}", eventstore::Digest(self.0)).into()
    }

    /// The value of the hash label: a 32-bit number in letters that spell no words. `collisions` gives another for the same template.
    pub fn label(self, collisions: Option<i64>) -> String {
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
