//! The manifests with which a client-side `kubectl apply` makes one change in a mirror's source.
//!
//! kubectl removes a field only if the last manifest that it applied had it. So an object that must lose a field is listed twice: as it
//! is, and as it should be. Both have only the fields that change or that kubectl already manages. If a changed field is another
//! writer's, a patch gives it back, because the next apply would remove it.

use kinds::kind::Kind;
use schema::Field;
use serde_json::{Value, json};
use types::json::{ensure_map, entries, items, take_from, text};

use past::described::Described;
use past::desired::{LAST_APPLIED, written_fields};

/// These have the patch strategy `retainKeys`, so kubectl clears what a manifest leaves out of them.
const UNIONS: [&str; 3] = ["strategy", "volumes", "resourceClaims"];

/// `current` is null for a creation. Also returns the merge patch that must follow.
pub fn of(kind: Option<&Kind>, current: &Value, target: &Value) -> (Vec<Value>, Option<Value>) {
    let (now, then) = (content(current), content(target));
    let [applied, wanted] = [current, target].map(last_applied);
    // kubectl replaces the lists of custom resources.
    let described = Described::of_kind(kind.filter(|it| it.definition.is_none()));
    let mut documents = Vec::new();
    if current.is_null() {
        documents.push(then);
    } else if now != then || applied != wanted {
        documents.extend(
            loses_fields(&now, &then).then(|| reduced(&now, &then, [&applied; 2], described, None)),
        );
        documents.push(reduced(&then, &now, [&applied, &wanted], described, None));
    }
    let has_appliers = items(&target["metadata"]["managedFields"])
        .iter()
        .any(|it| it["operation"] == "Apply");
    let patch = documents.last().filter(|last| has_appliers || written_fields(last) != written_fields(&wanted)).map(|_| {
let mut metadata = json!({"annotations": {LAST_APPLIED: target["metadata"]["annotations"][LAST_APPLIED]}});
if has_appliers { take_from(&target["metadata"], &mut metadata, "managedFields"); }
json!({"metadata": metadata})
});
    (
        documents
            .into_iter()
            .map(|it| named(it, target, &[]))
            .collect(),
        patch,
    )
}

/// Gives `document` the type and the name of `object`, and `more` of its metadata.
pub fn named(mut document: Value, object: &Value, more: &[&str]) -> Value {
    for field in ["apiVersion", "kind"] {
        take_from(object, &mut document, field);
    }
    ensure_map(&mut document["metadata"]);
    for field in ["name", "namespace"].iter().chain(more) {
        take_from(&object["metadata"], &mut document["metadata"], field);
    }
    document
}

fn last_applied(object: &Value) -> Value {
    serde_json::from_str(text(&object["metadata"]["annotations"][LAST_APPLIED])).unwrap_or_default()
}

fn content(object: &Value) -> Value {
    let mut content = written_fields(object);
    if let Some(Value::Object(annotations)) = content.pointer_mut("/metadata/annotations") {
        annotations.shift_remove(LAST_APPLIED);
    }
    content
}

/// Keeps what `other` differs in, and what one of `applied` has.
fn reduced(
    value: &Value,
    other: &Value,
    applied: [&Value; 2],
    described: Described,
    field: Option<&Field>,
) -> Value {
    let is_kept = |own: &Value, other: &Value, applied: [&Value; 2]| {
        own != other || applied.iter().any(|it| !it.is_null())
    };
    let key = field.and_then(|it| it.merge_key.as_deref().filter(|_| it.merges));
    match (value, key) {
        (Value::Object(_), _)
            if !field.is_some_and(|it| it.replaces || UNIONS.contains(&&*it.name)) =>
        {
            entries(value)
                .filter_map(|(name, own)| {
                    let (other, applied) = (&other[name], applied.map(|it| &it[name]));
                    let below = described.schema.and_then(|it| it.field(name));
                    (key == Some(name) || is_kept(own, other, applied)).then(|| {
                        (
                            name.clone(),
                            reduced(own, other, applied, described.child(name), below),
                        )
                    })
                })
                .collect()
        }
        (Value::Array(list), Some(key)) if has_same_order(list, items(other), key) => list
            .iter()
            .filter_map(|own| {
                let [other, applied @ ..] = [other, applied[0], applied[1]].map(|list| {
                    items(list)
                        .iter()
                        .find(|it| it[key] == own[key])
                        .unwrap_or(&Value::Null)
                });
                is_kept(own, other, applied)
                    .then(|| reduced(own, other, applied, described.item(), field))
            })
            .collect(),
        _ => value.clone(),
    }
}

