//! Plans for a new cluster, applied to an in-memory state.

mod jobs;
mod keep_workloads;
mod stateful_sets;
mod volumes;

use super::*;
use crate::test_entry::entry;
use eventstore::{Command, MAX_SUPPORTED_VERSION, Position, State};
use serde_json::json;
use uuid::Uuid;

/// The state after these acts, one proposal each.
fn after(acts: Vec<Command>) -> State {
    let mut state = State::default();
    let found = Command::Bootstrap {
        cluster: Uuid::from_u128(1),
        level: MAX_SUPPORTED_VERSION,
    };
    for command in [found].into_iter().chain(acts) {
        take(&mut state, command);
    }
    state
}

fn take(state: &mut State, command: Command) {
    let index = state.view().position.index + 1;
    let applied = state.apply(Position { term: 1, index }, &entry(index, command));
    assert_eq!(applied.events.len(), 1, "{applied:?}");
}

fn all(state: &State) -> PastObjects {
    let objects = state.view().objects();
    objects
        .map(|object| (object.key.clone(), object.clone()))
        .collect()
}

fn context() -> Context {
    Context {
        now: "2026-11-21T08:00:00Z".to_owned(),
        user: String::new(),
        suffix: String::new(),
    }
}

/// An object as it lies in the state.
fn object(resource: &str, namespace: &str, name: &str, mut object: Value) -> Command {
    object["metadata"]["name"] = json!(name);
    if !namespace.is_empty() {
        object["metadata"]["namespace"] = json!(namespace);
    }
    Command::Objects(vec![Change {
        key: Key::new(resource, namespace, name),
        what: Mutation::Put {
            body: Body::cut(&object).unwrap(),
            delete_grace_s: None,
        },
    }])
}

fn pod(owner: Option<&Value>) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"ownerReferences": owner.map_or(json!([]), |owner| json!([owner]))},
        "spec": {"nodeName": "n1", "containers": [{"name": "c", "image": "i"}]},
        "status": {"phase": "Running", "podIP": "10.1.1.1", "conditions": [{"type": "Ready", "status": "True"}]},
    })
}

fn ended(phase: &str) -> Value {
    let mut pod = pod(None);
    pod["status"]["phase"] = json!(phase);
    pod
}

