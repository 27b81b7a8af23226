//! What a node may do, as its pods and volumes come and go.

use super::*;
use serde_json::{Value, json};

fn pod(node: &str) -> Value {
    json!({"spec": {
        "nodeName": node, "serviceAccountName": "robot", "imagePullSecrets": [{"name": "pull"}],
        "initContainers": [{"env": [{"valueFrom": {"secretKeyRef": {"name": "env"}}}]}],
        "volumes": [
            {"name": "a", "projected": {"sources": [{"configMap": {"name": "map"}}]}},
            {"name": "b", "persistentVolumeClaim": {"claimName": "claim"}},
            {"name": "c", "ephemeral": {}},
        ],
        "resourceClaims": [{"name": "gpu", "resourceClaimTemplateName": "t"}],
    }, "status": {"resourceClaimStatuses": [
        {"name": "gpu", "resourceClaimName": "p-gpu"}, {"name": "other", "resourceClaimName": "foreign"},
    ]}})
}

/// `request` is `VERB [GROUP:]RESOURCE NAMESPACE/NAME [FIELD-SELECTOR]`.
fn allows(graph: &Graph, node: &str, request: &str) -> bool {
    let words = Vec::from_iter(request.split(' '));
    let (group, resource) = words[1].split_once(':').unwrap_or(("", words[1]));
    let (namespace, name) = words[2].split_once('/').unwrap();
    let access = Access {
        field_selector: words.get(3).copied().unwrap_or_default().into(),
        ..Access::to(words[0], group, resource, namespace, name)
    };
    let user = User {
        name: format!("system:node:{node}"),
        groups: vec!["system:nodes".into()],
        ..User::default()
    };
    decide(&user, &access, &|node, key| graph.is_related(node, key)).is_allowed()
}

#[test]
fn a_node_reaches_only_what_its_pods_need() {
    let mut graph = Graph::default();
    graph.update(&Key::new("pods", "n", "p"), Some(&pod("a")));
    let secret = |name| json!({"namespace": "csi", "name": name});
    let csi = json!({"nodeStageSecretRef": secret("stage"), "controllerPublishSecretRef": secret("publish")});
    let volume = json!({"spec": {"claimRef": {"namespace": "n", "name": "claim"}, "csi": csi}});
    graph.update(&Key::new("persistentvolumes", "", "v"), Some(&volume));
    let placed = json!({"spec": {"nodeName": "a"}});
    graph.update(&Key::new(RESOURCES[2], "", "x"), Some(&placed));
    graph.update(&Key::new(RESOURCES[3], "", "x"), Some(&placed));
    graph.update(&Key::new(RESOURCES[4], "n", "x"), Some(&placed));
    // request, allowed to the pod's node, allowed to another
    for (request, own, other) in [
        ("get secrets n/pull", true, false),
        ("watch secrets n/env", true, false),
        ("list secrets n/", false, false),
        ("get secrets other/env", false, false),
        ("update secrets n/env", false, false),
        ("get secrets csi/stage", true, false),
        ("get secrets csi/publish", false, false),
        ("get configmaps n/map", true, false),
        ("get persistentvolumeclaims n/p-c", true, false),
        ("patch persistentvolumeclaims/status n/claim", true, false),
        ("get persistentvolumes /v", true, false),
        ("get resource.k8s.io:resourceclaims n/p-gpu", true, false),
        ("get resource.k8s.io:resourceclaims n/foreign", false, false),
        ("create serviceaccounts/token n/robot", true, false),
        ("get storage.k8s.io:volumeattachments /x", true, false),
        ("delete resource.k8s.io:resourceslices /x", true, false),
        (
            "list resource.k8s.io:resourceslices / spec.nodeName=a",
            true,
            false,
        ),
        ("get pods n/p", true, false),
        ("get pods/log n/p", false, false),
        ("list pods /", false, false),
        ("watch pods / spec.nodeName=a", true, false),
        ("watch pods / spec.nodeName!=a", false, false),
        ("get nodes /a", true, false),
        ("delete nodes /a", false, false),
        (
            "update coordination.k8s.io:leases kube-node-lease/a",
            true,
            false,
        ),
        ("update coordination.k8s.io:leases n/a", false, false),
        ("patch storage.k8s.io:csinodes /a", true, false),
        ("patch storage.k8s.io:csinodes/status /a", false, false),
        (
            "get certificates.k8s.io:podcertificaterequests n/x",
            true,
            false,
        ),
        (
            "patch certificates.k8s.io:podcertificaterequests/status n/x",
            false,
            false,
        ),
        ("list services /", true, true),
        ("list certificates.k8s.io:clustertrustbundles /", true, true),
        (
            "create certificates.k8s.io:podcertificaterequests a/",
            true,
            true,
        ),
        (
            "list certificates.k8s.io:podcertificaterequests /",
            false,
            false,
        ),
        (
            "create certificates.k8s.io:certificatesigningrequests /",
            true,
            true,
        ),
    ] {
        let found = (allows(&graph, "a", request), allows(&graph, "b", request));
        assert_eq!(found, (own, other), "{request}");
    }
    graph.update(&Key::new("persistentvolumes", "", "v"), None);
    assert!(!allows(&graph, "a", "get secrets csi/stage"));
}

#[test]
fn a_link_lasts_until_its_last_pod_goes() {
    let mut graph = Graph::default();
    let [first, second] = ["p", "q"].map(|name| Key::new("pods", "n", name));
    graph.update(&first, Some(&pod("a")));
    graph.update(&second, Some(&pod("a")));
    graph.update(&second, Some(&pod("a")));
    graph.update(&first, None);
    assert!(allows(&graph, "a", "get secrets n/env"));
    let mut mirror = pod("a");
    mirror["metadata"] = json!({"annotations": {"kubernetes.io/config.mirror": ""}});
    graph.update(&second, Some(&mirror));
    assert!(!allows(&graph, "a", "get secrets n/env"));
    assert!(allows(&graph, "a", "get pods n/q"));
}
