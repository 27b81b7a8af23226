//! Plans that keep the workloads.

use super::*;

fn node(labels: Value, spec: Value) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Node", "metadata": {"labels": labels}, "spec": spec,
        "status": {"conditions": [{"type": "Ready", "status": "True"}]},
    })
}

fn remove(resource: &str, namespace: &str, name: &str) -> Command {
    Command::Objects(vec![change(
        &Key::new(resource, namespace, name),
        Mutation::Remove,
    )])
}

#[test]
fn surviving_objects_keep_uid_and_status_and_their_desired_state_is_rolled_back() {
    let set = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "spec": {"replicas": 2}});
    let slice = json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "endpoints": [{"addresses": ["10.1.1.1"]}]});
    let lease = json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease"});
    let taints = json!([
        {"key": "gpu", "effect": "NoSchedule"},
        {"key": "node.kubernetes.io/unreachable", "effect": "NoExecute", "timeAdded": "2020-01-01T00:00:00Z"},
    ]);
    let cordoned = json!({"unschedulable": true, "taints": taints});
    let mut state = after(vec![
        object("nodes", "", "n1", node(json!({"disk": "ssd"}), cordoned)),
        object(
            "nodes",
            "",
            "deleted",
            node(json!({"disk": "hdd"}), json!({})),
        ),
        object("apps/replicasets", "shop", "web", set),
        object("discovery.k8s.io/endpointslices", "shop", "web", slice),
        object("coordination.k8s.io/leases", "shop", "held", lease),
        object("pods", "shop", "bare", pod(None)),
        object("pods", "shop", "finishes", pod(None)),
        object("pods", "shop", "replaced", pod(None)),
    ]);
    let set_key = Key::new("apps/replicasets", "shop", "web");
    let uid = |state: &State, key: &Key| state.view().get(key).unwrap().uid();
    let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web", "controller": true, "uid": uid(&state, &set_key)});
    for name in ["web-1", "web-deleted"] {
        take(&mut state, object("pods", "shop", name, pod(Some(&owner))));
    }
    let (then, was) = (all(&state), state.clone());

    let allocated = json!({"podCIDR": "10.1.1.0/24", "podCIDRs": ["10.1.1.0/24"]});
    for later in [
        object("nodes", "", "n1", node(json!({"disk": "none"}), allocated)),
        remove("nodes", "", "deleted"),
        remove("apps/replicasets", "shop", "web"),
        remove("pods", "shop", "web-deleted"),
        remove("pods", "shop", "replaced"),
        object("pods", "shop", "replaced", pod(None)),
        object("pods", "shop", "finishes", ended("Succeeded")),
        object("pods", "shop", "later", pod(None)),
    ] {
        take(&mut state, later);
    }
    for plans in 0.. {
        assert!(plans < 5, "the plans do not converge");
        let steps = plan(&Catalog::builtin(), &then, state.view(), &context(), true).unwrap();
        if steps.is_empty() {
            break;
        }
        for step in steps {
            take(&mut state, Command::Objects(step));
        }
    }

    // Each object: whether it has its old uid, its node, and its phase.
    let found = state.view().objects().map(|object| {
        let (key, value) = (&object.key, object.to_value());
        let same_uid = object.uid() == uid(&was, key);
        json!([
            key.to_string(),
            same_uid,
            value["spec"]["nodeName"],
            value["status"]["phase"]
        ])
    });
    let expected = json!([
        ["apps/replicasets/shop/web", false, null, null],
        ["discovery.k8s.io/endpointslices/shop/web", true, null, null],
        ["nodes/deleted", false, null, null],
        ["nodes/n1", true, null, null],
        ["pods/shop/bare", true, "n1", "Running"],
        ["pods/shop/finishes", true, "n1", "Succeeded"],
        ["pods/shop/replaced", false, null, "Pending"],
        ["pods/shop/web-1", true, "n1", "Running"],
    ]);
    assert_eq!(found.collect::<Value>(), expected);

    let value = |key: Key| state.view().get(&key).unwrap().to_value();
    let owned = value(Key::new("pods", "shop", "web-1"));
    let owner_uid = &owned["metadata"]["ownerReferences"][0]["uid"];
    assert_eq!(*owner_uid, json!(uid(&state, &set_key)));
    let kept = value(Key::node_object("n1"));
    let spec = json!({
        "unschedulable": true, "podCIDR": "10.1.1.0/24", "podCIDRs": ["10.1.1.0/24"],
        "taints": [taints[0], {"key": "node.kubernetes.io/unreachable", "effect": "NoExecute"}],
    });
    assert_eq!(kept["spec"], spec);
    assert_eq!(kept["metadata"]["labels"], json!({"disk": "ssd"}));
    assert_eq!(kept["status"]["conditions"][0]["status"], "True");
    let recreated = value(Key::node_object("deleted"));
    assert_eq!(recreated["metadata"]["labels"], json!({"disk": "hdd"}));
    assert_eq!(recreated["status"]["conditions"], Value::Null);
}
