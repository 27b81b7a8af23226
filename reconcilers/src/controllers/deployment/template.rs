//! Pod template fingerprints: which ReplicaSet has a Deployment's template, and the hash that names a new one.

pub use crate::controllers::fingerprint::HASH_LABEL;
use crate::controllers::fingerprint::{Fingerprint, template_of};
use crate::world::{CachedObject, Index, World, resource};
use eventstore::Key;
use serde_json::Value;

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
