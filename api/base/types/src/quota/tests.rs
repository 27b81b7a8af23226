//! The usage of each kind of object, and the scopes that select it.

use super::*;
use serde_json::json;

fn usage(resource: &str, object: &Value) -> Usage {
    let container = json!({"resources": {"requests": {"example.com/gpu": "2"}}});
    let related = |_: &str, _: &str, name: &str| match name {
        "gpu" => Some(json!({"spec": {"extendedResourceName": "example.com/gpu"}})),
        "train" => Some(json!({
            "metadata": {"uid": "1"},
            "spec": {"containers": [container]},
            "status": {"extendedResourceClaimStatus": {"resourceClaimName": "made"}},
        })),
        _ => None,
    };
    Usage::of(resource, object.to_string().as_bytes(), &related)
}

fn quota(spec: &Value) -> Quota {
    Quota::decode(json!({ "spec": spec }).to_string().as_bytes()).unwrap()
}

/// A quota on the names of `expected` counts these amounts for the object.
#[track_caller]
fn check(resource: &str, object: &Value, expected: &Value) {
    let mut usages_of =
        |asked: &str| Vec::from_iter((asked == resource).then(|| usage(asked, object)));
    let totals = quota(&json!({ "hard": expected })).count(&mut usages_of);
    assert_eq!(amounts::to_json(&totals), *expected, "{object}");
}

#[test]
fn pods_use_their_requests_and_limits() {
    let cpu = |cpu: &str| json!({"requests": {"cpu": cpu}, "limits": {"cpu": cpu}});
    let container = |amount: &str| json!({"name": "c", "resources": cpu(amount)});
    let sidecar = json!({"resources": cpu("1"), "restartPolicy": "Always"});
    let varied = json!({"memory": "1Gi", "ephemeral-storage": "2G", "hugepages-2Mi": "4Mi", "example.com/gpu": "2"});
    let infeasible = json!([{"type": "PodResizePending", "reason": "Infeasible"}]);
    for (spec, status, expected) in [
        (
            json!({"containers": [container("1"), container("500m")]}),
            json!({}),
            json!({"pods": "1", "count/pods": "1", "cpu": "1500m", "requests.cpu": "1500m", "limits.cpu": "1500m", "memory": "0"}),
        ),
        (
            json!({"containers": [{"resources": {"requests": varied, "limits": varied}}]}),
            json!({}),
            json!({"memory": "1Gi", "limits.memory": "1Gi", "ephemeral-storage": "2G", "limits.ephemeral-storage": "2G",
                "hugepages-2Mi": "4Mi", "requests.hugepages-2Mi": "4Mi", "requests.example.com/gpu": "2"}),
        ),
        (
            json!({"containers": [container("1")], "initContainers": [sidecar, container("3")]}),
            json!({}),
            json!({"cpu": "4", "limits.cpu": "4"}),
        ),
        (
            json!({"containers": [container("4")], "initContainers": [sidecar, container("3")]}),
            json!({}),
            json!({"cpu": "5"}),
        ),
        (
            json!({"containers": [container("1")], "resources": cpu("3"), "overhead": {"cpu": "100m", "memory": "1Mi"}}),
            json!({}),
            json!({"cpu": "3100m", "limits.cpu": "3100m", "memory": "1Mi", "limits.memory": "0"}),
        ),
        (
            json!({"containers": [container("1")]}),
            json!({"containerStatuses": [container("2")]}),
            json!({"cpu": "2", "limits.cpu": "2"}),
        ),
        (
            json!({"containers": [container("9")]}),
            json!({"containerStatuses": [container("2")], "conditions": infeasible}),
            json!({"cpu": "2", "limits.cpu": "2"}),
        ),
        (
            json!({"containers": [container("1")]}),
            json!({"phase": "Succeeded"}),
            json!({"pods": "0", "cpu": "0", "count/pods": "1"}),
        ),
    ] {
        check(PODS, &json!({"spec": spec, "status": status}), &expected);
    }
}

