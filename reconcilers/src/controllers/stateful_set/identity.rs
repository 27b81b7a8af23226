//! The names of a StatefulSet's pods (`SET-ORDINAL`) and claims (`TEMPLATE-SET-ORDINAL`), and the way back from a name to the set.

use crate::world::{CachedObject, Delta, World, resource};
use eventstore::Key;

pub fn pod_key(set: &CachedObject, ordinal: i64) -> Key {
    let key = &set.object.key;
    let name = format!("{}-{ordinal}", key.name);
    Key::new(resource::PODS, key.namespace.clone(), name)
}

pub fn claim_key(template: &str, pod: &Key) -> Key {
    let name = format!("{template}-{}", pod.name);
    Key::new(
        resource::PERSISTENT_VOLUME_CLAIMS,
        pod.namespace.clone(),
        name,
    )
}

/// None if the pod does not have one of the set's names.
pub fn ordinal(set: &CachedObject, pod: &CachedObject) -> Option<i64> {
    let (parent, ordinal) = split(&pod.object.key.name)?;
    (parent == set.object.key.name).then_some(ordinal)
}

/// The number at the end of a claim's name.
pub fn ordinal_of_claim(claim: &CachedObject) -> Option<i64> {
    split(&claim.object.key.name).map(|(_, ordinal)| ordinal)
}

/// The set whose name a pod has.
pub fn set_of_pod(delta: &Delta, world: &World) -> Vec<Key> {
    let parent = split(&delta.key.name).map(|(parent, _)| parent);
    Vec::from_iter(parent.and_then(|name| existing_set(world, &delta.key, name)))
}

/// The sets whose claim this may be. A template's name may have dashes too.
pub fn sets_of_claim(delta: &Delta, world: &World) -> Vec<Key> {
    let Some((prefix, _)) = split(&delta.key.name) else {
        return Vec::new();
    };
    let names = prefix.match_indices('-').map(|(at, _)| &prefix[at + 1..]);
    let sets = names.filter_map(|name| existing_set(world, &delta.key, name));
    sets.collect()
}

fn existing_set(world: &World, dependent: &Key, name: &str) -> Option<Key> {
    let key = Key::new(resource::STATEFUL_SETS, dependent.namespace.clone(), name);
    world.get(&key).is_some().then_some(key)
}

/// Leading zeros are not accepted, because `db-01` would be a second pod with the ordinal of `db-1`.
fn split(name: &str) -> Option<(&str, i64)> {
    let (parent, digits) = name.rsplit_once('-')?;
    let ordinal: u32 = digits.parse().ok()?;
    (digits == "0" || !digits.starts_with(['0', '+'])).then_some((parent, ordinal.into()))
}
