//! No controller gets a pod that its own selector rejects, and a stored malformed selector stays usable.

use super::*;
use kinds::testing::patched;

const CONTROLLERS: &str = "replicationcontrollers";
const ZONE: &str = "topology.kubernetes.io/zone";

fn controller(selector: &Value, labels: &Value) -> Value {
    let mut controller = named("web");
    let template = json!({"metadata": {"labels": labels}, "spec": pod("p")["spec"]});
    controller["spec"] = json!({"selector": selector, "template": template});
    controller
}

fn pod_of(controller: &Value, name: &str, labels: &Value) -> Value {
    let mut pod = pod(name);
    pod["metadata"]["labels"] = labels.clone();
    pod["metadata"]["ownerReferences"] = json!([{
        "apiVersion": "v1", "kind": "ReplicationController", "name": "web", "uid": controller["metadata"]["uid"], "controller": true,
    }]);
    pod
}

#[test]
fn a_stored_malformed_selector_can_be_updated_deleted_and_restored() {
    let malformed = controller(&json!({"app": "web "}), &json!({"app": "web"}));
    let mut cluster = Cluster::new(Origin::Client);
    let refusal = cluster.submit(CONTROLLERS, "web", Create(malformed.clone()));
    assert!(
        refusal
            .unwrap_err()
            .contains(r#"spec.selector: Invalid value: "web ""#)
    );

    cluster.env.origin = Origin::Server;
    cluster
        .submit(CONTROLLERS, "web", Create(malformed))
        .unwrap();
    cluster.env.origin = Origin::Client;
    let scaled = patched(&cluster.get(CONTROLLERS, "web"), "{spec: {replicas: 0}}");
    let stored = cluster.submit(CONTROLLERS, "web", Update(scaled)).unwrap();
    let worse = patched(
        &cluster.get(CONTROLLERS, "web"),
        "{spec: {selector: {tier: 'a b'}}}",
    );
    assert!(cluster.submit(CONTROLLERS, "web", Update(worse)).is_err());
    cluster.delete(CONTROLLERS, "web").unwrap();

    for origin in [Origin::Restore, Origin::RestoreCheck] {
        let mut cluster = Cluster::new(origin);
        let restored = patched(&stored, "{metadata: {resourceVersion: null}}");
        let restored = cluster
            .submit(CONTROLLERS, "web", Create(restored))
            .unwrap();
        assert_eq!(restored["spec"]["selector"], json!({"app": "web "}));
    }
}

#[test]
fn only_a_controllers_own_pod_must_match_its_selector() {
    let labels = json!({"app": "web"});
    #[rustfmt::skip]
    let rows = [
        (Origin::Controller, json!({"app": "web", "added": "a"}), ""),
        (Origin::Controller, json!({"app": "changed"}), r#"the label app=changed, and its controller's selector requires "app=web""#),
        (Origin::Controller, Value::Null, "it would have no label app"),
        (Origin::Client, json!({"app": "changed"}), ""),
    ];
    for (origin, admitted_labels, expected) in rows {
        let mut cluster = Cluster::new(Origin::Client);
        cluster
            .submit(CONTROLLERS, "web", Create(controller(&labels, &labels)))
            .unwrap();
        cluster.env.origin = origin;

        let pod = pod_of(&cluster.get(CONTROLLERS, "web"), "p", &admitted_labels);
        let refusal = cluster
            .submit("pods", "p", Create(pod))
            .err()
            .unwrap_or_default();
        assert!(
            refusal.contains(expected) && refusal.is_empty() == expected.is_empty(),
            "{origin:?} {admitted_labels}: {refusal}"
        );
    }
}

#[test]
fn a_bind_changes_no_label_that_the_controller_selects_by() {
    let labels = json!({"app": "web", ZONE: "a"});
    for (selector, expected) in [(labels.clone(), "a"), (json!({"app": "web"}), "b")] {
        let mut cluster = Cluster::new(Origin::Controller);
        let node = json!({"metadata": {"labels": {ZONE: "b"}}});
        cluster.create("nodes", "n", &node.to_string()).unwrap();
        cluster
            .submit(CONTROLLERS, "web", Create(controller(&selector, &labels)))
            .unwrap();
        let pod = pod_of(&cluster.get(CONTROLLERS, "web"), "p", &labels);
        cluster.submit("pods", "p", Create(pod)).unwrap();

        let bound = patched(&cluster.get("pods", "p"), "{spec: {nodeName: 'n'}}");
        cluster.submit("pods", "p", Bind(bound)).unwrap();
        assert_eq!(
            cluster.get("pods", "p")["metadata"]["labels"][ZONE],
            expected
        );
    }
}
