//! What a client with the credentials of the node `n1` may write.

use super::*;
use crate::dynamic::{self, Request};
use crate::fake_requester::FakeRequester;
use kinds::resources::certificates::request;
use kinds::testing::signing_request::fields;
use kinds::testing::{patched, yaml};

fn node_requester() -> Arc<FakeRequester> {
    Arc::new(FakeRequester::new("system:node:n1", "system:nodes", &[]))
}

/// Has the Nodes `n1` and `n2`, each with a pod of its name, and the claim `data`.
fn cluster() -> Cluster {
    let mut cluster = Cluster::new(Origin::Client);
    cluster.store(
        Key::namespace_object("kube-node-lease"),
        &named("kube-node-lease"),
    );
    for name in ["n1", "n2"] {
        let labels = "{metadata: {labels: {node-role.kubernetes.io/worker: ''}}}";
        cluster.create("nodes", name, labels).unwrap();
        let spec = format!("{{spec: {{nodeName: {name}, containers: [{{name: c, image: i}}]}}}}");
        cluster.create("pods", name, &spec).unwrap();
    }
    let claim = "{spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}";
    cluster
        .create("persistentvolumeclaims", "data", claim)
        .unwrap();
    cluster.env.requester = Some(node_requester());
    cluster
}

#[track_caller]
fn assert_refusal(result: Result<Value, String>, expected: &str) {
    let refusal = result.err().unwrap_or_default();
    let is_expected = refusal.ends_with(expected) && refusal.is_empty() == expected.is_empty();
    assert!(is_expected, "expected {expected:?}, got {refusal:?}");
}

#[test]
fn a_node_changes_only_parts_of_what_is_its_own() {
    type Step = fn(Value) -> Operation;
    let delete: Step = |_| Delete(DeleteOptions::default());
    let claims = "persistentvolumeclaims";
    #[rustfmt::skip]
    let rows: [(_, _, Step, _, _); 20] = [
        ("nodes", "n1", Update, "{metadata: {labels: {disk: ssd, node.kubernetes.io/instance-type: a}}}", ""),
        ("nodes", "n1", Status, "{status: {capacity: {cpu: '2'}}}", ""),
        ("nodes", "n2", Status, "{}", "node \"n1\" is not allowed to modify node \"n2\""),
        ("nodes", "n2", delete, "{}", "node \"n1\" is not allowed to modify node \"n2\""),
        ("nodes", "n1", Update, "{spec: {taints: null}}", "node \"n1\" is not allowed to modify taints"),
        ("nodes", "n1", Update, "{metadata: {ownerReferences: [{apiVersion: v1, kind: Node, name: n2, uid: u}]}}", "modify ownerReferences"),
        ("nodes", "n1", Update, "{spec: {configSource: {configMap: {name: a}}}}", "to a new non-nil configSource"),
        ("nodes", "n1", Status, "{metadata: {labels: {node-role.kubernetes.io/worker: null, node-restriction.kubernetes.io/pci: a}}}",
            "is not allowed to modify labels: node-restriction.kubernetes.io/pci, node-role.kubernetes.io/worker"),
        ("pods", "n1", Status, "{status: {phase: Running}}", ""),
        ("pods", "n2", Status, "{status: {phase: Running}}", "can only update pod status for pods with spec.nodeName set to itself"),
        ("pods", "n1", Status, "{metadata: {labels: {app: db}}}", "cannot update labels through pod status"),
        ("pods", "n1", Status, "{status: {resourceClaimStatuses: [{name: a}]}}", "cannot update resource claim statues"),
        ("pods", "n1", Status, "{status: {extendedResourceClaimStatus: {resourceClaimName: a}}}", "cannot update extended resource claim status"),
        ("pods", "n1", Update, "{}", "node \"n1\" can only create and delete mirror pods"),
        ("pods", "n1", Bind, "{}", "unexpected pod subresource \"binding\", only 'status' and 'eviction' are allowed"),
        ("pods", "n1", delete, "{}", ""),
        ("pods", "n2", delete, "{}", "can only delete pods with spec.nodeName set to itself"),
        (claims, "data", Status, "{status: {capacity: {storage: 2Gi}}}", ""),
        (claims, "data", Status, "{status: {phase: Lost}}", "other than status.quantity and status.conditions: status.phase"),
        (claims, "data", Update, "{}", "may only update PVC status"),
    ];
    for (resource, name, operation, patch, expected) in rows {
        let mut cluster = cluster();
        let object = patched(&cluster.find(resource, name).unwrap(), patch);
        assert_refusal(cluster.submit(resource, name, operation(object)), expected);
    }
}

