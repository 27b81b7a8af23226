//! The nodes, Deployments and pods of the scheduling benchmark.

use super::Case;
use serde_json::{Value, json};

/// Values of the label `role`.
pub(super) const MEASURED: &str = "measured";
pub(super) const PROBE: &str = "probe";
/// This many pods of `LARGE_CPU` fill a node.
pub(super) const VICTIMS_PER_NODE: u64 = 4;
const LARGE_CPU: &str = "7";
const SMALL_CPU: &str = "100m";
const ZONES: u64 = 10;
const ZONE: &str = "topology.kubernetes.io/zone";
const HOSTNAME: &str = "kubernetes.io/hostname";
const HIGH_PRIORITY: &str = "high";

pub(super) fn node(number: u64) -> Value {
    let name = node_name(number);
    let resources = json!({"cpu": "32", "memory": "128Gi", "pods": "110"});
    json!({
        "kind": "Node", "apiVersion": "v1",
        "metadata": {"name": name, "labels": {HOSTNAME: name, ZONE: format!("zone-{}", number % ZONES)}},
        "spec": {"podCIDR": format!("10.{}.{}.0/24", 128 + number / 256, number % 256)},
        "status": {
            "capacity": resources, "allocatable": resources,
            "conditions": [{"type": "Ready", "status": "True"}],
        },
    })
}

fn node_name(number: u64) -> String {
    format!("node-{number:05}")
}

pub(super) fn priority_class() -> Value {
    json!({
        "kind": "PriorityClass", "apiVersion": "scheduling.k8s.io/v1",
        "metadata": {"name": HIGH_PRIORITY}, "value": 1000,
    })
}

pub(super) fn deployment(case: Case, number: u64, replicas: u64) -> Value {
    let name = format!("app-{number:05}");
    let selector = json!({"matchLabels": {"app": name}});
    let mut spec = pod_spec(SMALL_CPU);
    match case {
        Case::Plain | Case::Large => {}
        Case::Spread => {
            spec["topologySpreadConstraints"] = json!([{
                "topologyKey": ZONE, "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule", "labelSelector": selector,
            }]);
        }
        Case::AntiAffinity => {
            spec["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] =
                json!([{"topologyKey": HOSTNAME, "labelSelector": selector}]);
        }
        Case::Preemption => {
            spec = pod_spec(LARGE_CPU);
            spec["priorityClassName"] = json!(HIGH_PRIORITY);
        }
    }
    json!({
        "kind": "Deployment", "apiVersion": "apps/v1", "metadata": {"name": name},
        "spec": {
            "replicas": replicas, "selector": selector,
            "template": {"metadata": {"labels": {"app": name, "role": MEASURED}}, "spec": spec},
        },
    })
}

/// A bound pod that is deleted immediately when it is preempted.
pub(super) fn victim(number: u64) -> Value {
    let mut spec = pod_spec(LARGE_CPU);
    spec["nodeName"] = json!(node_name(number / VICTIMS_PER_NODE));
    spec["terminationGracePeriodSeconds"] = json!(0);
    pod("victim", number, &spec)
}

pub(super) fn probe(number: u64) -> Value {
    pod(PROBE, number, &pod_spec(SMALL_CPU))
}

fn pod(role: &str, number: u64, spec: &Value) -> Value {
    json!({
        "kind": "Pod", "apiVersion": "v1",
        "metadata": {"name": format!("{role}-{number}"), "labels": {"role": role}}, "spec": spec,
    })
}

fn pod_spec(cpu: &str) -> Value {
    let resources = json!({"requests": {"cpu": cpu, "memory": "128Mi"}});
    json!({"containers": [{"name": "app", "image": "app:1", "resources": resources}]})
}
