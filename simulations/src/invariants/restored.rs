//! A restore reproduces the past, both as a new cluster from an archive and as desired state written into the live cluster.
//!
//! Any server writes the archive during the run, and the code of `reckon recover` restores it in memory. The whole desired state of
//! every object is compared.

use super::Violation;
use super::complete::without_times;
use crate::fakes::{SimClock, SimDisks, SimRng};
use crate::objects::{AUTOSCALED, DEFINITIONS, WIDGETS};
use apiserver::secrets::Secrets;
use archive::secret_keys::SecretKeys;
use archive::{Archive, StoreSource, merge, write};
use eventstore::{Key, LEASES, Object, View};
use eventstore_disk::{Store, StoreConfig};
use recovery::new_cluster::{Notes, RestoreOptions, RestoreSeams, Restored, restore_in};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use types::cluster_settings;

const NAME: &str = "restore matches history";
/// Resources that hold observed state. Their observers recreate them, so a live restore leaves them alone.
const OBSERVED: [&str; 4] = [LEASES, "discovery.k8s.io/endpointslices", "events", "nodes"];
/// Objects that the cluster recreates if a restore removes them: (resource, name), where `None` matches any name.
const RECREATED: [(&str, Option<&str>); 5] = [
    // Recreated by their StatefulSet.
    ("persistentvolumeclaims", None),
    ("configmaps", Some("kube-root-ca.crt")),
    ("serviceaccounts", Some("default")),
    ("services", Some("kubernetes")),
    ("namespaces", None),
];
/// Annotations that count the rollouts of a Deployment or DaemonSet. A restore is one more rollout.
const ROLLOUT_COUNTERS: [&str; 2] = [
    "deployment.kubernetes.io/revision",
    "deprecated.daemonset.template.generation",
];
/// The name prefix of each pod's service account token volume. The suffix is random.
const TOKEN_VOLUME: &str = "kube-api-access-";
/// The uncompressed segment size. Small, so that a run has several segments even if it archives only once.
const SEGMENT_BYTES: usize = 1 << 20;
const REVISION_GAP: u64 = 1_000;
/// More than a run writes under one pod's name.
const POD_VERSIONS_MAX: usize = 10_000;

fn violated(detail: impl ToString) -> Violation {
    Violation::new(NAME, detail.to_string())
}

/// The desired state of each object.
pub type DesiredState = BTreeMap<Key, DesiredObject>;

/// An object reduced to the fields that a restore must reproduce.
pub struct DesiredObject {
    object: Value,
    /// Whether this is a finished pod. If it has been deleted since, a restore need not bring it back to run again.
    ended: bool,
}

/// Archives a server's new events, and merges small segments.
pub async fn archive(archive: &Archive, store: &Store) -> Result<(), Violation> {
    let source = StoreSource {
        store: store.clone(),
        segment_bytes: SEGMENT_BYTES,
    };
    let written = write(archive, &source, None, |_| {}).await;
    let cluster = written.map_err(violated)?.cluster;
    let merged = merge(archive, cluster, store.view().retention.floor()).await;
    merged.map_err(violated)
}

