//! Admission on a node with 2 CPUs, 1000 bytes of memory, room for 4 pods and 2 dongles.

use serde_json::{Value, json};

use super::*;

const STATIC_UID: &str = "0123456789abcdef0123456789abcdef";

fn node() -> Admission {
    let admission = Admission::default();
    admission.set_allocatable(&json!({"cpu": "2", "memory": "1000", "pods": "4"}));
    admission.set_node(Some(json!({
        "metadata": {"name": "n1", "labels": {"disk": "ssd"}},
        "spec": {"taints": [{"key": "cordon", "effect": "NoSchedule"}]},
        "status": {"allocatable": {"cpu": "64", "example.com/dongle": "2"}},
    })));
    admission
}

fn pod(uid: &str, spec: Value) -> Pod {
    Pod::parse(&json!({"metadata": {"uid": uid}, "spec": spec})).unwrap()
}

fn requesting(requests: Value) -> Value {
    json!({"containers": [{"resources": {"requests": requests}}]})
}

fn critical(mut spec: Value) -> Value {
    spec["priority"] = json!(CRITICAL_PRIORITY);
    spec
}

/// The victims' uids, or the reason of the rejection.
fn outcome(admission: &Admission, pod: &Pod) -> String {
    match admission.admit(pod) {
        Ok(victims) => Vec::from_iter(victims.iter().map(|pod| pod.metadata.uid.clone())).join(" "),
        Err(rejection) => rejection.reason,
    }
}

#[test]
fn a_pod_that_does_not_fit_is_rejected_with_the_kubelets_reason() {
    let port = |port: Value| json!({"containers": [{"ports": [port]}]});
    let affinity = |term: Value| json!({"affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}}});
    let named = |name: &str| json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [name]}]});
    let first = json!({"containers": [{
        "resources": {"requests": {"cpu": "1500m", "memory": "600", "example.com/dongle": "1"}},
        "ports": [{"hostPort": 80, "hostIP": "127.0.0.1", "protocol": "TCP"}],
    }]});
    #[rustfmt::skip]
    let rows = [
        (requesting(json!({"cpu": "500m", "memory": "400", "example.com/dongle": "1"})), ""),
        (requesting(json!({"cpu": "501m", "memory": "401"})), "OutOfcpu"),
        (requesting(json!({"memory": "401", "example.com/dongle": "2"})), "OutOfmemory"),
        (requesting(json!({"example.com/dongle": "2"})), "OutOfexample.com/dongle"),
        (requesting(json!({"example.com/licence": "9"})), ""),
        (requesting(json!({"hugepages-2Mi": "2Mi"})), "OutOfhugepages-2Mi"),
        (port(json!({"hostPort": 80})), "NodePorts"),
        (port(json!({"hostPort": 80, "hostIP": "127.0.0.1"})), "NodePorts"),
        (port(json!({"hostPort": 80, "hostIP": "127.0.0.2"})), ""),
        (port(json!({"hostPort": 80, "protocol": "UDP"})), ""),
        (port(json!({"containerPort": 80})), ""),
        (json!({"initContainers": [{"ports": [{"hostPort": 80}]}]}), ""),
        (json!({"initContainers": [{"restartPolicy": "Always", "ports": [{"hostPort": 80}]}]}), "NodePorts"),
        (json!({"nodeSelector": {"disk": "ssd"}}), ""),
        (json!({"nodeSelector": {"disk": "hdd"}}), "NodeAffinity"),
        (affinity(named("n1")), ""),
        (affinity(named("n2")), "NodeAffinity"),
        (affinity(json!({"matchExpressions": [{"key": "disk", "operator": "DoesNotExist"}]})), "NodeAffinity"),
        (json!({"os": {"name": "linux"}}), ""),
        (json!({"os": {"name": "windows"}}), "PodOSNotSupported"),
        // Preemption would not help.
        (critical(json!({"containers": [{"resources": {"requests": {"cpu": "1"}}, "ports": [{"hostPort": 80}]}]})), "NodePorts"),
    ];
    for (spec, expected) in rows {
        let admission = node();
        assert_eq!(outcome(&admission, &pod("first", first.clone())), "");
        let found = outcome(&admission, &pod("second", spec.clone()));
        assert_eq!(found, expected, "{spec}");
        let admitted = if expected.is_empty() { 2 } else { 1 };
        assert_eq!(admission.active().len(), admitted, "{spec}");
    }
    let mut windows = pod("a", json!({}));
    let labels = &mut windows.metadata.labels;
    labels.insert("kubernetes.io/os".into(), "windows".into());
    let reason = outcome(&node(), &windows);
    assert_eq!(reason, "PodOSSelectorNodeLabelDoesNotMatch");
}

