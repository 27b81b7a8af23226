//! The edge from a claim of the built-in class to the node that has its data. It exists only while that node is absent or not ready,
//! so the changes of a working node are no candidates for a claim.

use eventstore::Key;
use types::local_volume::LocalVolume;

use super::edge::{Edge, Relation};
use crate::object::Decoded;
use crate::resources::VOLUMES;
use crate::scene::Scene;
use crate::status;

pub fn node(scene: Scene, claim: &Decoded) -> Vec<Edge> {
    let node = unavailable_node(scene, claim);
    Vec::from_iter(node.map(|to| Edge::new(Relation::StoredOn, to)))
}

pub fn unavailable_node(scene: Scene, claim: &Decoded) -> Option<Key> {
    let key = Key::new(VOLUMES, "", claim["spec"]["volumeName"].as_str()?);
    // The claim's edge to its volume already notes a lack of rights.
    if !scene.reader.may_see(&key, scene.at) {
        return None;
    }

    let volume = scene.get(&key)?;
    let node = Key::node_object(LocalVolume::read(&volume)?.node.as_str());
    let is_unready = scene
        .get(&node)
        .is_some_and(|it| status::holds(&it["status"], "Ready").is_none());
    (is_unready || scene.lacks(&node)).then_some(node)
}