/// Restores a new cluster from the archive at revision `at`, and compares it with the store's history at that revision.
pub async fn check_archive_restore(
    archive: &Archive,
    store: &Store,
    secrets: &Secrets,
    at: u64,
    rng: SimRng,
) -> Result<(), Violation> {
    let view = store.view();
    let directory = SimDisks::new(rng.clone()).directory();
    let restore_seams = RestoreSeams {
        directory: directory.clone(),
        clock: &SimClock::new(tokio::time::Instant::now()),
        entropy: &rng,
    };
    let options = RestoreOptions {
        cluster: None,
        at: Some(at.to_string()),
        gap: REVISION_GAP,
        user: "operator".to_owned(),
        keep_workloads: false,
        full_history: false,
        secrets: SecretKeys {
            keyring: secrets.keyring().as_deref().cloned(),
            may_leave_out: false,
        },
        ..RestoreOptions::default()
    };
    let summary = restore_in(&restore_seams, archive, &options).await;
    let summary: Restored = summary.map_err(violated)?;
    let is_complete = (
        summary.before,
        summary.before_revision,
        &*summary.before_digest,
    ) == (view.cluster, view.revision, &*view.digest.to_string());
    if !is_complete
        || summary.cluster == view.cluster
        || summary.revision < view.revision + REVISION_GAP
    {
        return Err(violated(format!(
            "the archive of {} up to revision {}, with digest {}, was restored as {summary:?}",
            view.cluster, view.revision, view.digest
        )));
    }
    let config = StoreConfig::default();
    let restored = Store::open(directory, "state", config).map_err(violated)?;
    let verified = restored.verify(1..=summary.revision, |_| ());
    verified.map_err(violated)?;
    let mut then = desired_at(store, secrets, at)?;
    keep_present_settings(store, secrets, &mut then)?;
    check_equal(&then, &desired_at(&restored, secrets, summary.revision)?)?;
    check_exact(store, at, &restored, &summary.notes)
}

/// Checks that the restored cluster has no Nodes and no pods of controllers, and that its other running pods are unbound. Every other object
/// must be exactly as it was, unless the restore has named it. A revoked account differs only in its uid and creation time.
fn check_exact(store: &Store, at: u64, restored: &Store, notes: &Notes) -> Result<(), Violation> {
    let (before, now) = (store.view(), restored.view());
    for object in now.objects().filter(|object| !object.key.hidden()) {
        let (key, value) = (&object.key, object.to_value());
        let is_pod = key.resource == "pods";
        let runs = is_pod && !object.is_terminating() && !has_ended(object, &value);
        let is_retained = is_retained_volume(object, &value);
        let is_named = notes
            .not_rolled_back
            .iter()
            .any(|note| note.object == key.to_string());
        let mut revoked = notes.revoked_tokens.iter();
        let is_revoked = revoked.any(|note| note.object == key.to_string());
        // The caller compares the data of Secrets, which may have been sealed since.
        let may_differ = runs || is_retained || is_named || key.resource == "secrets";
        let from = if is_settings(key) {
            before.revision
        } else {
            at
        };
        let problem = match store.object_at(key, from).map_err(violated)? {
            _ if key.resource == "nodes" => "is a Node",
            _ if is_pod && has_controller(&value) => "is owned by a controller",
            _ if runs && value["spec"].get("nodeName").is_some() => "is bound",
            None if is_named && before.get(key).is_some() => continue,
            None => "did not exist at the restored revision",
            // The tokens of an account that a client has deleted stay invalid.
            Some(then) if is_revoked && is_deleted_account(&then, &before) => {
                if then.uid() != object.uid() && then.body() == object.body() {
                    continue;
                }
                "is not its past version under a new uid"
            }
            Some(then) if then.at_revision(object.revision()).stamps != object.stamps => {
                "has another uid or timestamp"
            }
            // The archive keeps only the last of consecutive renewals, and the store's may have expired.
            Some(then)
                if key.resource == LEASES && without_times(&then) == without_times(object) =>
            {
                continue;
            }
            Some(then) if !may_differ && then.body() != object.body() => {
                "differs from its past version"
            }
            Some(_) => continue,
        };
        return Err(violated(format!("{key} {problem}: {value}")));
    }
    Ok(())
}

fn is_deleted_account(then: &Object, end: &View) -> bool {
    let last = end.get(&then.key);
    then.key.resource == "serviceaccounts"
        && last.is_none_or(|last| last.uid() != then.uid() || last.is_terminating())
}

/// The desired state of all objects at a revision.
pub fn desired_at(
    store: &Store,
    secrets: &Secrets,
    revision: u64,
) -> Result<DesiredState, Violation> {
    desired_in(store, secrets, None, revision)
}

