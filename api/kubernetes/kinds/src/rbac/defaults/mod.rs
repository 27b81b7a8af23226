//! The default roles and their bindings, read from the tables in this folder.
//!
//! A role starts with `ClusterRole NAME` or `Role NAMESPACE/NAME`. Each indented line below it is one of these, with commas in lists:
//!
//! | Line | Meaning |
//! |---|---|
//! | `VERBS GROUPS RESOURCES [NAMES]` | a rule; the core group is written `core` |
//! | `VERBS URLS` | a rule for non-resource URLs |
//! | `aggregate-to ROLE` | its rules are added to that role |
//! | `aggregated` | it collects the rules that are aggregated to it |
//! | `bind SUBJECT…` | a binding with the role's name, for `User:NAME`, `Group:NAME` or `ServiceAccount:NAMESPACE/NAME` |
//! | `bind-as NAME SUBJECT…` | the same, with another name |

use super::{CLUSTER_ROLE_BINDINGS, CLUSTER_ROLES, GROUP, ROLE_BINDINGS, ROLES};
use eventstore::Key;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::LazyLock;
use types::access::Rule;
use types::json::ensure_list;

pub const AUTOUPDATE: &str = "rbac.authorization.kubernetes.io/autoupdate";

const TABLES: [&str; 4] = [
    include_str!("cluster.txt"),
    include_str!("controllers.txt"),
    include_str!("namespaces.txt"),
    include_str!("reckon.txt"),
];

/// Each role, followed by its bindings. They are parsed on every call, because a server needs them once.
pub fn objects() -> Vec<(Key, Value)> {
    let mut objects: Vec<(Key, Value)> = Vec::new();
    let mut current = 0;
    for line in TABLES.iter().flat_map(|table| table.lines()) {
        match Vec::from_iter(line.split_whitespace())[..] {
            [] | ["#", ..] => {}
            ["ClusterRole", name] => {
                current = objects.len();
                objects.push(object("ClusterRole", Key::new(CLUSTER_ROLES, "", name)));
            }
            ["Role", place] => {
                let (namespace, name) = place.split_once('/').expect("a Role has a namespace");
                current = objects.len();
                objects.push(object("Role", Key::new(ROLES, namespace, name)));
            }
            ["bind", ref subjects @ ..] => {
                let role = &objects[current].0;
                objects.push(binding(role, &role.name, subjects));
            }
            ["bind-as", name, ref subjects @ ..] => {
                objects.push(binding(&objects[current].0, name, subjects));
            }
            ["aggregate-to", role] => {
                objects[current].1["metadata"]["labels"][aggregation_label(role)] = json!("true");
            }
            ["aggregated"] => {
                let (key, role) = &mut objects[current];
                let selector = json!({"matchLabels": {aggregation_label(&key.name): "true"}});
                role["aggregationRule"] = json!({"clusterRoleSelectors": [selector]});
            }
            ref words => ensure_list(&mut objects[current].1["rules"]).push(json!(rule(words))),
        }
    }
    objects
}

/// Whether a default object of this resource has this name.
pub fn is_default(resource: &str, name: &str) -> bool {
    static NAMES: LazyLock<BTreeSet<Key>> = LazyLock::new(|| {
        let keys = objects().into_iter().map(|(key, _)| key);
        keys.map(|key| Key::new(key.resource, "", key.name))
            .collect()
    });
    NAMES.contains(&Key::new(resource, "", name))
}

/// The rules of a default ClusterRole as it is first written.
pub fn rules_of(name: &str) -> Vec<Rule> {
    let key = Key::new(CLUSTER_ROLES, "", name);
    let role = objects().into_iter().find(|(own, _)| *own == key);
    (role.and_then(|(_, role)| Rule::list_of(&role).ok())).unwrap_or_default()
}

fn aggregation_label(role: &str) -> String {
    format!("{GROUP}/aggregate-to-{role}")
}

fn object(kind: &str, key: Key) -> (Key, Value) {
    let mut metadata = json!({"name": &*key.name});
    if !key.namespace.is_empty() {
        metadata["namespace"] = json!(&*key.namespace);
    }
    metadata["labels"] = json!({"kubernetes.io/bootstrapping": "rbac-defaults"});
    metadata["annotations"] = json!({AUTOUPDATE: "true"});
    let object = json!({"kind": kind, "apiVersion": format!("{GROUP}/v1"), "metadata": metadata});
    (key, object)
}

fn binding(role: &Key, name: &str, subjects: &[&str]) -> (Key, Value) {
    let (role_kind, kind, resource) = if role.namespace.is_empty() {
        ("ClusterRole", "ClusterRoleBinding", CLUSTER_ROLE_BINDINGS)
    } else {
        ("Role", "RoleBinding", ROLE_BINDINGS)
    };
    let (key, mut binding) = object(kind, Key::new(resource, role.namespace.clone(), name));
    if !subjects.is_empty() {
        binding["subjects"] = subjects.iter().copied().map(subject).collect();
    }
    binding["roleRef"] = json!({"apiGroup": GROUP, "kind": role_kind, "name": &*role.name});
    (key, binding)
}

fn subject(word: &str) -> Value {
    let (kind, name) = word.split_once(':').expect("a subject has a kind");
    match name.split_once('/').filter(|_| kind == "ServiceAccount") {
        Some((namespace, name)) => json!({"kind": kind, "name": name, "namespace": namespace}),
        None => json!({"kind": kind, "apiGroup": GROUP, "name": name}),
    }
}

/// A rule from the words of its line in these tables.
pub fn rule(words: &[&str]) -> Rule {
    let list = |at: usize| -> Vec<String> {
        let items = words.get(at).into_iter().flat_map(|word| word.split(','));
        items.map(str::to_owned).collect()
    };
    let mut rule = Rule {
        verbs: list(0),
        resources: list(2),
        resource_names: list(3),
        ..Rule::default()
    };
    if rule.resources.is_empty() {
        rule.urls = list(1);
    } else {
        let group = |name: String| if name == "core" { String::new() } else { name };
        rule.api_groups = list(1).into_iter().map(group).collect();
    }
    rule
}