#[test]
fn a_job_selects_by_the_uid_that_it_has_in_the_new_cluster() {
    let labels = json!({"batch.kubernetes.io/controller-uid": "earlier"});
    let job = json!({"apiVersion": "batch/v1", "kind": "Job", "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}}}});
    let key = Key::new("batch/jobs", "shop", "j");
    for was_deleted in [false, true] {
        let mut state = after(vec![object("batch/jobs", "shop", "j", job.clone())]);
        let then = all(&state);
        if was_deleted {
            take(
                &mut state,
                Command::Objects(vec![change(&key, Mutation::Remove)]),
            );
        }
        let steps = |state: &State| {
            plan(&Catalog::builtin(), &then, state.view(), &context(), false).unwrap()
        };
        for step in steps(&state) {
            take(&mut state, Command::Objects(step));
        }
        assert!(steps(&state).is_empty());
        let restored = state.view().get(&key).unwrap();
        let selector = &restored.to_value()["spec"]["selector"]["matchLabels"];
        assert_eq!(
            selector["batch.kubernetes.io/controller-uid"],
            restored.uid().to_string()
        );
        assert_eq!(restored.uid() != then[&key].uid(), was_deleted);
    }
}

#[test]
fn nothing_comes_back_that_was_only_observed() {
    let mut state = after(vec![
        object(
            "namespaces",
            "",
            "shop",
            json!({"apiVersion": "v1", "kind": "Namespace"}),
        ),
        object(
            "nodes",
            "",
            "n1",
            json!({"apiVersion": "v1", "kind": "Node", "status": {"phase": "Running"}}),
        ),
        object(
            "coordination.k8s.io/leases",
            "shop",
            "n1",
            json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "spec": {"holderIdentity": "n1"}}),
        ),
        object(
            "events",
            "shop",
            "e",
            json!({"apiVersion": "v1", "kind": "Event", "involvedObject": {}}),
        ),
        object(
            "discovery.k8s.io/endpointslices",
            "shop",
            "web-1",
            json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4", "endpoints": []}),
        ),
        object("pods", "shop", "bare", pod(None)),
        object("pods", "shop", "done", ended("Succeeded")),
        object("pods", "shop", "failed", ended("Failed")),
        object(
            "apps/deployments",
            "shop",
            "web",
            json!({
                "apiVersion": "apps/v1", "kind": "Deployment",
                "spec": {"replicas": 2, "selector": {"matchLabels": {"app": "web"}}, "template": {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}}},
                "status": {"replicas": 2, "readyReplicas": 2, "observedGeneration": 1},
            }),
        ),
        object(
            "configmaps",
            "shop",
            "a",
            json!({"apiVersion": "v1", "kind": "ConfigMap", "data": {"colour": "red"}}),
        ),
    ]);
    let key = |resource: &str, name: &str| Key::new(resource, "shop", name);
    let deployment = key("apps/deployments", "web");
    let uid = |state: &State, key: &Key| state.view().get(key).unwrap().uid();
    let owner = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web", "controller": true, "uid": uid(&state, &deployment)});
    let mut set = json!({
        "apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": {"ownerReferences": [owner]},
        "spec": {"replicas": 2, "selector": {"matchLabels": {"app": "web"}}, "template": {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}}},
    });
    set["status"] = json!({"replicas": 2, "readyReplicas": 2});
    let replica_set = key("apps/replicasets", "web-1");
    take(&mut state, object("apps/replicasets", "shop", "web-1", set));
    let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web-1", "controller": true, "uid": uid(&state, &replica_set)});
    take(
        &mut state,
        object("pods", "shop", "web-1-x", pod(Some(&owner))),
    );
    let owner = json!({"apiVersion": "v1", "kind": "Pod", "name": "done", "uid": uid(&state, &key("pods", "done"))});
    let of_done =
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"ownerReferences": [owner]}});
    take(&mut state, object("configmaps", "shop", "of-done", of_done));

    let (then, was) = (all(&state), state.clone());
    for plans in 0.. {
        assert!(plans < 5, "the plans do not converge");
        let steps = plan(&Catalog::builtin(), &then, state.view(), &context(), false).unwrap();
        if steps.is_empty() {
            break;
        }
        for step in steps {
            take(&mut state, Command::Objects(step));
        }
    }
    let there: Vec<String> = all(&state).keys().map(Key::to_string).collect();
    assert_eq!(
        there,
        [
            "apps/deployments/shop/web",
            "apps/replicasets/shop/web-1",
            "configmaps/shop/a",
            "namespaces/shop",
            "pods/shop/bare",
        ]
    );
    let value = |state: &State, key: &Key| state.view().get(key).unwrap().to_value();
    let bare = key("pods", "bare");
    let now = value(&state, &bare);
    assert_ne!(uid(&state, &bare), uid(&was, &bare), "{now}");
    assert_eq!(now["spec"]["nodeName"], Value::Null, "{now}");
    assert_eq!(now["status"]["phase"], "Pending", "{now}");
    for field in ["podIP", "conditions"] {
        assert_eq!(now["status"][field], Value::Null, "{now}");
    }
    for key in [&deployment, &replica_set] {
        let now = value(&state, key);
        assert_eq!(uid(&state, key), uid(&was, key), "{now}");
        for field in ["readyReplicas", "observedGeneration"] {
            assert_eq!(now["status"][field], Value::Null, "{now}");
        }
    }
    let now = value(&state, &replica_set);
    assert_eq!(
        now["metadata"]["ownerReferences"][0]["uid"],
        json!(uid(&state, &deployment)),
        "{now}"
    );
    let map = key("configmaps", "a");
    assert_eq!(
        state.view().get(&map).unwrap().revision(),
        was.view().get(&map).unwrap().revision(),
        "it is as it was"
    );
}

fn put(name: &str, value: &'static [u8]) -> Command {
    let body = Body {
        head: bytes::Bytes::new(),
        tail: value.into(),
    };
    Command::Objects(vec![Change {
        key: Key::new(keys::KEY_VALUES, "", name),
        what: Mutation::Put {
            body,
            delete_grace_s: None,
        },
    }])
}

#[test]
fn values_of_the_plain_log_come_back_as_they_were() {
    let then = after(vec![put("was", b"\xff{"), put("stays", b"")]);
    let then = all(&then);
    let mut acts = vec![put("was", b"\xff{"), put("stays", b"")];
    acts.extend([put("was", b"other"), put("came", b"later")]);
    let now = after(acts);
    let mut steps = plan(&Catalog::builtin(), &then, now.view(), &context(), false).unwrap();
    let Command::Objects(back) = put("was", b"\xff{") else {
        unreachable!("a put is of objects");
    };
    let gone = vec![Change {
        key: Key::new(keys::KEY_VALUES, "", "came"),
        what: Mutation::Remove,
    }];
    steps.sort_by_key(|step| step[0].key.clone());
    assert_eq!(steps, [gone, back]);
}