/// Like [`desired_at`], limited to `namespace` if one is given.
pub fn desired_in(
    store: &Store,
    secrets: &Secrets,
    namespace: Option<&str>,
    revision: u64,
) -> Result<DesiredState, Violation> {
    let view = store.view();
    let definitions = store.list_at(DEFINITIONS, None, revision, .., usize::MAX);
    let definitions = definitions.map_err(violated)?.objects;
    let is_defined = definitions.iter().any(|definition| {
        types::definition::resource_of(&definition.key.name) == WIDGETS
            && !definition.is_terminating()
    });
    let resources = view
        .resources()
        // The objects of a definition that is being deleted are about to go too.
        .filter(|resource| *resource != WIDGETS || is_defined)
        .filter(|resource| !resource.starts_with('~') && !OBSERVED.contains(&resource.as_str()))
        // They follow the addresses of Services, which a restore may change.
        .filter(|resource| *resource != "networking.k8s.io/ipaddresses")
        // A restore keeps them for their data. Convergence shows that the claims have found them again.
        .filter(|resource| *resource != "persistentvolumes");
    let mut all = DesiredState::new();
    for resource in resources {
        let page = store.list_at(resource, namespace, revision, .., usize::MAX);
        for object in page.map_err(violated)?.objects {
            let object = secrets.open(&object).map_err(violated)?;
            if let Some(desired) = desired(&object) {
                all.insert(object.key.clone(), desired);
            }
        }
    }
    Ok(all)
}

fn is_settings(key: &Key) -> bool {
    key.resource == cluster_settings::RESOURCE
        || cluster_settings::is_definition(&key.resource, &key.name)
}

/// A restore or a recovery must keep the cluster's settings and their definition, also if its moment is before the upgrade that added them.
pub fn keep_present_settings(
    store: &Store,
    secrets: &Secrets,
    then: &mut DesiredState,
) -> Result<(), Violation> {
    let present = desired_at(store, secrets, store.view().revision)?;

    then.retain(|key, _| !is_settings(key));
    then.extend(present.into_iter().filter(|(key, _)| is_settings(key)));
    Ok(())
}

/// Marks the pods of revision `at` that finished later, and were deleted only after that. A live restore does not run them again.
pub fn mark_finished_since(
    store: &Store,
    at: u64,
    then: &mut DesiredState,
) -> Result<(), Violation> {
    let view = store.view();
    for (key, desired) in then.iter_mut().filter(|(key, _)| key.resource == "pods") {
        let uid = store
            .object_at(key, at)
            .map_err(violated)?
            .map(|pod| pod.uid());
        let is_alive = |pod: &Object| Some(pod.uid()) == uid && !pod.is_terminating();
        if view.get(key).is_some_and(|pod| is_alive(pod)) {
            continue;
        }
        let versions = store
            .history(key, None, POD_VERSIONS_MAX)
            .map_err(violated)?;
        let last = versions
            .into_iter()
            .filter_map(|version| version.after)
            .find(|pod| is_alive(pod));
        desired.ended |= last.is_some_and(|pod| has_ended(&pod, &pod.to_value()));
    }
    Ok(())
}

