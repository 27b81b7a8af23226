//! Which objects each node is linked to. Links are counted, so a change of one object touches only its own, and a lookup visits no pod.

use super::references;
use eventstore::{Key, Text};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use types::json::text;

const PODS: &str = "pods";
const VOLUMES: &str = "persistentvolumes";
/// The resources that the graph is made from, as the store names them.
pub const RESOURCES: [&str; 5] = [
    PODS,
    VOLUMES,
    "storage.k8s.io/volumeattachments",
    "resource.k8s.io/resourceslices",
    "certificates.k8s.io/podcertificaterequests",
];

#[derive(Debug, Default)]
pub struct Graph {
    /// For each pod, attachment, slice and certificate request: its node, and the objects that it links to that node, itself included.
    placed: BTreeMap<Key, (Text, Vec<Key>)>,
    /// How many of those link a node to an object.
    links: BTreeMap<(Text, Key), usize>,
    /// For each bound volume: its claim, and the Secrets that mounting it needs.
    volumes: BTreeMap<Key, (Key, Vec<Key>)>,
    /// The volumes that need a Secret.
    needed_by: BTreeMap<Key, BTreeSet<Key>>,
}

impl Graph {
    /// Takes the new version of an object, or None for its deletion.
    pub fn update(&mut self, key: &Key, object: Option<&Value>) {
        match &*key.resource {
            VOLUMES => self.update_volume(key, object),
            _ => self.update_placed(key, object),
        }
    }

    pub fn is_related(&self, node: &str, key: &Key) -> bool {
        let is_linked = |key: &Key| self.links.contains_key(&(node.into(), key.clone()));
        let is_mounted =
            |volume: &Key| (self.volumes.get(volume)).is_some_and(|(claim, _)| is_linked(claim));
        let mut volumes = self.needed_by.get(key).into_iter().flatten();
        is_linked(key) || is_mounted(key) || volumes.any(is_mounted)
    }

    fn update_placed(&mut self, key: &Key, object: Option<&Value>) {
        let (node, linked) = self.placed.remove(key).unwrap_or_default();
        for target in linked {
            let link = (node.clone(), target);
            match self.links.get_mut(&link) {
                Some(count) if *count > 1 => *count -= 1,
                _ => drop(self.links.remove(&link)),
            }
        }
        let Some(object) = object else { return };
        let node = Text::from(text(&object["spec"]["nodeName"]));
        if node.is_empty() {
            return;
        }
        let mut linked = vec![key.clone()];
        if &*key.resource == PODS {
            linked.extend(references::of_pod(key, object));
        }
        for target in &linked {
            *self
                .links
                .entry((node.clone(), target.clone()))
                .or_default() += 1;
        }
        self.placed.insert(key.clone(), (node, linked));
    }

    fn update_volume(&mut self, key: &Key, volume: Option<&Value>) {
        let old = self.volumes.remove(key);
        for secret in old.into_iter().flat_map(|(_, secrets)| secrets) {
            if let Some(volumes) = self.needed_by.get_mut(&secret) {
                volumes.remove(key);
                if volumes.is_empty() {
                    self.needed_by.remove(&secret);
                }
            }
        }
        if let Some((claim, secrets)) = volume.and_then(references::of_volume) {
            for secret in &secrets {
                (self.needed_by.entry(secret.clone()).or_default()).insert(key.clone());
            }
            self.volumes.insert(key.clone(), (claim, secrets));
        }
    }
}
