//! Indexes that controllers declare and the world maintains.
//!
//! Every server maintains them while it folds events, so a new leader can use them at once.

use super::{CachedObject, World};
use eventstore::{Key, Text};
use imbl::{OrdMap, OrdSet};
use std::collections::BTreeMap;

/// The declaration of an index. Declarations with the same resource and name are one index.
#[derive(Clone, Copy, Debug)]
pub struct Index {
    pub resource: &'static str,
    pub name: &'static str,
    /// The index keys of one object; none leaves the object out. Called once for each version, on every server, so it must not panic.
    pub keys: fn(&CachedObject) -> Vec<Text>,
}

/// The entries of all declared indexes, by resource.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Indexes(BTreeMap<&'static str, Vec<Entries>>);

#[derive(Clone, Debug)]
struct Entries {
    index: Index,
    /// (index key, object).
    objects: OrdSet<(Text, Key)>,
    /// The index keys of each indexed object, so that an update does not decode the previous version again.
    keys_of: OrdMap<Key, Vec<Text>>,
}

impl PartialEq for Entries {
    fn eq(&self, other: &Self) -> bool {
        self.index.name == other.index.name
            && self.objects == other.objects
            && self.keys_of == other.keys_of
    }
}

impl Indexes {
    pub(super) fn new(declared: &[Index]) -> Self {
        let mut by_resource: BTreeMap<&'static str, Vec<Entries>> = BTreeMap::new();
        for index in declared {
            let known = by_resource.entry(index.resource).or_default();
            if known.iter().all(|entries| entries.index.name != index.name) {
                known.push(Entries {
                    index: *index,
                    objects: OrdSet::new(),
                    keys_of: OrdMap::new(),
                });
            }
        }
        Self(by_resource)
    }

    /// Records an object's new version, or its removal.
    pub(super) fn update(&mut self, key: &Key, after: Option<&CachedObject>) {
        for entries in self.0.get_mut(&*key.resource).into_iter().flatten() {
            let index_keys = after.map_or_default(entries.index.keys);
            entries.replace(key, index_keys);
        }
    }

    /// The entries of an index in order, from the first whose index key is not below `from`.
    pub(super) fn range<'a>(
        &'a self,
        index: &Index,
        from: Text,
    ) -> impl Iterator<Item = &'a (Text, Key)> + use<'a> {
        let entries = self.entries(index);
        entries.objects.range((from, Key::new("", "", ""))..)
    }

    fn entries(&self, index: &Index) -> &Entries {
        let mut of_resource = self.0.get(index.resource).into_iter().flatten();
        let Some(entries) = of_resource.find(|entries| entries.index.name == index.name) else {
            panic!(
                "the index {} of {} is not declared; return it from Reconciler::indexes",
                index.name, index.resource
            );
        };
        entries
    }
}

impl World {
    /// How many objects have a key in a declared index. Takes constant time.
    pub fn indexed(&self, index: &Index) -> usize {
        self.declared.entries(index).keys_of.len()
    }

    /// A copy of a declared index as (index key, object), made in constant time. A round can remove from it what it has allocated.
    pub fn index_entries(&self, index: &Index) -> OrdSet<(Text, Key)> {
        self.declared.entries(index).objects.clone()
    }
}

impl Entries {
    fn replace(&mut self, key: &Key, index_keys: Vec<Text>) {
        if self.keys_of.get(key).map_or(&[][..], Vec::as_slice) == index_keys {
            return;
        }
        for index_key in self.keys_of.remove(key).into_iter().flatten() {
            self.objects.remove(&(index_key, key.clone()));
        }
        for index_key in &index_keys {
            self.objects.insert((index_key.clone(), key.clone()));
        }
        if !index_keys.is_empty() {
            self.keys_of.insert(key.clone(), index_keys);
        }
    }
}