#[test]
fn other_kinds_use_counts_ports_bytes_and_devices() {
    let ports = json!([{"port": 1, "nodePort": 30_001}, {"port": 2}]);
    let sized = |size: &str| json!({"storageClassName": "fast", "resources": {"requests": {"storage": size}}});
    let devices = |class: &str, count: i64| json!({"deviceClassName": class, "allocationMode": "ExactCount", "count": count});
    let requests = json!([
        {"exactly": devices("gpu", 2)},
        {"firstAvailable": [devices("gpu", 4), devices("gpu", 1), {"deviceClassName": "nic", "allocationMode": "All"}]},
    ]);
    for (resource, object, expected) in [
        (
            SERVICES,
            json!({"spec": {"type": "NodePort", "ports": ports}}),
            json!({"services": "1", "count/services": "1", "services.nodeports": "2", "services.loadbalancers": "0"}),
        ),
        (
            SERVICES,
            json!({"spec": {"type": "LoadBalancer", "allocateLoadBalancerNodePorts": false, "ports": ports}}),
            json!({"services.nodeports": "1", "services.loadbalancers": "1"}),
        ),
        (
            VOLUME_CLAIMS,
            json!({"spec": sized("1Gi"), "status": {"allocatedResources": {"storage": "2Gi"}}}),
            json!({"persistentvolumeclaims": "1", "requests.storage": "2Gi", "fast.storageclass.storage.k8s.io/requests.storage": "2Gi",
                "fast.storageclass.storage.k8s.io/persistentvolumeclaims": "1", "slow.storageclass.storage.k8s.io/requests.storage": "0"}),
        ),
        (
            VOLUME_CLAIMS,
            json!({"metadata": {"annotations": {"volume.beta.kubernetes.io/storage-class": "slow"}}, "spec": sized("1500m")}),
            json!({"slow.storageclass.storage.k8s.io/requests.storage": "2", "fast.storageclass.storage.k8s.io/requests.storage": "0"}),
        ),
        (
            RESOURCE_CLAIMS,
            json!({"spec": {"devices": {"requests": requests}}}),
            json!({"count/resourceclaims.resource.k8s.io": "1", "gpu.deviceclass.resource.k8s.io/devices": "6", "requests.example.com/gpu": "6",
                "nic.deviceclass.resource.k8s.io/devices": "32", "requests.deviceclass.resource.kubernetes.io/nic": "32"}),
        ),
        (
            "secrets",
            json!({}),
            json!({"secrets": "1", "count/secrets": "1", "configmaps": "0"}),
        ),
        (
            "a.example.com/widgets",
            json!({}),
            json!({"count/widgets.a.example.com": "1"}),
        ),
    ] {
        check(resource, &object, &expected);
    }
    let uncounted = quota(&json!({"hard": {"count/events": "1", "example.com/gpu": "1"}}));
    assert!(uncounted.resources().is_empty());
}

#[test]
fn only_the_claim_that_a_pod_names_shares_its_extended_resources() {
    // The claim's name, its owner's uid, and what it adds to the pod's own two.
    for (name, uid, added) in [("made", "1", "0"), ("forged", "1", "2"), ("made", "2", "2")] {
        let claim = json!({
            "metadata": {
                "name": name,
                "annotations": {"resource.kubernetes.io/extended-resource-claim": "true"},
                "ownerReferences": [{"name": "train", "uid": uid, "controller": true}],
            },
            "spec": {"devices": {"requests": [{"exactly": {"deviceClassName": "gpu", "count": 2}}]}},
        });
        let expected = json!({"requests.example.com/gpu": added, "gpu.deviceclass.resource.k8s.io/devices": "2"});
        check(RESOURCE_CLAIMS, &claim, &expected);
    }
}

#[test]
fn scopes_select_pods_and_claims() {
    let term = json!({"podAffinityTerm": {"namespaceSelector": {}}});
    let affinity =
        json!({"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [term]}});
    let objects = [
        (PODS, json!({"spec": {"containers": [{}]}})),
        (
            PODS,
            json!({"spec": {"activeDeadlineSeconds": 5, "priorityClassName": "gold"}}),
        ),
        (
            PODS,
            json!({"spec": {"initContainers": [{"resources": {"requests": {"cpu": "1"}}}], "affinity": affinity}}),
        ),
        (
            VOLUME_CLAIMS,
            json!({"spec": {"volumeAttributesClassName": "silver"}, "status": {"currentVolumeAttributesClassName": "gold"}}),
        ),
        (VOLUME_CLAIMS, json!({})),
        ("secrets", json!({})),
    ];
    // The scope, the operator with the value `gold`, and the positions of the selected objects.
    let rows: &[(&str, &str, &[usize])] = &[
        ("Terminating", "Exists", &[1]),
        ("NotTerminating", "Exists", &[0, 2]),
        ("BestEffort", "Exists", &[0, 1]),
        ("NotBestEffort", "Exists", &[2]),
        ("CrossNamespacePodAffinity", "Exists", &[2]),
        ("PriorityClass", "Exists", &[1]),
        ("PriorityClass", "In", &[1]),
        ("PriorityClass", "NotIn", &[0, 2]),
        ("PriorityClass", "DoesNotExist", &[0, 2]),
        ("VolumeAttributesClass", "In", &[3]),
        ("VolumeAttributesClass", "NotIn", &[3, 4]),
        ("VolumeAttributesClass", "DoesNotExist", &[4]),
    ];
    for (scope, operator, expected) in rows {
        let expression = json!({"scopeName": scope, "operator": operator, "values": ["gold"]});
        let quota = quota(&json!({"scopeSelector": {"matchExpressions": [expression]}}));
        let is_covered = |at: &usize| quota.covers(&usage(objects[*at].0, &objects[*at].1));
        let covered = Vec::from_iter((0..objects.len()).filter(is_covered));
        assert_eq!(covered, *expected, "{scope} {operator}");
    }
}
