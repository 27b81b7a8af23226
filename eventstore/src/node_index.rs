//! Pods by node, for the lists and watches of kubelets, DaemonSet agents and drains. It is derived, and apply never decides by it.

use crate::{Key, Object, Text};
use encoding::scan::Scanner;
use imbl::OrdSet;
use std::ops::Bound;

pub const PODS: &str = "pods";

/// (node, namespace, name) of each bound pod.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeIndex(OrdSet<(Text, Text, Text)>);

/// A pod's `spec.nodeName`. Empty for an unbound pod and for any other object.
pub fn node_of(key: &Key, json: &[u8]) -> Text {
    let read = || {
        let mut name = Scanner::new(json).descend(&["spec", "nodeName"])?;
        (name.peek() == b'"').then(|| String::from_utf8_lossy(&name.string()).into())
    };
    (key.resource == PODS)
        .then(read)
        .flatten()
        .unwrap_or_default()
}

impl NodeIndex {
    pub fn update(&mut self, key: &Key, before: Option<&Object>, after: Option<&Object>) {
        let [before, after] =
            [before, after].map(|pod| pod.map(|pod| &pod.node).filter(|node| !node.is_empty()));
        if before == after {
            return;
        }
        let entry = |node: &Text| (node.clone(), key.namespace.clone(), key.name.clone());
        if let Some(node) = before {
            self.0.remove(&entry(node));
        }
        self.0.extend(after.map(entry));
    }

    /// The keys of a node's pods in order, after a (namespace, name).
    pub fn after(&self, node: Text, (namespace, name): (Text, Text)) -> impl Iterator<Item = Key> {
        let from = Bound::Excluded((node.clone(), namespace, name));
        self.0
            .range((from, Bound::Unbounded))
            .take_while(move |entry| entry.0 == node)
            .map(|(_, namespace, name)| Key::new(PODS, namespace.clone(), name.clone()))
    }
}
