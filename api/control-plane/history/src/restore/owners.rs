//! Finds the objects that owner references name.

use eventstore::Key;
use kinds::catalog::Catalog;
use kinds::kind::Kind;
use serde_json::Value;
use types::json::{items, text};

/// An owner as a past version of its dependent names it.
pub(super) struct Owner<'a> {
    pub kind: &'a Kind,
    pub key: Key,
    pub uid: &'a str,
}

/// The owner that one of the references of `dependent` names. None: its kind is not served.
pub(super) fn resolve<'a>(
    catalog: &'a Catalog,
    dependent: &Value,
    reference: &'a Value,
) -> Option<Owner<'a>> {
    let field = |name: &str| text(&reference[name]);
    let kind = catalog.by_kind(field("apiVersion"), field("kind"))?;
    let namespace = match kind.namespaced {
        true => text(&dependent["metadata"]["namespace"]),
        false => "",
    };
    Some(Owner {
        kind,
        key: Key::new(kind.resource(), namespace, field("name")),
        uid: field("uid"),
    })
}

/// The owners of an object whose kinds are served.
pub(super) fn all<'a>(catalog: &'a Catalog, object: &'a Value) -> impl Iterator<Item = Owner<'a>> {
    let references = items(&object["metadata"]["ownerReferences"]).iter();
    references.filter_map(|reference| resolve(catalog, object, reference))
}

pub(super) fn is_owned(object: &Value) -> bool {
    !items(&object["metadata"]["ownerReferences"]).is_empty()
}
