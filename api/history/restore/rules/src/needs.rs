//! Which cluster-scoped objects belong with namespaced ones: those that they name, and those that name them.

use crate::volumes::VOLUMES;
use eventstore::{Key, Object};
use past::desired::contains;
use serde_json::Value;
use types::json::{entries, items, text};
use types::references::class_named_by;

pub const CLUSTER_ROLES: &str = "rbac.authorization.k8s.io/clusterroles";
pub const RELEASE_NAMESPACE: &str = "meta.helm.sh/release-namespace";

/// The classes and the ClusterRole that an object names.
pub fn of(object: &Object) -> Vec<Key> {
    let mut needed = Vec::new();
    if !contains(object, "ClassName\"") && !contains(object, "\"roleRef\"") {
        return needed;
    }
    let value = object.to_value();
    each_map(&value["spec"], &mut |map| {
        for (field, name) in entries(map).filter(|(_, name)| !text(name).is_empty()) {
            needed.extend(class_named_by(field).map(|resource| Key::new(resource, "", text(name))));
        }
    });
    if value["roleRef"]["kind"] == "ClusterRole" {
        needed.push(Key::new(CLUSTER_ROLES, "", text(&value["roleRef"]["name"])));
    }
    needed
}

/// Whether a cluster-scoped object refers to an object in `namespace` whose name passes `is_wanted`, as a binding or a webhook does.
/// A part of a Helm release in that namespace refers to the empty name.
pub fn serves(object: &Object, namespace: &str, is_wanted: &dyn Fn(&str) -> bool) -> bool {
    if object.key.resource == VOLUMES || !contains(object, &format!("namespace\":\"{namespace}\""))
    {
        return false;
    }
    let value = object.to_value();
    let mut serves =
        value["metadata"]["annotations"][RELEASE_NAMESPACE] == namespace && is_wanted("");
    each_map(&value, &mut |map| {
        serves |= map["namespace"] == namespace && is_wanted(text(&map["name"]))
    });
    serves
}

/// Whether a class also applies to the objects that name none.
pub fn is_default_class(class: &Value) -> bool {
    let mut annotations = entries(&class["metadata"]["annotations"]);
    class["globalDefault"] == true
        || annotations.any(|(name, value)| name.ends_with("/is-default-class") && value == "true")
}

pub fn each_map(value: &Value, visit: &mut dyn FnMut(&Value)) {
    if value.is_object() {
        visit(value);
    }
    for child in entries(value).map(|(_, child)| child).chain(items(value)) {
        each_map(child, visit);
    }
}
