//! The objects of one resource, by namespace and then by name.
//!
//! A single map would repeat the namespace in every key. Lookups are bound by memory access: with only names as keys, a tree node
//! is little more than half the size, and each step compares one string.

use crate::label_index::{AnyLabel, LabelIndex};
use crate::{Key, Object, Text};
use imbl::OrdMap;
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::sync::Arc;

/// If more than one object in this many is a candidate, a list reads them all.
const SPARSE: usize = 4;

#[derive(Clone, Debug, Default)]
struct Namespace {
    names: OrdMap<Text, Arc<Object>>,
    labels: LabelIndex,
}

/// A persistent data structure like `View`: clones share their nodes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Table {
    /// The revision of the resource's last change.
    pub revision: u64,
    count: usize,
    /// Contains no empty namespace.
    namespaces: OrdMap<Text, Namespace>,
}

impl Table {
    pub fn count(&self) -> usize {
        self.count
    }

    pub fn get(&self, key: &Key) -> Option<&Arc<Object>> {
        self.namespaces.get(&key.namespace)?.names.get(&key.name)
    }

    /// The objects in order, from a (namespace, name) bound on.
    pub fn range(&self, from: Bound<(Text, Text)>) -> impl Iterator<Item = &Arc<Object>> + use<'_> {
        let (first, later) = match &from {
            Included((namespace, _)) | Excluded((namespace, _)) => {
                (self.namespaces.get(namespace), Excluded(namespace.clone()))
            }
            Unbounded => (None, Unbounded),
        };
        let first = first.map(|it| it.names.range((from.map(|(_, name)| name), Unbounded)));
        let first = first.into_iter().flatten().map(|(_, object)| object);
        let later = self.namespaces.range((later, Unbounded));
        first.chain(later.flat_map(|(_, it)| it.names.values()))
    }

    /// As [`crate::View::labelled`].
    pub fn labelled<'a>(
        &'a self,
        requirements: &'a [AnyLabel],
        only: Option<&'a str>,
        (first, after): (Text, Text),
    ) -> impl Iterator<Item = &'a Arc<Object>> {
        let namespaces = self
            .namespaces
            .range(first.clone()..)
            .take_while(move |it| only.is_none_or(|only| it.0 == only));
        namespaces.flat_map(move |(namespace, Namespace { names, labels })| {
            let after = if *namespace == first {
                after.clone()
            } else {
                Text::default()
            };
            let few = labels.narrowest(requirements, names.len() / SPARSE);
            let all = few.is_none().then(|| {
                names
                    .range((Excluded(after.clone()), Unbounded))
                    .map(|it| it.1)
            });
            few.into_iter()
                .flatten()
                .filter(move |it| **it > after)
                .filter_map(|it| names.get(it))
                .chain(all.into_iter().flatten())
        })
    }

    /// Stores the version that `make` derives from the previous one; an update takes a single lookup. Returns the old and the new version.
    pub fn change(
        &mut self,
        key: &Key,
        make: impl FnOnce(Option<&Object>) -> Arc<Object>,
    ) -> (Option<Arc<Object>>, Arc<Object>) {
        let Namespace { names, labels } = match self.namespaces.get_mut(&key.namespace) {
            Some(namespace) => namespace,
            None => self.namespaces.entry(key.namespace.clone()).or_default(),
        };
        let (before, object) = match names.get_mut(&key.name) {
            Some(place) => {
                let object = make(Some(place));
                (Some(std::mem::replace(place, object.clone())), object)
            }
            None => {
                let object = make(None);
                names.insert(key.name.clone(), object.clone());
                self.count += 1;
                (None, object)
            }
        };
        labels.update(&key.name, before.as_deref(), Some(&object));
        self.revision = self.revision.max(object.revision());
        (before, object)
    }

    pub fn remove(&mut self, key: &Key, revision: u64) -> Option<Arc<Object>> {
        let Namespace { names, labels } = self.namespaces.get_mut(&key.namespace)?;
        let removed = names.remove(&key.name)?;
        labels.update(&key.name, Some(&removed), None);
        if names.is_empty() {
            self.namespaces.remove(&key.namespace);
        }
        self.count -= 1;
        self.revision = self.revision.max(revision);
        Some(removed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Body, Salt, Stamps, Time};
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::select;
    use std::collections::BTreeMap;

    const TEXTS: [&str; 5] = ["", "a", "a-b", "ab", "b"];

    fn object(key: &Key, revision: u64) -> Arc<Object> {
        let stamps = Stamps {
            uid: uuid::Uuid::nil(),
            revision,
            created: Time::default(),
            deletion: None,
        };
        let body = Body::of_claim("a", &serde_json::Map::new());
        Arc::new(Object::stamp(key.clone(), &body, stamps, Salt::default()))
    }

    proptest! {
        #[test]
        fn table_behaves_like_an_ordered_map(steps in vec((select(&TEXTS[..]), select(&TEXTS[1..]), any::<bool>()), 0..80)) {
            let (mut table, mut model) = (Table::default(), BTreeMap::new());
            let mut last_change = 0;
            for (revision, (namespace, name, puts)) in (1..).zip(steps) {
                let key = Key::new("pods", namespace, name);
                let place = (key.namespace.clone(), key.name.clone());
                let (before, expected) = if puts {
                    let (before, after) = table.change(&key, |_| object(&key, revision));
                    (before, model.insert(place.clone(), after))
                } else {
                    (table.remove(&key, revision), model.remove(&place))
                };
                if puts || expected.is_some() {
                    last_change = revision;
                }
                assert_eq!(before, expected);
                assert_eq!(table.get(&key), model.get(&place));
                assert_eq!((table.count(), table.revision), (model.len(), last_change));
                assert!(table.namespaces.values().all(|it| !it.names.is_empty()));
            }
            let places = TEXTS.iter().flat_map(|namespace| TEXTS.map(|name| (Text::from(*namespace), Text::from(name))));
            let bounds = places.flat_map(|place| [Included(place.clone()), Excluded(place)]);
            for from in bounds.chain([Unbounded]) {
                let expected = model.range((from.clone(), Unbounded)).map(|(_, object)| object);
                assert!(table.range(from.clone()).eq(expected), "{from:?}");
            }
        }
    }
}