fn has_same_order(one: &[Value], other: &[Value], key: &str) -> bool {
    let shared = |own: &[Value], others: &[Value]| {
        Vec::from_iter(
            own.iter()
                .map(|it| it[key].clone())
                .filter(|name| others.iter().any(|it| it[key] == *name)),
        )
    };
    shared(one, other) == shared(other, one)
}

/// A changed list counts, because its items may be merged by any key.
fn loses_fields(now: &Value, then: &Value) -> bool {
    match now {
        Value::Object(fields) => fields.iter().any(|(field, value)| {
            then.get(field)
                .is_none_or(|other| loses_fields(value, other))
        }),
        Value::Array(_) => now != then,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use kinds::catalog::Catalog;

    use super::*;

    #[test]
    fn an_update_names_only_what_changes_or_was_applied() {
        for (applied, now, then, expected) in [
            (
                "",
                json!({"a": 1, "b": 1}),
                json!({"a": 1, "b": 1}),
                json!([]),
            ),
            (
                "",
                json!({"a": 1, "b": 1}),
                json!({"a": 2, "b": 1}),
                json!([{"a": 2}]),
            ),
            (
                r#"{"spec":{"b":0}}"#,
                json!({"a": 1, "b": 1}),
                json!({"a": 2, "b": 1}),
                json!([{"a": 2, "b": 1}]),
            ),
            (
                "",
                json!({"a": 1, "b": 1}),
                json!({"b": 1}),
                json!([{"a": 1}, {}]),
            ),
            (
                "",
                json!({"a": [1, 2]}),
                json!({"a": [1]}),
                json!([{"a": [1, 2]}, {"a": [1]}]),
            ),
        ] {
            let object = |spec| json!({"metadata": {"name": "a", "annotations": {LAST_APPLIED: applied}}, "spec": spec});
            let documents = of(None, &object(now), &object(then)).0;
            assert!(
                documents
                    .iter()
                    .all(|it| it["metadata"] == json!({"name": "a"})),
                "{documents:?}"
            );
            assert_eq!(
                Value::from_iter(documents.iter().map(|it| it["spec"].clone())),
                expected
            );
        }
    }

    fn pod(container: Value, applied: &Value) -> Value {
        let applied = json!({"spec": {"containers": [applied]}}).to_string();
        json!({"metadata": {"annotations": {LAST_APPLIED: applied}}, "spec": {"nodeName": "n", "containers": [container, {"name": "sidecar"}]}})
    }

    #[test]
    fn a_manifest_has_only_applied_and_changed_fields() {
        let applied = |image| json!({"name": "a", "image": image});
        let live = |image, folder| json!({"name": "a", "image": image, "workingDir": folder});
        let target = pod(live("1", "/"), &applied("1"));
        for (current, containers, needs_patch) in [
            (
                pod(live("2", "/"), &applied("2")),
                [applied("2"), applied("1")],
                false,
            ),
            (
                pod(live("1", "/x"), &applied("1")),
                [live("1", "/x"), live("1", "/")],
                true,
            ),
        ] {
            let (documents, patch) = of(Catalog::builtin().by_resource("pods"), &current, &target);
            assert_eq!(
                documents,
                containers.map(|it| json!({"metadata": {}, "spec": {"containers": [it]}}))
            );
            assert_eq!(
                patch,
                needs_patch.then(|| json!({"metadata": target["metadata"]}))
            );
        }
        assert_eq!(of(None, &target, &target), (Vec::new(), None));
    }
}
