//! One object in the world: its stored bytes, its metadata and, for a Pod, a Node or a ResourceSlice, a view.
//!
//! Other kinds are decoded on demand and are not kept decoded. An object that cannot be decoded is reported, and never causes a panic.

use super::{DeviceSlice, Meta, Node, Pod, resource};
use encoding::scan::Scanner;
use eventstore::{Object, Text};
use std::sync::Arc;

#[derive(Clone, Debug, PartialEq)]
pub struct CachedObject {
    pub object: Arc<Object>,
    pub meta: Arc<Meta>,
    pub view: TypedView,
}

/// The decoded form that is kept for the kinds that decisions read most often.
#[derive(Clone, Debug, PartialEq)]
pub enum TypedView {
    Pod(Box<Pod>),
    Node(Box<Node>),
    DeviceSlice(Box<DeviceSlice>),
    /// Any other kind. See `CachedObject::decode`.
    Other,
    /// The metadata, or the view, failed to decode for this reason.
    Unreadable(String),
}

impl CachedObject {
    pub fn read(object: &Arc<Object>) -> Self {
        match Meta::read(object) {
            Ok(meta) => Self {
                object: object.clone(),
                meta: Arc::new(meta),
                view: TypedView::read(object),
            },
            Err(why) => Self {
                object: object.clone(),
                meta: Arc::default(),
                view: TypedView::Unreadable(why),
            },
        }
    }

    /// Like [`Self::read`] for the next version of this object. Most changes leave either the metadata or all the rest as it was, and
    /// that part is not decoded again.
    pub(super) fn read_next(&self, object: &Arc<Object>) -> Self {
        let [(head, metadata, rest), old] = [object, &self.object].map(|it| parts(it));
        if head != old.0 || matches!(self.view, TypedView::Unreadable(_)) {
            return Self::read(object);
        }
        let meta = match (metadata != old.1).then(|| Meta::read(object)) {
            None => self.meta.clone(),
            Some(Ok(meta)) => Arc::new(meta),
            Some(Err(_)) => return Self::read(object),
        };
        let view = match &self.view {
            // Of the metadata, it reads only the name.
            TypedView::Pod(_) if rest == old.2 => self.view.clone(),
            _ => TypedView::read(object),
        };
        let mut next = Self {
            object: object.clone(),
            meta,
            view,
        };
        next.share_with(self);
        next
    }

    /// Saves memory by using the other object's copy of the metadata and of the pod template, where they are equal.
    pub(super) fn share_with(&mut self, other: &Self) {
        if self.meta == other.meta {
            self.meta = other.meta.clone();
        }
        if let (TypedView::Pod(pod), Some(other)) = (&mut self.view, other.pod())
            && pod.template == other.template
        {
            pod.template = other.template.clone();
        }
    }

    /// Whether two versions have the same uid and owners, and ask the same of the same node. Most changes keep all of these.
    pub(super) fn is_indexed_like(&self, other: &Self) -> bool {
        let [own, others] = [self, other].map(|cached| {
            cached
                .pod()
                .map(|pod| (&pod.node, pod.finished(), &pod.template))
        });
        self.object.uid() == other.object.uid()
            && self.meta.owners == other.meta.owners
            && own == others
    }

    /// What it takes in memory when decoded. Computing it reads all its bytes.
    pub fn weight(&self) -> usize {
        encoding::weight::of_json(&self.object.bytes)
    }

    /// An owner must be cluster-scoped or in its dependent's namespace.
    pub fn may_own(&self, dependent: &Self) -> bool {
        let namespace = &self.object.key.namespace;
        namespace.is_empty() || *namespace == dependent.object.key.namespace
    }

    pub fn node(&self) -> Option<&Node> {
        match &self.view {
            TypedView::Node(node) => Some(node),
            _ => None,
        }
    }

    pub fn pod(&self) -> Option<&Pod> {
        match &self.view {
            TypedView::Pod(pod) => Some(pod),
            _ => None,
        }
    }

    /// Decodes the object with a function of `types::decode`, or with one that reads only the fields it needs. The result is not cached.
    /// The error is the text for `Waiting::Unreadable`.
    pub fn decode<T>(&self, decoder: fn(&[u8]) -> serde_json::Result<T>) -> Result<T, String> {
        match &self.view {
            TypedView::Unreadable(why) => Err(why.clone()),
            _ => decode(&self.object, decoder),
        }
    }

    pub fn is_namespace(&self) -> bool {
        self.object.key.resource == resource::NAMESPACES
    }

    pub fn device_slice(&self) -> Option<&DeviceSlice> {
        match &self.view {
            TypedView::DeviceSlice(slice) => Some(slice),
            _ => None,
        }
    }

    /// Everything that blocks its removal: a Namespace's `spec.finalizers`, then `metadata.finalizers`.
    pub fn finalizers(&self) -> impl Iterator<Item = Text> {
        let mut in_spec = Vec::new();
        if self.is_namespace() {
            let namespace = self.object.to_value();
            let listed = types::json::items(&namespace["spec"]["finalizers"]).iter();
            in_spec.extend(listed.filter_map(|name| name.as_str()).map(Text::from));
        }
        in_spec
            .into_iter()
            .chain(self.meta.finalizers.iter().cloned())
    }
}

/// An object's text before the stamps, from there to the end of the metadata, and after that.
fn parts(object: &Object) -> (&[u8], &[u8], &[u8]) {
    let tail = &object.bytes[object.cut.1 as usize..];
    let mut scanner = Scanner::new(tail);
    scanner.entries().for_each(drop);
    let (metadata, rest) = tail.split_at(tail.len() - scanner.rest().len());
    (&object.bytes[..object.cut.0 as usize], metadata, rest)
}

fn decode<T>(object: &Object, decoder: fn(&[u8]) -> serde_json::Result<T>) -> Result<T, String> {
    // `managedFields` may be nested deeper than serde_json reads.
    decoder(&object.bytes)
        .or_else(|_| decoder(&object.shallow_bytes()))
        .map_err(|error| error.to_string())
}

impl TypedView {
    fn read(object: &Object) -> Self {
        let view = match &*object.key.resource {
            resource::PODS => decode(object, Pod::decode).map(|pod| Self::Pod(Box::new(pod))),
            resource::NODES => decode(object, Node::decode).map(|node| Self::Node(Box::new(node))),
            DeviceSlice::RESOURCE => {
                decode(object, DeviceSlice::decode).map(|it| Self::DeviceSlice(Box::new(it)))
            }
            _ => Ok(Self::Other),
        };
        view.unwrap_or_else(Self::Unreadable)
    }
}

#[cfg(test)]
mod tests {
    use crate::World;
    use eventstore::Key;
    use serde_json::json;

    #[test]
    fn a_next_version_reads_as_it_does_alone() {
        let key = Key::new("pods", "shop", "web");
        let mut versions = Vec::new();
        for labels in [json!(null), json!({"a": "}"}), json!({"a": 1})] {
            for node in [json!(""), json!("one"), json!(1)] {
                let pod = json!({"metadata": {"name": "web", "labels": labels}, "spec": {"nodeName": node}});
                versions.push(
                    World::of(&[(key.clone(), pod)], &[])
                        .get(&key)
                        .unwrap()
                        .clone(),
                );
            }
        }
        for before in &versions {
            for after in &versions {
                assert_eq!(before.read_next(&after.object), **after);
            }
        }
    }
}