#[test]
fn a_released_pod_makes_room() {
    let admission = node();
    for uid in ["a", "b", "c", "d"] {
        admission.adopt(pod(uid, json!({})));
    }
    let message = "Node didn't have enough resource: pods, requested: 1, used: 4, capacity: 4";
    let rejection = admission.admit(&pod("e", json!({}))).unwrap_err();
    assert_eq!(rejection, Rejection::new("OutOfpods", message));
    admission.retain(|uid| uid != "b");
    assert_eq!(outcome(&admission, &pod("e", json!({}))), "");
}

#[test]
fn only_untolerated_no_execute_taints_reject() {
    let admission = node();
    let taints = json!([{"key": "k", "value": "v", "effect": "NoExecute"}]);
    admission.set_node(Some(json!({"spec": {"taints": taints}})));
    let tolerating = json!({"tolerations": [{"key": "k", "value": "v", "tolerationSeconds": 5}]});
    assert_eq!(outcome(&admission, &pod("a", json!({}))), "TaintToleration");
    assert_eq!(outcome(&admission, &pod("b", tolerating)), "");
    assert_eq!(outcome(&admission, &pod(STATIC_UID, json!({}))), "");
    // No Node is known before the snapshot has brought it.
    admission.set_node(None);
    let selecting = json!({"nodeSelector": {"disk": "hdd"}});
    assert_eq!(outcome(&admission, &pod("c", selecting)), "");
}

#[test]
fn an_added_check_rejects_before_anything_is_preempted() {
    let admission = node();
    admission.adopt(pod("a", requesting(json!({"cpu": "2"}))));
    admission.add_check(Box::new(|_| Err(Rejection::new("Evicted", "pressure"))));
    let wanted = pod("b", critical(requesting(json!({"cpu": "1"}))));
    assert_eq!(outcome(&admission, &wanted), "Evicted");
    assert_eq!(admission.active()[0].metadata.uid, "a");
}

#[test]
fn a_critical_pod_preempts_the_fewest_pods_of_the_lowest_class() {
    let guaranteed =
        json!({"containers": [{"resources": {"limits": {"cpu": "1", "memory": "500"}}}]});
    for (memory, expected) in [
        ("0", "best-effort"),
        ("100", "small"),
        ("101", "large"),
        ("450", "large small"),
        ("501", "guaranteed small"),
        ("1000", "guaranteed large small"),
        ("1001", "UnexpectedAdmissionError"),
    ] {
        let admission = node();
        admission.adopt(pod("best-effort", json!({"containers": [{}]})));
        admission.adopt(pod("small", requesting(json!({"memory": "100"}))));
        admission.adopt(pod("large", requesting(json!({"memory": "400"}))));
        admission.adopt(pod("guaranteed", guaranteed.clone()));
        let wanted = pod(STATIC_UID, requesting(json!({"memory": memory})));
        assert_eq!(outcome(&admission, &wanted), expected, "{memory}");
        let active = admission.active();
        let mut uids = active.iter().map(|pod| pod.metadata.uid.as_str());
        assert!(uids.all(|uid| !expected.split(' ').any(|victim| victim == uid)));
    }
}

#[test]
fn a_critical_pod_gives_way_only_to_a_higher_priority() {
    let admission = node();
    let mut spec = critical(requesting(json!({"cpu": "2"})));
    admission.adopt(pod("a", spec.clone()));
    let equal = outcome(&admission, &pod("b", spec.clone()));
    assert_eq!(equal, "UnexpectedAdmissionError");
    spec["priority"] = json!(CRITICAL_PRIORITY + 1000);
    assert_eq!(outcome(&admission, &pod("b", spec)), "a");
}

#[test]
fn a_resize_is_granted_deferred_or_infeasible() {
    let admission = node();
    let cpu = |uid: &str, cpu: &str| pod(uid, requesting(json!({"cpu": cpu})));
    admission.adopt(cpu("a", "1"));
    admission.adopt(cpu("b", "500m"));
    let deferred =
        "Node didn't have enough resource: cpu, requested: 1600, used: 500, capacity: 2000";
    let infeasible = "Node didn't have enough capacity: cpu, requested: 3000, capacity: 2000";
    for (wanted, expected) in [
        ("1600m", Fit::Deferred(deferred.into())),
        ("3", Fit::Infeasible(infeasible.into())),
        ("1500m", Fit::Fits),
    ] {
        assert_eq!(admission.resize(&cpu("a", wanted)), expected);
    }
    assert_eq!(outcome(&admission, &cpu("c", "1m")), "OutOfcpu");
    // An overcommitted node still lets a pod shrink.
    admission.set_allocatable(&json!({"cpu": "1", "pods": "4"}));
    assert_eq!(admission.resize(&cpu("a", "1200m")), Fit::Fits);
}