/// Returns `None` for an object that is being deleted, or that a controller recreates.
fn desired(object: &Object) -> Option<DesiredObject> {
    let mut value = object.to_value();
    let is_generated =
        value["metadata"]["labels"]["endpoints.kubernetes.io/managed-by"].is_string();
    if object.is_terminating() || has_controller(&value) || is_generated {
        return None;
    }
    let ended = has_ended(object, &value);
    value.as_object_mut()?.shift_remove("status");
    let metadata = value["metadata"].take();
    let mut kept = json!({});
    // `managedFields` is ignored: it names the last writer, which may differ although the content is the same.
    for field in ["labels", "annotations", "finalizers", "ownerReferences"] {
        if !metadata[field].is_null() {
            kept[field] = metadata[field].clone();
        }
    }
    if let Some(annotations) = kept["annotations"].as_object_mut() {
        annotations.retain(|name, _| !ROLLOUT_COUNTERS.contains(&name.as_str()));
    }
    for owner in kept["ownerReferences"].as_array_mut().into_iter().flatten() {
        owner["uid"] = Value::Null;
    }
    if let Some(kept) = kept.as_object_mut() {
        kept.retain(|_, value| !matches!(value, Value::Null) && *value != json!({}));
    }
    if object.key.resource == "persistentvolumeclaims" {
        // Its annotations and finalizers record the progress of its binding.
        kept = json!({"labels": kept["labels"]});
    }
    value["metadata"] = kept;
    // Fields that the running cluster assigns, such as a pod's node and a Service's address. Being headless is desired state.
    let assigned: &[&str] = match &*object.key.resource {
        "pods" => &["nodeName"],
        "services" if value["spec"]["clusterIP"] == "None" => &[],
        "services" => &["clusterIP", "clusterIPs"],
        "persistentvolumeclaims" => &["volumeName", "storageClassName"],
        "apps/deployments" if object.key.name == AUTOSCALED => &["replicas"],
        _ => &[],
    };
    if let Some(spec) = value.get_mut("spec").and_then(Value::as_object_mut) {
        assigned
            .iter()
            .for_each(|field| drop(spec.shift_remove(*field)));
    }
    // A controller derives them from other roles.
    if value.get("aggregationRule").is_some() {
        value.as_object_mut()?.shift_remove("rules");
    }
    if matches!(&*object.key.resource, "pods" | "batch/jobs") {
        strip_generated(&mut value, &object.uid().to_string());
    }
    let object = value;
    Some(DesiredObject { object, ended })
}

/// Removes what differs in an object that was created again: the name of a pod's token volume, and the uid in a Job's labels.
fn strip_generated(value: &mut Value, uid: &str) {
    match value {
        Value::String(name) if name.starts_with(TOKEN_VOLUME) => name.truncate(TOKEN_VOLUME.len()),
        Value::String(text) if text == uid => text.clear(),
        Value::Array(list) => list.iter_mut().for_each(|item| strip_generated(item, uid)),
        Value::Object(fields) => fields
            .values_mut()
            .for_each(|field| strip_generated(field, uid)),
        _ => {}
    }
}

fn has_ended(object: &Object, value: &Value) -> bool {
    let phase = value["status"]["phase"].as_str();
    &*object.key.resource == "pods" && matches!(phase, Some("Succeeded" | "Failed"))
}

/// A restore keeps a claim's volume for its data, even if it is newer than the restored moment.
fn is_retained_volume(object: &Object, value: &Value) -> bool {
    object.key.resource == "persistentvolumes"
        && value["spec"]["claimRef"].is_object()
        && value["spec"]["persistentVolumeReclaimPolicy"] == "Retain"
}

/// The servers write the default roles and bindings after a cluster's first events, and a restore never deletes them.
fn is_default_role(object: &Value) -> bool {
    object["metadata"]["labels"]["kubernetes.io/bootstrapping"] == "rbac-defaults"
}

fn has_controller(object: &Value) -> bool {
    let owners = object["metadata"]["ownerReferences"].as_array();
    owners.is_some_and(|owners| owners.iter().any(|owner| owner["controller"] == true))
}

/// Checks that the desired state after a restore (`now`) equals that at the restored revision (`then`).
pub fn check_equal(then: &DesiredState, now: &DesiredState) -> Result<(), Violation> {
    let is_recreated = |key: &Key| {
        let mut rows = RECREATED.iter();
        rows.any(|(resource, name)| {
            *resource == &*key.resource && name.is_none_or(|name| name == &*key.name)
        })
    };
    let differs = |key: &&Key| match (then.get(*key), now.get(*key)) {
        (None, now) => now.is_some_and(|now| !is_recreated(key) && !is_default_role(&now.object)),
        (Some(then), None) => !then.ended,
        (Some(then), Some(now)) => then.object != now.object,
    };
    match then.keys().chain(now.keys()).find(differs) {
        None => Ok(()),
        Some(key) => Err(violated(format!(
            "{key} was {} but is {} after the restore",
            describe(then.get(key)),
            describe(now.get(key))
        ))),
    }
}

