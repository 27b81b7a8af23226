//! Index keys for objects that select others by label, such as Services and ReplicaSets.
//!
//! The index key spells out the namespace and all required labels in order. A lookup walks these keys as a trie, so it finds the
//! selectors that an object's labels satisfy without decoding or visiting any other.

use super::{CachedObject, Index, World, resource};
use eventstore::Text;
use std::sync::Arc;

/// The Services that have a selector.
pub const SERVICES: Index = Index {
    resource: resource::SERVICES,
    name: "pod-selector",
    keys: |cached| {
        let service = cached.decode(types::decode::service).ok();
        let selector = service.and_then(|service| service.spec?.selector);
        let selector = selector.unwrap_or_default();
        let labels = selector.iter().map(|(name, value)| (&**name, &**value));
        Vec::from_iter((!selector.is_empty()).then(|| index_key(cached, labels)))
    },
};

/// The index key of `selecting`, whose selector requires these labels.
pub fn index_key<'a>(
    selecting: &CachedObject,
    required: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> Text {
    let mut required = Vec::from_iter(required);
    required.sort_unstable();
    let mut key = String::new();
    push(&mut key, &[&selecting.object.key.namespace]);
    for (name, value) in required {
        push(&mut key, &[name, value]);
    }
    key.into()
}

/// The indexed objects in `selected`'s namespace whose required labels it has, in the order of names.
pub fn lookup<'a>(
    world: &'a World,
    index: &Index,
    selected: &CachedObject,
) -> Vec<&'a Arc<CachedObject>> {
    let labels = Vec::from_iter(&selected.meta.labels);
    let mut prefix = String::new();
    push(&mut prefix, &[&selected.object.key.namespace]);
    let mut found = Vec::new();
    walk(world, index, &mut prefix, &labels, &mut found);
    found.sort_by(|a, b| a.object.key.cmp(&b.object.key));
    found
}

/// Collects the objects indexed under `prefix` followed by any subsequence of `labels`.
fn walk<'a>(
    world: &'a World,
    index: &Index,
    prefix: &mut String,
    labels: &[(&Text, &Text)],
    found: &mut Vec<&'a Arc<CachedObject>>,
) {
    let mut below = world.lookup_prefix(index, prefix).peekable();
    while let Some((_, cached)) = below.next_if(|(key, _)| key.len() == prefix.len()) {
        found.push(cached);
    }
    if below.peek().is_none() {
        return;
    }
    let length = prefix.len();
    for (position, (name, value)) in labels.iter().enumerate() {
        push(prefix, &[name, value]);
        walk(world, index, prefix, &labels[position + 1..], found);
        prefix.truncate(length);
    }
}

/// NUL ends each part, because no namespace or label can contain it.
fn push(key: &mut String, parts: &[&str]) {
    for part in parts {
        key.push_str(part);
        key.push('\0');
    }
}
