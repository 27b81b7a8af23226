//! The part of its source that a mirror records.
//!
//! A key with empty fields stands for all objects that have the others. As text, such a *part* is `RESOURCE[@NAMESPACE[/NAME]]`. A
//! Namespace object counts as inside its namespace.

use std::collections::BTreeSet;

use eventstore::Key;
use kinds::catalog::Catalog;
use serde::{Deserialize, Serialize};

const MAX_NAMED: usize = 3;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Scope {
    /// Empty for all.
    pub namespaces: BTreeSet<String>,
    pub excluded_namespaces: BTreeSet<String>,
    /// The parts that are excluded, or that the mirror may not read.
    pub unrecorded: BTreeSet<String>,
}

pub fn namespace_of(key: &Key) -> &str {
    if key.resource == "namespaces" && !key.name.is_empty() {
        &key.name
    } else {
        &key.namespace
    }
}

pub fn part(key: &Key) -> String {
    match (namespace_of(key), &*key.name) {
        ("", "") => key.resource.to_string(),
        (namespace, "") => format!("{}@{namespace}", key.resource),
        (namespace, name) => format!("{}@{namespace}/{name}", key.resource),
    }
}

/// Whether an object can be in both.
pub fn overlaps(part: &str, key: &Key) -> bool {
    let (resource, rest) = part.split_once('@').unwrap_or((part, ""));
    let (namespace, name) = rest.split_once('/').unwrap_or((rest, ""));
    let pairs = [
        (resource, &*key.resource),
        (namespace, namespace_of(key)),
        (name, &*key.name),
    ];
    pairs
        .iter()
        .all(|(one, other)| one.is_empty() || other.is_empty() || one == other)
        && (!key.resource.is_empty() || key.namespace.is_empty() || is_in_namespaces(resource))
}

fn is_in_namespaces(resource: &str) -> bool {
    resource == "namespaces"
        || Catalog::builtin()
            .by_resource(resource)
            .is_none_or(|it| it.namespaced)
}

impl Scope {
    /// Whether none of these objects is recorded.
    pub fn lacks(&self, key: &Key) -> bool {
        let namespace = namespace_of(key);
        self.lacks_namespace(namespace)
            || self.unrecorded.contains(&*key.resource)
            || self
                .unrecorded
                .contains(&format!("{}@{namespace}", key.resource))
    }

    fn lacks_namespace(&self, name: &str) -> bool {
        self.excluded_namespaces.contains(name)
            || !(name.is_empty() || self.namespaces.is_empty() || self.namespaces.contains(name))
    }

    /// Describes those of these objects that are not recorded.
    pub fn missing(&self, key: &Key) -> Vec<String> {
        let namespace = namespace_of(key);
        if self.lacks_namespace(namespace) {
            return vec![format!("the namespace {namespace}")];
        }
        let mut missing = Vec::from_iter(
            self.unrecorded
                .iter()
                .filter(|it| overlaps(it, key))
                .map(|it| it.replace('@', " in ")),
        );
        if missing.len() > MAX_NAMED {
            missing = vec![format!(
                "{} resources that 'reckon status -o yaml' lists",
                missing.len()
            )];
        }
        let has_all = self.namespaces.is_empty() && self.excluded_namespaces.is_empty();
        missing.extend(
            (!has_all && namespace.is_empty() && is_in_namespaces(&key.resource))
                .then(|| "some namespaces".to_owned()),
        );
        missing
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scope_says_what_it_lacks_of_a_request() {
        let scope = Scope {
            namespaces: ["a", "b"].map(String::from).into(),
            unrecorded: ["nodes", "secrets@b"].map(String::from).into(),
            ..Scope::default()
        };
        for (resource, namespace, name, lacks, missing) in [
            ("pods", "a", "", false, ""),
            ("pods", "c", "", true, "the namespace c"),
            ("namespaces", "", "c", true, "the namespace c"),
            ("secrets", "", "", false, "secrets in b, some namespaces"),
            ("secrets", "b", "x", true, "secrets in b"),
            ("nodes", "", "n", true, "nodes"),
            ("persistentvolumes", "", "", false, ""),
            ("", "a", "", false, ""),
        ] {
            let key = Key::new(resource, namespace, name);
            assert_eq!(
                (scope.lacks(&key), &*scope.missing(&key).join(", ")),
                (lacks, missing),
                "{key}"
            );
        }
    }
}