fn describe(desired: Option<&DesiredObject>) -> String {
    desired.map_or_else(|| "absent".to_owned(), |desired| desired.object.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use eventstore::{
        Actor, Body, Cause, Change, Command, Entry, Intent, Mutation, Position, Proposal,
        ProposalId, Salt, Time,
    };
    use uuid::Uuid;

    /// The store of a cluster with this id and one object.
    fn store(cluster: u128, resource: &str, object: &Value) -> Store {
        let directory = SimDisks::new(SimRng::new(1, 1)).directory();
        let store = Store::open(directory, "state", StoreConfig::default()).unwrap();
        let change = Change {
            key: Key::new(resource, "default", "one"),
            what: Mutation::Put {
                body: Body::cut(object).unwrap(),
                delete_grace_s: None,
            },
        };
        let cluster = Uuid::from_u128(cluster);
        let acts = [
            Command::Bootstrap { cluster, level: 1 },
            Command::Objects(vec![change]),
        ];
        let proposal = |(number, command)| Proposal {
            id: ProposalId {
                uuid: Uuid::from_u128(number),
                attempt: 1,
            },
            actor: Actor::Server {
                name: "server-1".into(),
            },
            cause: Cause::default(),
            intent: Intent::Create,
            first_sent: 0,
            salt: Salt([1; 16]),
            expectations: Vec::new(),
            command,
        };
        let entry = Entry {
            clock: Time::from_ms(1),
            proposals: (1..).zip(acts).map(proposal).collect(),
        };
        let position = Position { term: 1, index: 1 };
        store.apply(vec![(position, Some(entry))], b"").unwrap();
        store
    }

    #[test]
    fn reports_nodes_bound_pods_and_new_uids() {
        let owners = json!([{"controller": true, "uid": "1"}]);
        let metadata = json!({"name": "one", "namespace": "default"});
        let unbound = json!({"metadata": metadata, "spec": {}});
        let bound = json!({"metadata": metadata, "spec": {"nodeName": "node-1"}});
        let owned = json!({"metadata": {"name": "one", "ownerReferences": owners}, "spec": {}});
        let ended = json!({"metadata": metadata, "spec": {}, "status": {"phase": "Failed"}});
        // Rows: (resource, object, whether it has its old uid, expected violation)
        for (resource, object, old_uid, problem) in [
            ("configmaps", &unbound, true, None),
            ("configmaps", &unbound, false, Some("has another uid")),
            ("coordination.k8s.io/leases", &unbound, true, None),
            ("nodes", &unbound, true, Some("is a Node")),
            ("pods", &unbound, true, None),
            ("pods", &unbound, false, Some("has another uid")),
            ("pods", &bound, true, Some("is bound")),
            ("pods", &owned, true, Some("is owned by a controller")),
            ("pods", &ended, true, None),
        ] {
            let before = store(1, resource, object);
            let restored = store(if old_uid { 1 } else { 2 }, resource, object);
            let at = before.view().revision;
            let reported = check_exact(&before, at, &restored, &Notes::default());
            let reported = reported.err().map(|violation| violation.detail);
            let valid = match (&reported, problem) {
                (None, None) => true,
                (Some(reported), Some(problem)) => reported.contains(problem),
                (None, Some(_)) | (Some(_), None) => false,
            };
            assert!(
                valid,
                "{resource} {object}, old uid {old_uid}: {reported:?}"
            );
        }
    }

    #[test]
    fn a_lease_may_differ_only_in_its_renewal() {
        let lease = |holder: &str, renewed: &str| {
            let spec = json!({"holderIdentity": holder, "renewTime": renewed});
            store(
                1,
                LEASES,
                &json!({"metadata": {"name": "one"}, "spec": spec}),
            )
        };
        let before = lease("a", "2");
        for (holder, renewed, valid) in [("a", "1", true), ("b", "2", false)] {
            let at = before.view().revision;
            let result = check_exact(&before, at, &lease(holder, renewed), &Notes::default());
            assert_eq!(result.is_ok(), valid, "{result:?}");
        }
    }

    #[test]
    fn fields_that_the_cluster_assigns_may_differ() {
        let metadata = json!({"name": "one", "namespace": "default"});
        let service = |address: &str| {
            let spec = json!({"clusterIP": address, "clusterIPs": [address]});
            json!({"metadata": metadata, "spec": spec})
        };
        let pod = |phase: &str, node: &str| {
            let volume = json!({"name": format!("kube-api-access-{node}")});
            let spec = json!({"nodeName": node, "volumes": [volume]});
            json!({"metadata": metadata, "spec": spec, "status": {"phase": phase}})
        };
        // Rows: (resource, original, restored, valid)
        for (resource, then, now, valid) in [
            (
                "services",
                service("10.1.1.1"),
                Some(service("10.1.1.2")),
                true,
            ),
            ("services", service("None"), Some(service("None")), true),
            (
                "services",
                service("None"),
                Some(service("10.1.1.1")),
                false,
            ),
            (
                "services",
                service("10.1.1.1"),
                Some(service("None")),
                false,
            ),
            ("pods", pod("Running", "a"), Some(pod("Failed", "b")), true),
            ("pods", pod("Running", "a"), None, false),
            // A finished pod need not be recreated, and need not be removed.
            ("pods", pod("Failed", "a"), None, true),
            ("pods", pod("Succeeded", "a"), None, true),
            (
                "pods",
                pod("Succeeded", "a"),
                Some(pod("Running", "b")),
                true,
            ),
        ] {
            let before = store(1, resource, &then);
            let after = match &now {
                Some(now) => store(2, resource, now),
                // Events are not compared, so this store counts as empty.
                None => store(2, "events", &then),
            };
            let desired = |store: &Store| {
                desired_at(store, &Secrets::default(), store.view().revision).unwrap()
            };
            let result = check_equal(&desired(&before), &desired(&after));
            assert_eq!(result.is_ok(), valid, "{then} {now:?}: {result:?}");
        }
    }

    fn objects(rows: &[(&str, &str, Value)]) -> DesiredState {
        let row = |(resource, name, value): &(&str, &str, Value)| {
            let (object, ended) = (value.clone(), false);
            (
                Key::new(*resource, "default", *name),
                DesiredObject { object, ended },
            )
        };
        rows.iter().map(row).collect()
    }

    #[test]
    fn reports_missing_extra_and_changed_objects() {
        let map = |value: &str| ("configmaps", "one", json!({"data": {"value": value}}));
        let labelled = json!({"metadata": {"labels": {"a": "b"}}, "data": {"value": "1"}});
        let root_ca = ("configmaps", "kube-root-ca.crt", json!({"data": {}}));
        let other = (
            "configmaps",
            "kube-root-ca.crt",
            json!({"data": {"a": "b"}}),
        );
        // Rows: (original, restored, valid)
        for (then, now, valid) in [
            (vec![], vec![], true),
            (vec![map("1")], vec![map("1")], true),
            (vec![map("1")], vec![map("2")], false),
            (vec![map("1")], vec![], false),
            (vec![], vec![map("1")], false),
            (vec![map("1")], vec![("configmaps", "one", labelled)], false),
            (vec![map("1")], vec![("secrets", "one", map("1").2)], false),
            (vec![], vec![root_ca.clone()], true),
            (vec![root_ca.clone()], vec![other], false),
            (vec![root_ca], vec![], false),
        ] {
            let result = check_equal(&objects(&then), &objects(&now));
            assert_eq!(result.is_ok(), valid, "{then:?} {now:?}: {result:?}");
        }
    }
}
