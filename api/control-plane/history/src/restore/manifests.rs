//! Turns the outcome of a mirror's dry run into manifests for `kubectl apply` and a list of deletions.
//!
//! kubectl removes a field only if the last manifest that it applied had it. So an object that must lose a field is listed twice:
//! as it is, and as it should be. Both have only the parts that change or that kubectl already manages, so that the user's next apply
//! removes nothing that others own, such as an autoscaler's count.

use crate::audit::viewer::Viewer;
use admission::write::claims::is_claim;
use apiserver::request::RequestContext;
use eventstore::{Key, Object, View};
use protocol::Manifests;
use restore_rules::desired::desired_state;
use restore_rules::step::{Note, Restored};
use restore_rules::volumes::{CLAIMS, VOLUMES};
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::error::StatusError;
use types::json::{ensure_map, entries, take_from, text};

const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
const JOB_UID_LABELS: [&str; 2] = ["controller-uid", "batch.kubernetes.io/controller-uid"];
/// Of the objects before they are reduced to their changes.
const MAX_BYTES: usize = 32 << 20;

pub(super) fn of(
    call: &RequestContext,
    viewer: &Viewer,
    [before, after]: [&View; 2],
    restored: &Restored,
    warnings: &mut Vec<Note>,
) -> Result<Manifests, StatusError> {
    let mut manifests = Manifests::default();
    let mut warn = |key: &Key, why: &str| {
        warnings.push(Note {
            key: key.clone(),
            why: why.to_owned(),
        })
    };
    let is_shown = |key: &Key| !key.hidden() && !is_claim(key) && viewer.sees(key);
    for old in restored
        .keys()
        .filter(|key| is_shown(key))
        .filter_map(|key| before.get(key))
    {
        let new = after.get(&old.key).filter(|new| !new.is_terminating());
        if new.is_none_or(|new| new.uid() != old.uid()) {
            manifests.delete.push((&old.key).into());
            manifests.replaces |= new.is_some();
            if matches!(&*old.key.resource, CLAIMS | VOLUMES | "namespaces") {
                warn(
                    &old.key,
                    "deleting it can delete the data of volumes; first check that their reclaim policy is Retain",
                );
            }
        }
    }
    let is_written = |it: &&Arc<Object>| {
        it.revision() > before.revision
            && !it.is_terminating()
            && is_shown(&it.key)
            && !viewer.masks(&it.key)
    };
    let mut written = Vec::from_iter(after.objects().filter(is_written));
    if written.iter().map(|it| it.bytes.len()).sum::<usize>() > MAX_BYTES {
        return Err(StatusError::bad_request(format!(
            "the manifests would exceed {} MiB; restore one namespace or kind at a time",
            MAX_BYTES >> 20
        )));
    }
    written.sort_by_key(|it| (it.key.resource != "namespaces", it.revision()));
    let current = |new: &Object| before.get(&new.key).filter(|old| old.uid() == new.uid());
    let invented = BTreeSet::from_iter(
        written
            .iter()
            .filter(|it| current(it).is_none())
            .map(|it| it.uid().to_string()),
    );
    let open = |object| {
        call.registry()
            .secrets()
            .open(object)
            .map(|it| it.to_value())
    };
    for &new in &written {
        let mut target = open(new)?;
        if current(new).is_none() && comes_with_its_namespace(&new.key, &target) {
            continue;
        }
        if forget_uids(&mut target, &invented) {
            warn(
                &new.key,
                "it lacks its owner, whose new uid is not known yet; it gets one only if that owner's controller adopts orphans",
            );
        }
        manifests.apply.extend(documents(
            current(new).map(open).transpose()?.as_ref(),
            &target,
        ));
    }
    call.registry().access_log().read(
        &call.request().actor,
        written.iter().map(|it| &it.key),
        "restore",
    );
    Ok(manifests)
}

/// kubectl would race with the controller that creates it.
fn comes_with_its_namespace(key: &Key, object: &Value) -> bool {
    match (&*key.resource, &*key.name) {
        ("configmaps", "kube-root-ca.crt") => true,
        ("serviceaccounts", "default") => desired_state(object) == desired_state(&Value::Null),
        _ => false,
    }
}

/// Removes the uids that the dry run made up, because the source will choose others. True if an owner was among them.
fn forget_uids(object: &mut Value, invented: &BTreeSet<String>) -> bool {
    let is_invented = |uid: &Value| invented.contains(text(uid));
    if object["kind"] == "Job"
        && entries(&object["spec"]["selector"]["matchLabels"]).any(|(_, uid)| is_invented(uid))
    {
        remove(object, "/spec", "selector");
        for label in JOB_UID_LABELS {
            remove(object, "/metadata/labels", label);
            remove(object, "/spec/template/metadata/labels", label);
        }
    }
    if is_invented(&object["spec"]["claimRef"]["uid"]) {
        remove(object, "/spec/claimRef", "uid");
        remove(object, "/spec/claimRef", "resourceVersion");
    }
    let Some(Value::Array(owners)) = object.pointer_mut("/metadata/ownerReferences") else {
        return false;
    };
    owners
        .extract_if(.., |owner| is_invented(&owner["uid"]))
        .count()
        > 0
}

fn remove(object: &mut Value, pointer: &str, field: &str) {
    if let Some(Value::Object(fields)) = object.pointer_mut(pointer) {
        fields.shift_remove(field);
    }
}

fn documents(current: Option<&Value>, target: &Value) -> Vec<Value> {
    let desired = |object: &Value| {
        let mut desired = desired_state(object);
        remove(&mut desired, "/metadata/annotations", LAST_APPLIED);
        desired
    };
    let named = |mut document: Value| {
        for field in ["apiVersion", "kind"] {
            take_from(target, &mut document, field);
        }
        ensure_map(&mut document["metadata"]);
        for field in ["name", "namespace"] {
            take_from(&target["metadata"], &mut document["metadata"], field);
        }
        document
    };
    let Some(current) = current else {
        return vec![named(desired(target))];
    };
    let applied = serde_json::from_str(text(&current["metadata"]["annotations"][LAST_APPLIED]))
        .unwrap_or_default();
    let (now, then) = (desired(current), desired(target));
    let first = loses_fields(&now, &then).then(|| reduced(&now, &then, &applied, 2));
    let second = (now != then).then(|| reduced(&then, &now, &applied, 2));
    first.into_iter().chain(second).map(named).collect()
}

/// Keeps the fields that `other` differs in or `applied` has. Deeper ones stay whole, because some are replaced and not merged.
fn reduced(object: &Value, other: &Value, applied: &Value, depth: u8) -> Value {
    if depth == 0 || !object.is_object() {
        return object.clone();
    }
    let kept = entries(object)
        .filter(|(field, value)| other[field] != **value || applied.get(field).is_some());
    kept.map(|(field, value)| {
        (
            field.clone(),
            reduced(value, &other[field], &applied[field], depth - 1),
        )
    })
    .collect()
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
    use super::*;
    use serde_json::json;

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
            let documents = documents(Some(&object(now)), &object(then));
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

    #[test]
    fn no_made_up_uid_reaches_the_source() {
        let labels = json!({"controller-uid": "new"});
        let mut job = json!({"kind": "Job", "metadata": {"ownerReferences": [{"uid": "new"}, {"uid": "real"}]},
            "spec": {"claimRef": {"uid": "new"}, "selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}}}});
        assert!(forget_uids(&mut job, &["new".to_owned()].into()));
        assert!(
            !job.to_string().contains("new") && job.to_string().contains("real"),
            "{job}"
        );
    }
}
