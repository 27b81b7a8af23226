//! Points a restored object's owner references at the uids that its owners have now.

use eventstore::{Key, View};
use kinds::catalog::Catalog;
use kinds::kind::Kind;
use serde_json::{Value, json};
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

/// The references of `past` to those owners that exist in `view` and pass `may_own`. A reference to an unknown kind is kept as
/// it is, because the garbage collector keeps its dependent too.
///
/// The error is the key of a missing owner for which `is_restorable` holds: the object must wait for that owner's new uid.
pub(super) fn references(
    catalog: &Catalog,
    past: &Value,
    view: &View,
    may_own: impl Fn(&Owner) -> bool,
    is_restorable: impl Fn(&Owner) -> bool,
) -> Result<Vec<Value>, Key> {
    let mut references = Vec::new();
    for reference in items(&past["metadata"]["ownerReferences"]) {
        let Some(owner) = resolve(catalog, past, reference) else {
            references.push(reference.clone());
            continue;
        };
        if !may_own(&owner) {
            continue;
        }
        match view.get(&owner.key).filter(|live| !live.is_terminating()) {
            Some(live) => {
                let mut reference = reference.clone();
                reference["uid"] = json!(live.uid());
                references.push(reference);
            }
            None if is_restorable(&owner) => return Err(owner.key),
            // A dangling reference would make the garbage collector delete the restored object.
            None => {}
        }
    }
    Ok(references)
}

pub(super) fn is_owned(object: &Value) -> bool {
    !items(&object["metadata"]["ownerReferences"]).is_empty()
}

pub(super) fn has_controller(object: &Value) -> bool {
    let owners = items(&object["metadata"]["ownerReferences"]);
    owners.iter().any(|owner| owner["controller"] == true)
}
