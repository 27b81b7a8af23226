//! The part of a server-side apply that removes the fields that a manager applied last time and no longer does.

use super::fields::Set;
use super::managed::{Entry, Managers};
use super::typed::{Node, merge, paths};
use super::versions::converted;
use crate::kind::Kind;
use serde_json::Value;
use types::error::StatusError;

/// Removes the fields of `last` from `merged`, except those that a manager still owns, in whichever version, and those inside a value
/// that `last` did not own. `merged` and the result are in `kind`'s version.
pub(super) fn prune(
    kind: &Kind,
    merged: &Value,
    managers: &Managers,
    last: &Entry,
) -> Result<Value, StatusError> {
    let previous = kind
        .in_api_version(&last.api_version)
        .unwrap_or_else(|| kind.clone());
    let node = Node::root(previous.schema());
    let last = paths::with_named_parents(&last.set, node);
    let whole = converted(kind, &previous, merged)?;
    let mut pruned = merge::remove(node, &whole, &last);

    let mut versions: Vec<Kind> = kind.all_versions().collect();
    versions.sort_by_key(|version| version.version() != previous.version());
    for version in versions {
        let api_version = version.api_version();
        let entries = managers
            .entries
            .values()
            .filter(|entry| entry.api_version == api_version);
        let mut owned = Set::default();
        entries.for_each(|entry| owned.extend(&entry.set));
        if owned.is_empty() && version.version() != previous.version() {
            continue;
        }
        let (whole, part) = (
            converted(kind, &version, merged)?,
            previous.convert_to(&version, pruned)?,
        );
        let restored = with_owned(Node::root(version.schema()), &whole, &part, &owned);
        pruned = version.convert_to(&previous, restored)?;
    }

    let gone = fields(node, &whole).difference(&fields(node, &pruned));
    previous.convert_to(kind, merge::remove(node, &whole, &gone.intersection(&last)))
}

/// `pruned`, with the fields of `whole` that are in `owned` put back.
fn with_owned(node: Node, whole: &Value, pruned: &Value, owned: &Set) -> Value {
    let kept = fields(node, pruned).union(&paths::with_named_parents(owned, node));
    merge::remove(node, whole, &fields(node, whole).difference(&kept))
}

fn fields(node: Node, value: &Value) -> Set {
    paths::with_named_parents(&paths::field_set(node, value), node)
}
