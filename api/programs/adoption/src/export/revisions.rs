//! Merges a workload's ControllerRevisions that have the same template. Reckon treats them as one; Kubernetes would choose one, and
//! replace the pods of the others.

use crate::source::Snapshot;
use eventstore::Key;
use serde_json::Value;
use std::collections::BTreeMap;
use types::json::{items, text};

pub(super) const RESOURCE: &str = "apps/controllerrevisions";
const HASH_LABEL: &str = "/metadata/labels/controller-revision-hash";

/// From the owner's uid and a dropped revision's name or hash, to that of the one that is kept.
pub(super) struct Merged(BTreeMap<(String, String), String>);

impl Merged {
    pub fn of(snapshot: &Snapshot) -> Self {
        let mut revisions = Vec::from_iter(
            snapshot
                .list(RESOURCE)
                .map(|(_, it)| it)
                .filter(|it| !owner(it).is_empty()),
        );
        revisions.sort_by_key(|it| std::cmp::Reverse(it["revision"].as_i64()));
        revisions
            .iter_mut()
            .for_each(|it| it["data"].sort_all_objects());
        let (mut newest, mut replaced) = (BTreeMap::new(), BTreeMap::new());
        for revision in &revisions {
            let kept = *newest
                .entry((owner(revision), revision["data"].to_string()))
                .or_insert(revision);
            // A StatefulSet's pods have the name, and a DaemonSet's the hash.
            for pointer in ["/metadata/name", HASH_LABEL] {
                if let Some((old, new)) = revision
                    .pointer(pointer)
                    .zip(kept.pointer(pointer))
                    .filter(|(old, new)| old != new)
                {
                    replaced.insert(
                        (owner(revision), text(old).to_owned()),
                        text(new).to_owned(),
                    );
                }
            }
        }
        Self(replaced)
    }

    /// False for a dropped revision.
    pub fn rewrite(&self, key: &Key, object: &mut Value) -> bool {
        let (uid, pointers): (_, &[&str]) = match &*key.resource {
            RESOURCE => return !self.0.contains_key(&(owner(object), key.name.to_string())),
            "pods" => (owner(object), &[HASH_LABEL]),
            "apps/statefulsets" => (
                text(&object["metadata"]["uid"]).to_owned(),
                &["/status/currentRevision", "/status/updateRevision"],
            ),
            _ => return true,
        };
        for pointer in pointers {
            if let Some(field) = object.pointer_mut(pointer)
                && let Some(kept) = self.0.get(&(uid.clone(), text(field).to_owned()))
            {
                *field = kept.as_str().into();
            }
        }
        true
    }
}

/// Empty unless a built-in workload controls the object.
fn owner(object: &Value) -> String {
    let mut owners = items(&object["metadata"]["ownerReferences"]).iter();
    owners
        .find(|it| it["controller"] == true && it["apiVersion"] == "apps/v1")
        .map_or_default(|it| text(&it["uid"]).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn pods_and_statuses_name_the_newest_equal_revision() {
        let owned = |name: &str, hash: &str| json!({"name": name, "labels": {"controller-revision-hash": hash}, "ownerReferences": [{"apiVersion": "apps/v1", "controller": true, "uid": "set"}]});
        let revision = |hash: &str, number, data| {
            (
                RESOURCE,
                json!({"metadata": owned(&format!("db-{hash}"), hash), "revision": number, "data": data}),
            )
        };
        let snapshot = Snapshot::of([
            revision("a", 1, "x"),
            revision("b", 3, "x"),
            revision("c", 2, "y"),
        ]);
        let merged = Merged::of(&snapshot);
        assert_eq!(
            Vec::from_iter(
                snapshot
                    .list(RESOURCE)
                    .map(|(key, mut it)| merged.rewrite(key, &mut it))
            ),
            [false, true, true]
        );
        for (before, after) in [("db-a", "db-b"), ("a", "b"), ("db-c", "db-c")] {
            let mut pod = json!({"metadata": owned("db-0", before)});
            let mut set =
                json!({"metadata": {"uid": "set"}, "status": {"currentRevision": before}});
            assert!(
                merged.rewrite(&Key::new("pods", "", "db-0"), &mut pod)
                    && merged.rewrite(&Key::new("apps/statefulsets", "", "db"), &mut set)
            );
            assert_eq!(
                [
                    pod.pointer(HASH_LABEL).unwrap(),
                    &set["status"]["currentRevision"]
                ],
                [after; 2]
            );
        }
    }
}
