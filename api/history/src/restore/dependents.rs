//! Finds the objects that one object owned, directly or through others, at a past moment.
//! A CustomResourceDefinition counts as the owner of its custom resources.

use super::definitions::definition_key;
use apiserver::registry::read_at::Moment;
use eventstore::{Key, Object};
use kinds::catalog::Catalog;
use kinds::kind::Nature;
use std::collections::{BTreeMap, BTreeSet};
use types::error::StatusError;
use types::json::{items, text};

/// Objects that are read at once.
const PAGE_SIZE: usize = 1_000;

pub(super) fn find(
    catalog: &Catalog,
    past: &Moment,
    owner: &Object,
) -> Result<BTreeSet<Key>, StatusError> {
    let namespace = Some(owner.key.namespace.as_str()).filter(|name| !name.is_empty());
    let mut by_owner = by_owner(catalog, past, namespace)?;
    let mut found = BTreeSet::new();
    let mut owners = vec![owner.uid().to_string()];
    // Each owner's entry is removed when it is visited, so a cycle of references ends too.
    while let Some(owner) = owners.pop() {
        for (key, uid) in by_owner.remove(&owner).unwrap_or_default() {
            found.insert(key);
            owners.push(uid);
        }
    }
    Ok(found)
}

/// The key and uid of each desired object that has owners, under the uid of each owner.
fn by_owner(
    catalog: &Catalog,
    past: &Moment,
    namespace: Option<&str>,
) -> Result<BTreeMap<String, Vec<(Key, String)>>, StatusError> {
    let mut by_owner: BTreeMap<String, Vec<_>> = BTreeMap::new();
    for kind in catalog.stored() {
        if kind.nature != Nature::Desired || (namespace.is_some() && !kind.namespaced) {
            continue;
        }
        let definition = match definition_key(kind) {
            Some(key) => past.get(&key)?,
            None => None,
        };
        let definition = definition.map(|definition| definition.uid().to_string());
        let mut after = None;
        loop {
            let page = past.chunk(&kind.resource(), namespace, after.as_ref(), PAGE_SIZE)?;
            for object in page.objects.iter().filter(|it| !it.is_terminating()) {
                let value = object.to_value();
                let references = items(&value["metadata"]["ownerReferences"]).iter();
                for owner in references
                    .map(|it| text(&it["uid"]))
                    .chain(definition.as_deref())
                {
                    let dependents = by_owner.entry(owner.to_owned());
                    let dependent = (object.key.clone(), object.uid().to_string());
                    dependents.or_default().push(dependent);
                }
            }
            let Some(last) = page.objects.last().filter(|_| page.more) else {
                break;
            };
            after = Some((last.key.namespace.clone(), last.key.name.clone()));
        }
    }
    Ok(by_owner)
}
