//! Finds the objects that owner references name.

use std::collections::BTreeSet;

use eventstore::Key;
use eventstore::{View, namespace_of};
use kinds::catalog::Catalog;
use kinds::kind::Kind;
use kinds::restore::Dependents;
use serde_json::Value;
use types::definition::{DEFINITIONS, name_of};
use types::json::{items, text};

/// An owner as a past version of its dependent names it.
pub struct Owner<'a> {
    pub kind: &'a Kind,
    pub key: Key,
    pub uid: &'a str,
}

/// The owner that one of the references of `dependent` names. None: its kind is not served.
pub fn resolve<'a>(
    catalog: &'a Catalog,
    dependent: &Value,
    reference: &'a Value,
) -> Option<Owner<'a>> {
    let field = |name: &str| text(&reference[name]);
    let kind = catalog.by_kind(field("apiVersion"), field("kind"))?;
    let namespace = if kind.namespaced {
        text(&dependent["metadata"]["namespace"])
    } else {
        ""
    };
    Some(Owner {
        kind,
        key: Key::new(kind.resource(), namespace, field("name")),
        uid: field("uid"),
    })
}

/// The owners of an object whose kinds are served.
pub fn all<'a>(catalog: &'a Catalog, object: &'a Value) -> impl Iterator<Item = Owner<'a>> {
    let references = items(&object["metadata"]["ownerReferences"]).iter();
    references.filter_map(|reference| resolve(catalog, object, reference))
}

pub fn is_owned(object: &Value) -> bool {
    !items(&object["metadata"]["ownerReferences"]).is_empty()
}

/// The objects that are followed from one dependent.
pub const MAX_ANCESTORS: usize = 64;

/// The reference to the controlling owner.
pub fn controller(object: &Value) -> Option<&Value> {
    items(&object["metadata"]["ownerReferences"])
        .iter()
        .find(|reference| reference["controller"] == true)
}

/// Whether a built-in controller creates and updates the object.
pub fn is_left_to_controller(catalog: &Catalog, key: &Key, object: &Value) -> bool {
    let owner = controller(object).and_then(|reference| resolve(catalog, object, reference));
    owner.is_some_and(|it| {
        it.kind.strategy.restore().dependents(&key.resource) != Dependents::Restored
    }) || catalog
        .by_resource(&key.resource)
        .is_some_and(|kind| kind.strategy.restore().is_derived(object))
}

/// The key of a custom kind's definition.
pub fn definition_key(kind: &Kind) -> Option<Key> {
    let name = name_of(&kind.resource()).filter(|_| kind.definition.is_some())?;
    Some(Key::new(DEFINITIONS, "", name))
}

/// A live object, its owners, and theirs.
pub fn with_owners(catalog: &Catalog, view: &View, key: &Key) -> BTreeSet<Key> {
    let (mut found, mut unvisited) = (BTreeSet::new(), vec![key.clone()]);
    while let Some(key) = unvisited.pop().filter(|_| found.len() < MAX_ANCESTORS) {
        if let Some(object) = view.get(&key)
            && found.insert(key)
        {
            unvisited.extend(all(catalog, &object.to_value()).map(|owner| owner.key));
        }
    }
    found
}

/// The same with their namespaces and definitions: all whose deletion can take the object along.
pub fn with_ancestors(catalog: &Catalog, view: &View, key: &Key) -> BTreeSet<Key> {
    let owners = with_owners(catalog, view, key);
    let containers = owners.iter().flat_map(|key| {
        namespace_of(key)
            .into_iter()
            .chain(catalog.by_resource(&key.resource).and_then(definition_key))
    });
    containers
        .flat_map(|key| with_owners(catalog, view, &key))
        .chain(owners.iter().cloned())
        .collect()
}
