//! Infers the field manager that made a change. A writer comes to own each value that it changes; times alone have only whole seconds.

use kinds::patch::ownership::owns_change;
use serde_json::Value;
use std::collections::BTreeSet;
use types::json::{items, text};

const COMPONENTS: [&str; 4] = [
    "kube-apiserver",
    "kube-controller-manager",
    "kube-scheduler",
    "kubelet",
];

pub(super) fn is_component(manager: &str) -> bool {
    COMPONENTS.contains(&manager)
}

/// The entries of `after` that are new, or have a new time.
pub(super) fn renewed<'a>(before: &Value, after: &'a Value) -> impl Iterator<Item = &'a Value> {
    let is_same = |one: &Value, other: &Value| {
        ["manager", "operation", "subresource", "time"]
            .iter()
            .all(|field| one[field] == other[field])
    };
    items(&after["metadata"]["managedFields"])
        .iter()
        .filter(move |entry| {
            !items(&before["metadata"]["managedFields"])
                .iter()
                .any(|it| is_same(it, entry))
        })
}

/// The managers that may have made it.
pub(super) fn of_change<'a>(before: &Value, after: &'a Value) -> BTreeSet<&'a str> {
    let mut entries = Vec::from_iter(renewed(before, after));
    if entries.is_empty() {
        entries.extend(
            items(&after["metadata"]["managedFields"])
                .iter()
                .filter(|it| owns_change(&it["fieldsV1"], before, after)),
        );
    }
    entries.into_iter().map(|it| text(&it["manager"])).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_writer_has_a_new_time_or_owns_a_changed_value() {
        let object = |(image, size, time): (i32, Option<i32>, i32)| {
            json!({"list": [{"name": "a", "image": image}], "size": size, "metadata": {"managedFields": [
                {"manager": "set", "time": time, "fieldsV1": {"f:list": {r#"k:{"name":"a"}"#: {".": {}, "f:image": {}}}}},
                {"manager": "scale", "fieldsV1": {"f:size": {}}},
            ]}})
        };
        for (after, expected) in [
            ((2, Some(1), 0), "set"),
            ((1, Some(2), 0), "scale"),
            ((1, None, 0), ""),
            ((1, None, 1), "set"),
            ((2, Some(2), 0), "scale set"),
        ] {
            assert_eq!(
                Vec::from_iter(of_change(&object((1, Some(1), 0)), &object(after))).join(" "),
                expected
            );
        }
    }
}
