//! Infers the field manager that made a change. A writer comes to own each value that it changes; times alone have only whole seconds.

use serde_json::Value;
use std::collections::BTreeSet;
use types::json::{entries, items, text};

const COMPONENTS: [&str; 4] = [
    "kube-apiserver",
    "kube-controller-manager",
    "kube-scheduler",
    "kubelet",
];

pub(super) fn is_component(manager: &str) -> bool {
    COMPONENTS.contains(&manager)
}

/// The managers that may have made it.
pub(super) fn of_change<'a>(before: &Value, after: &'a Value) -> BTreeSet<&'a str> {
    let (old, new) = (
        items(&before["metadata"]["managedFields"]),
        items(&after["metadata"]["managedFields"]),
    );
    let names = |is_writer: &dyn Fn(&Value) -> bool| {
        BTreeSet::from_iter(
            new.iter()
                .filter(|it| is_writer(it))
                .map(|it| text(&it["manager"])),
        )
    };
    let renewed = names(&|entry| {
        !old.iter().any(|it| {
            ["manager", "operation", "subresource", "time"]
                .iter()
                .all(|field| it[field] == entry[field])
        })
    });
    if renewed.is_empty() {
        names(&|entry| owns_change(&entry["fieldsV1"], before, after))
    } else {
        renewed
    }
}

fn owns_change(fields: &Value, before: &Value, after: &Value) -> bool {
    entries(fields).any(|(step, below)| {
        let (old, new) = (child(before, step), child(after, step));
        match entries(below).next() {
            // An empty map is a leaf too, but others may own what is in it.
            None => old != new && !new.is_null() && !new.is_object(),
            Some(_) => owns_change(below, old, new),
        }
    })
}

fn child<'a>(value: &'a Value, step: &str) -> &'a Value {
    let (sort, name) = step.split_once(':').unwrap_or_default();
    if sort == "f" {
        return &value[name];
    }
    let wanted: Value = serde_json::from_str(name).unwrap_or_default();
    let is_named = |item: &&Value| match sort {
        "k" => entries(&wanted).all(|(field, value)| item[field] == *value),
        _ => **item == wanted,
    };
    items(value).iter().find(is_named).unwrap_or(&Value::Null)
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
