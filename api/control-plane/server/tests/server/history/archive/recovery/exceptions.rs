//! Each way in which a recovery differs from its moment. Every object that no row names must be exactly as it was.

use super::*;
use apiserver::secrets::records::State;
use apiserver::secrets::{KeyFile, Keyring, SEALED, Wrappers};
use seams::SystemEntropy;
use std::collections::BTreeMap;

enum Is {
    Absent,
    AsAtTheEnd,
    /// As the moment or an earlier row has it, but for this field.
    With(&'static str, Value),
}
use Is::{Absent, AsAtTheEnd, With};

const POLICY: &str = "spec.persistentVolumeReclaimPolicy";

async fn check(old: &History, moment: &View, keep_workloads: bool, rows: Vec<(&str, Is)>) -> Value {
    let all =
        |view: &View| BTreeMap::from_iter(view.objects().map(|it| (it.key.clone(), served(it))));
    let mut wanted = all(moment);
    for (name, is) in rows {
        match is {
            Absent => drop(wanted.remove(&key(name))),
            AsAtTheEnd => drop(wanted.insert(key(name), old.get(name))),
            With(path, value) => {
                let object = wanted.get_mut(&key(name)).unwrap();
                *path.split('.').fold(object, |part, field| &mut part[field]) = value;
            }
        }
    }
    let (new, restored) = old.recover(moment.revision, keep_workloads).await;
    let mut found = all(&new.view());
    let own_records = ["~lineage", "~former-nodes", "~node-handovers"];
    found.retain(|key, _| !own_records.contains(&key.resource.as_str()));
    for key in found.keys().chain(wanted.keys()) {
        assert_eq!(found.get(key), wanted.get(key), "{key}");
    }
    json!(restored)
}

fn pod(restart_policy: &str) -> Value {
    json!({"spec": {"nodeName": "n1", "restartPolicy": restart_policy}, "status": {"phase": "Running"}})
}

#[tokio::test(flavor = "multi_thread")]
async fn hidden_records_come_from_the_moment_or_the_end() {
    let rows = vec![
        ("~revocations x", AsAtTheEnd),
        ("~token-keys x", AsAtTheEnd),
        ("~secret-shreds x", AsAtTheEnd),
        ("~recovery x", AsAtTheEnd),
        ("~user-certificates x", AsAtTheEnd),
        ("~node-names x", AsAtTheEnd),
        ("~tokens x", Absent),
        ("~members x", Absent),
        ("~reconcilers x", Absent),
        ("~nodeports x", With("spec", json!(1))),
        ("~quota-receipts x", With("spec", json!(1))),
    ];
    let old = History::new(5);
    let write = |version: u8| {
        rows.iter()
            .for_each(|(name, _)| old.put(name, json!({"spec": version})))
    };
    write(1);
    let moment = old.view();
    write(2);
    check(&old, &moment, true, rows).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn opaque_values_and_more_objects_than_fit_in_an_event_come_back() {
    let old = History::new(5);
    let body = Body {
        head: Default::default(),
        tail: b"\xff{".as_slice().into(),
    };
    let all = |what: Mutation| {
        let keys = (0..2_000).map(|number| key(&format!("~log {number}")));
        old.apply(Command::Objects(
            keys.map(|key| Change {
                key,
                what: what.clone(),
            })
            .collect(),
        ));
    };
    all(Mutation::Put {
        body: body.clone(),
        delete_grace_s: None,
    });
    let at = old.view().revision;
    all(Mutation::Remove);
    let view = old.recover(at, true).await.0.view();
    assert_eq!(
        view.list("~log", None)
            .filter(|it| it.body() == body)
            .count(),
        2_000
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn finished_work_is_not_repeated() {
    let old = History::new(5);
    old.put("namespaces b", json!({}));
    for name in [
        "a/done",
        "a/cleaned",
        "a/partly",
        "a/deleted",
        "a/replaced",
        "b/doomed",
    ] {
        let (job, own) = (format!("batch/jobs {name}"), format!("pods {name}"));
        old.put(&job, json!({"status": {"active": 1}}));
        old.put(&own, pod("Never"));
        old.set(
            &own,
            "metadata.finalizers",
            json!(["batch.kubernetes.io/job-tracking"]),
        );
        old.own(&own, "Job", &job);
    }
    old.put("pods a/once", pod("Never"));
    old.put("pods a/server", pod("Always"));
    let served = |hour: u8| json!({"lastScheduleTime": format!("2026-11-21T0{hour}:00:00Z")});
    old.put(
        "batch/cronjobs a/c",
        json!({"spec": 1, "status": served(6)}),
    );
    let moment = old.view();

    let finished = |how: &str| json!({"conditions": [{"type": how, "status": "True"}]});
    for (name, status) in [
        ("done", finished("Complete")),
        ("cleaned", finished("Complete")),
        ("partly", json!({"succeeded": 1})),
    ] {
        old.set(
            &format!("pods a/{name}"),
            "status.phase",
            json!("Succeeded"),
        );
        old.set(&format!("pods a/{name}"), "metadata.finalizers", json!([]));
        old.put(
            &format!("batch/jobs a/{name}"),
            json!({"spec": "later", "status": status}),
        );
    }
    for name in [
        "pods a/cleaned",
        "batch/jobs a/cleaned",
        "batch/jobs a/deleted",
        "batch/jobs a/replaced",
    ] {
        old.remove(name);
    }
    old.put(
        "batch/jobs a/replaced",
        json!({"status": finished("Complete")}),
    );
    old.terminate("pods a/deleted");
    old.terminate("namespaces b");
    for name in [
        "pods a/deleted",
        "pods b/doomed",
        "pods a/once",
        "pods a/server",
    ] {
        old.set(name, "status.phase", json!("Failed"));
    }
    old.set("batch/jobs b/doomed", "status", finished("Failed"));
    old.put(
        "batch/cronjobs a/c",
        json!({"spec": 2, "status": served(7)}),
    );
    old.remove("batch/cronjobs a/c");
    let rows = vec![
        ("batch/jobs a/done", With("status", finished("Complete"))),
        ("batch/jobs a/cleaned", With("status", finished("Complete"))),
        (
            "batch/jobs a/partly",
            With("status", json!({"succeeded": 1})),
        ),
        ("batch/cronjobs a/c", With("status", served(7))),
        ("pods a/done", AsAtTheEnd),
        ("pods a/partly", AsAtTheEnd),
        ("pods a/cleaned", Absent),
        ("pods a/once", AsAtTheEnd),
    ];
    let count = rows.len();
    let told = check(&old, &moment, true, rows).await;
    assert_eq!(
        told["notRolledBack"].as_array().unwrap().len(),
        count,
        "{told}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn locks_of_running_pods_stay_with_their_holders() {
    let mut old = History::new(5);
    for (name, account) in [
        ("pg-0", "pg"),
        ("pg-1", "pg"),
        ("operator", "operator"),
        ("gone", "gone"),
    ] {
        old.put(&format!("pods a/{name}"), pod("Always"));
        old.set(
            &format!("pods a/{name}"),
            "spec.serviceAccountName",
            json!(account),
        );
    }
    let write = |old: &mut History, turn: usize| {
        let (leader, data) = (format!("pg-{turn}"), json!({"data": turn}));
        let lease = |pod: &str| json!({"spec": {"holderIdentity": format!("{pod}_{turn}")}});
        old.user = "system:serviceaccount:a:pg";
        let lock = json!({"metadata": {"annotations": {"leader": leader, "ttl": "30"}}, "subsets": [turn]});
        old.put("endpoints a/pg", lock);
        old.put("endpoints a/pg-sync", data.clone());
        old.put("endpoints a/pg-config", data.clone());
        for number in 0..2 {
            old.set(
                &format!("pods a/pg-{number}"),
                "metadata.labels.primary",
                json!(number == turn),
            );
        }
        old.user = "system:serviceaccount:a:operator";
        old.put("coordination.k8s.io/leases a/operator", lease("operator"));
        old.put("configmaps a/rendered", data.clone());
        for name in ["example.com/widgets a/w", "configmaps a/renewed"].repeat(6) {
            old.put(name, data.clone());
        }
        old.user = "system:serviceaccount:a:gone";
        old.put("coordination.k8s.io/leases a/gone", lease("gone"));
        old.user = "admin";
        old.set("pods a/pg-0", "metadata.labels.team", json!(turn));
        old.set("endpoints a/pg", "metadata.labels.team", json!(turn));
        old.put("endpoints a/pg-config", data);
    };
    write(&mut old, 0);
    let moment = old.view();
    write(&mut old, 1);
    old.remove("pods a/gone");
    let rows = vec![
        ("endpoints a/pg", AsAtTheEnd),
        ("endpoints a/pg", With("metadata.labels.team", json!(0))),
        ("endpoints a/pg-sync", AsAtTheEnd),
        ("pods a/pg-0", With("metadata.labels.primary", json!(false))),
        ("pods a/pg-1", With("metadata.labels.primary", json!(true))),
        ("coordination.k8s.io/leases a/operator", AsAtTheEnd),
        ("configmaps a/renewed", AsAtTheEnd),
    ];
    check(&old, &moment, true, rows).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn attachments_follow_running_pods_and_timers_restart() {
    let old = History::new(5);
    let [left, moved, detached, unused, waiting] =
        ["left", "moved", "detached", "unused", "waiting"]
            .map(|name| format!("storage.k8s.io/volumeattachments {name}"));
    let attach = |name: &str, volume: &str, node: &str| {
        let spec = json!({"nodeName": node, "source": {"persistentVolumeName": volume}});
        old.put(name, json!({"spec": spec, "status": {"attached": true}}));
    };
    old.bind("data", "v");
    attach(&left, "v", "n0");
    attach(&detached, "w", "n0");
    attach(&waiting, "x", "n0");
    let long_ago = "2020-01-01T00:00:00Z";
    old.set(
        &waiting,
        "metadata.annotations",
        json!({"a": "b", "reckon.dev/detach-requested": long_ago}),
    );
    old.put("nodes n1", json!({"spec": {"taints": [{"effect": "NoExecute", "timeAdded": long_ago}]}, "status": {"phase": "Running"}}));
    let moment = old.view();
    old.remove(&left);
    old.remove(&detached);
    attach(&moved, "v", "n1");
    attach(&unused, "v", "n2");
    old.put("pods a/db", pod("Always"));
    old.set(
        "pods a/db",
        "spec.volumes",
        json!([{"persistentVolumeClaim": {"claimName": "data"}}]),
    );
    old.set("nodes n1", "status.volumesInUse", json!(["v"]));
    let rows = vec![
        (left.as_str(), Absent),
        (moved.as_str(), AsAtTheEnd),
        (detached.as_str(), With("status.attached", json!(false))),
        (
            waiting.as_str(),
            With("metadata.annotations", json!({"a": "b"})),
        ),
        ("nodes n1", With("status.volumesInUse", json!(["v"]))),
        (
            "nodes n1",
            With("spec.taints", json!([{"effect": "NoExecute"}])),
        ),
    ];
    check(&old, &moment, true, rows).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_volume_data_is_deleted() {
    const ID: &str = "0f8fad5b-d9cb-469f-a165-70867728950e";
    let (old, local) = (History::new(5), format!("pvc-{ID}"));
    let rescued = format!("persistentvolumes {local}");
    for name in ["deleted", "replaced", "same", "terminating"] {
        old.bind(name, name);
    }
    old.terminate("persistentvolumeclaims a/terminating");
    old.bind("rescued", &local);
    old.remove("persistentvolumeclaims a/rescued");
    old.set(&rescued, "spec.csi", types::local_volume::source(ID, "n1"));
    let directory = |state: &str| json!({"reckon.dev/directory": state});
    old.set(&rescued, "metadata.annotations", directory("Deleting"));
    old.put(
        "persistentvolumes free",
        json!({"spec": {"persistentVolumeReclaimPolicy": "Delete"}}),
    );
    let moment = old.view();
    for name in [
        "persistentvolumeclaims a/deleted",
        "persistentvolumes deleted",
        "persistentvolumeclaims a/replaced",
    ] {
        old.remove(name);
    }
    old.bind("replaced", "later");
    old.bind("taker", "free");
    old.bind("rescued", &local);
    let retained = || With(POLICY, json!("Retain"));
    let rows = vec![
        ("persistentvolumes later", AsAtTheEnd),
        ("persistentvolumes later", retained()),
        ("persistentvolumes free", AsAtTheEnd),
        ("persistentvolumes free", retained()),
        ("persistentvolumes terminating", retained()),
        (rescued.as_str(), retained()),
        (
            rescued.as_str(),
            With("metadata.annotations", directory("Present")),
        ),
    ];
    let told = check(&old, &moment, true, rows).await;
    assert_eq!(
        told["retainedVolumes"],
        json!(["free", "later", local, "terminating"])
    );
    assert_eq!(told["volumesWithoutBackup"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_workloads_only_nodes_and_owned_pods_go() {
    let old = History::new(5);
    let csi_node = "storage.k8s.io/csinodes n1";
    for name in [
        "nodes n1",
        csi_node,
        "apps/statefulsets a/db",
        "events a/e",
        "coordination.k8s.io/leases a/l",
    ] {
        old.put(name, json!({"status": {"ready": 1}}));
    }
    for name in ["pods a/db-0", "pods a/bare", "pods a/done"] {
        old.put(name, pod("Never"));
    }
    old.set("pods a/done", "status.phase", json!("Succeeded"));
    old.own(csi_node, "Node", "nodes n1");
    old.own("pods a/db-0", "StatefulSet", "apps/statefulsets a/db");
    old.bind("scratch", "scratch");
    old.own("persistentvolumeclaims a/scratch", "Pod", "pods a/db-0");
    let moment = old.view();
    old.remove("apps/statefulsets a/db");
    check(&old, &moment, true, Vec::new()).await;
    let rows = vec![
        ("nodes n1", Absent),
        (csi_node, Absent),
        ("pods a/db-0", Absent),
        (
            "pods a/bare",
            With("spec", json!({"restartPolicy": "Never"})),
        ),
        ("pods a/bare", With("status.phase", json!("Pending"))),
        ("persistentvolumes scratch", With(POLICY, json!("Retain"))),
    ];
    check(&old, &moment, false, rows).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn credentials_that_come_back_are_listed() {
    let old = History::new(5);
    for name in [
        "secrets a/deleted",
        "secrets a/labelled",
        "secrets a/rotated",
        "secrets a/same",
    ] {
        old.put(name, json!({"type": "bootstrap.kubernetes.io/token"}));
    }
    for name in [
        "secrets a/opaque",
        "serviceaccounts a/ci",
        "serviceaccounts a/edited",
    ] {
        old.put(name, json!({}));
    }
    let moment = old.view();
    for name in [
        "secrets a/deleted",
        "secrets a/opaque",
        "serviceaccounts a/ci",
    ] {
        old.remove(name);
    }
    old.set("secrets a/labelled", "metadata.labels.a", json!("b"));
    old.set("secrets a/rotated", "data.token-secret", json!("bmV3"));
    old.set(
        "serviceaccounts a/edited",
        "automountServiceAccountToken",
        json!(false),
    );
    let told = check(&old, &moment, true, Vec::new()).await;
    let expected = json!([
        {"object": "secrets/a/deleted", "what": "bootstrap token"},
        {"object": "secrets/a/rotated", "what": "bootstrap token"},
        {"object": "serviceaccounts/a/ci", "what": "the unexpired tokens of a service account"},
    ]);
    assert_eq!(told["credentials"], expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_that_a_person_revoked_stay_invalid() {
    let mut old = History::new(5);
    for name in ["secrets a/deleted", "secrets a/rotated"] {
        old.put(name, json!({"type": "bootstrap.kubernetes.io/token"}));
    }
    let binding = "rbac.authorization.k8s.io/rolebindings a/leaver";
    for name in ["secrets a/opaque", "serviceaccounts a/ci", binding] {
        old.put(name, json!({}));
    }
    let moment = old.view();

    old.user = "ann";
    for name in [
        "secrets a/deleted",
        "secrets a/opaque",
        "serviceaccounts a/ci",
        binding,
    ] {
        old.remove(name);
    }
    old.set("secrets a/rotated", "data.token-secret", json!("bmV3"));
    old.put("serviceaccounts a/ci", json!({}));

    let rows = vec![
        ("secrets a/deleted", Absent),
        ("secrets a/rotated", AsAtTheEnd),
        ("serviceaccounts a/ci", AsAtTheEnd),
    ];
    let told = check(&old, &moment, true, rows).await;
    assert_eq!(told["revokedTokens"].as_array().unwrap().len(), 3, "{told}");
    assert_eq!(told["credentials"], Value::Null);
    assert_eq!(
        told["revokedBindings"][0]["command"],
        "kubectl delete -n a rolebinding/leaver"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_secret_from_before_encryption_is_sealed() {
    let (mut old, name) = (History::new(5), "secrets a/s");
    old.put(name, json!({"data": {"word": "aHVzaA=="}}));
    let (at, was) = (old.view().revision, old.get(name));
    let file = KeyFile::Text(KeyFile::new_line(&SystemEntropy));
    let wrappers = Wrappers {
        key_file: Some(Arc::new(file)),
        kms: None,
    };
    let keyring = Keyring::generate(1, &wrappers, &SystemEntropy)
        .await
        .unwrap();
    let state = State::On(keyring.header().active.clone());
    old.keys.keyring = Some(keyring);
    old.apply(Command::Objects(vec![state.change()]));
    old.remove(name);
    let (new, _) = old.recover(at, true).await;
    let (view, stored) = (new.view(), new.get(name));
    assert!(
        stored[SEALED].is_string() && stored["data"].is_null(),
        "{stored}"
    );
    let opened = old.keys.secrets(&view).show_value(&key(name), stored);
    assert_eq!((opened, State::of(&view)), (was, state));
}