#[test]
fn a_node_creates_only_objects_that_name_it() {
    let slices = "resource.k8s.io/resourceslices";
    let slice = |node: &str| {
        format!(
            "{{spec: {{nodeName: {node}, driver: a.io, pool: {{name: p, generation: 1, resourceSliceCount: 1}}}}}}"
        )
    };
    let serving = fields("kubernetes.io/kubelet-serving");
    #[rustfmt::skip]
    let rows = [
        ("nodes", "n3", "{}", "is not allowed to modify node \"n3\""),
        ("nodes", "n1", "{metadata: {labels: {a.k8s.io/b: c}}}", "is not allowed to set the following labels: a.k8s.io/b"),
        ("coordination.k8s.io/leases", "n1", "{}", "can only access leases in the \"kube-node-lease\" system namespace"),
        ("storage.k8s.io/csinodes", "n1", "{}", ""),
        ("storage.k8s.io/csinodes", "n2", "{}", "can only access CSINode with the same name as the requesting node"),
        (slices, "a", &slice("n1"), ""),
        (slices, "a", &slice("n2"), "can only create ResourceSlice with the same NodeName as the requesting node"),
        (request::RESOURCE, "a", &fields("a.io/a"), ""),
        (request::RESOURCE, "a", &serving, "can only create a node CSR with CN=system:node:n1"),
        ("configmaps", "a", "{}", ""),
    ];
    for (resource, name, fields, expected) in rows {
        assert_refusal(cluster().create(resource, name, fields), expected);
    }
    for (name, is_allowed) in [("n1", true), ("n2", false)] {
        let leases = "coordination.k8s.io/leases";
        let lease = json!({"metadata": {"name": name, "namespace": "kube-node-lease"}});
        let mut create = write(leases, name, Create(lease));
        create.key = Key::new(leases, "kube-node-lease", name);
        assert_eq!(cluster().commit(vec![create]).is_ok(), is_allowed);
    }

    // The name alone does not make a user a node.
    let mut cluster = cluster();
    cluster.env.requester = Some(Arc::new(FakeRequester::new("system:node:n1", "ops", &[])));
    cluster.create(slices, "a", &slice("n2")).unwrap();
    cluster.env.requester = Some(node_requester());
    let expected = "can only delete ResourceSlice with the same NodeName as the requesting node";
    assert_refusal(cluster.delete(slices, "a"), expected);
}

#[test]
fn a_node_creates_only_mirror_pods_that_name_no_objects() {
    let uid = cluster().find("nodes", "n1").unwrap()["metadata"]["uid"].clone();
    let owner =
        json!({"apiVersion": "v1", "kind": "Node", "name": "n1", "uid": uid, "controller": true});
    let owned = |patch: &str| {
        json!({"metadata": {"ownerReferences": [patched(&owner, patch)]}}).to_string()
    };
    let volume = |source: &str| format!("{{spec: {{volumes: [{{name: v, {source}}}]}}}}");
    let mismatch = format!(
        "node n1 UID mismatch: expected u got {}",
        uid.as_str().unwrap()
    );
    #[rustfmt::skip]
    let rows = [
        (volume("hostPath: {path: /}"), ""),
        (volume("projected: {sources: [{downwardAPI: {}}]}"), ""),
        ("{metadata: {annotations: null}}".into(), "node \"n1\" can only create mirror pods"),
        ("{spec: {nodeName: n2}}".into(), "can only create pods with spec.nodeName set to itself"),
        ("{metadata: {ownerReferences: null}}".into(), "with an owner reference set to itself"),
        (owned("{name: n2}"), "with an owner reference set to itself"),
        (owned("{controller: false}"), "with a controller owner reference set to itself"),
        (owned("{blockOwnerDeletion: true}"), "must not set blockOwnerDeletion on an owner reference"),
        (owned("{uid: u}"), &mismatch),
        ("{spec: {serviceAccountName: default}}".into(), "a mirror pod may not reference service accounts"),
        ("{spec: {imagePullSecrets: [{name: s}]}}".into(), "a mirror pod may not reference secrets"),
        (volume("rbd: {secretRef: {name: s}}"), "a mirror pod may not reference secrets"),
        (volume("projected: {sources: [{serviceAccountToken: {path: t}}]}"), "may not use ServiceAccountToken volume projections"),
        (volume("configMap: {name: c}"), "can not create pods that reference configmaps"),
        (volume("persistentVolumeClaim: {claimName: data}"), "that reference persistentvolumeclaims"),
        (volume("csi: {driver: a.io}"), "that reference csidrivers (via CSI volumes)"),
        ("{spec: {resourceClaims: [{name: a, resourceClaimName: a}]}}".into(), "that reference resourceclaims"),
    ];
    let mirror = yaml(
        "{metadata: {annotations: {kubernetes.io/config.mirror: a}}, spec: {nodeName: n1, containers: [{name: c, image: i}]}}",
    );
    for (patch, expected) in rows {
        let pod = patched(&patched(&mirror, &owned("{}")), &patch);
        assert_refusal(cluster().create("pods", "m", &pod.to_string()), expected);
    }
}

#[test]
fn a_node_evicts_only_its_own_pods() {
    let (cluster, requester, catalog) = (cluster(), node_requester(), Catalog::builtin());
    let other = "node n1 can only evict pods with spec.nodeName set to itself";
    for (name, expected) in [("n1", ""), ("n2", other), ("n3", "not found")] {
        let request = Request {
            kind: catalog.by_resource("pods").unwrap(),
            subresource: "eviction",
            operation: dynamic::Operation::Create,
            namespace: "default",
            name,
            object: &named(name),
            old: &Value::Null,
            options: &Value::Null,
            dry_run: false,
            requester: &*requester,
        };
        let checked = cluster
            .env
            .plugins
            .validate_unstored(&request, &cluster.overlay());
        assert_refusal(
            checked.map(|()| Value::Null).map_err(|error| error.message),
            expected,
        );
    }
}
