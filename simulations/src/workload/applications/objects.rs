//! The objects of the application workload: one of each kind that has a controller.
//!
//! Whatever the faults have done, all of them fit on the nodes again: a pod that needs a particular node has a high priority.

use crate::objects::AUTOSCALED;
use serde_json::{Value, json};

pub const APPS: &str = "apps";
/// The namespace with a quota.
pub const LIMITED: &str = "limited";
const IMPORTANT: &str = "important";
const HOSTNAME: &str = "kubernetes.io/hostname";
const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";

/// The path of a collection. `group` is empty for the core group.
pub fn path(group: &str, namespace: &str, resource: &str) -> String {
    match group {
        "" => format!("/api/v1/namespaces/{namespace}/{resource}"),
        group => format!("/apis/{group}/namespaces/{namespace}/{resource}"),
    }
}

/// (collection, object), in the order of creation.
pub fn initial() -> Vec<(String, Value)> {
    let named = |name: &str, spec: Value| json!({"metadata": {"name": name}, "spec": spec});
    let namespace = |name| ("/api/v1/namespaces".to_owned(), named(name, json!({})));
    let class = json!({"metadata": {"name": IMPORTANT}, "value": 1000});
    let quota = json!({"hard": {"pods": "3", "configmaps": "3"}});
    let limits = json!({"limits": [{"type": "Container", "defaultRequest": {"cpu": "10m"}}]});
    let budget = json!({"minAvailable": 2, "selector": selector("api")});
    let service = json!({"selector": {"app": "api"}, "ports": [{"port": 80}]});
    let cron = json!({"schedule": "* * * * *", "successfulJobsHistoryLimit": 1, "jobTemplate": {"spec": job(1, 1, false)}});
    let autoscaler = json!({
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": AUTOSCALED}, "maxReplicas": 3,
        "metrics": [{"type": "Resource", "resource": {"name": "cpu", "target": {"type": "AverageValue", "averageValue": "100m"}}}],
        "behavior": {"scaleDown": {"stabilizationWindowSeconds": 30}},
    });
    vec![
        namespace(APPS),
        namespace(LIMITED),
        (
            "/apis/scheduling.k8s.io/v1/priorityclasses".to_owned(),
            class,
        ),
        (path("", LIMITED, "resourcequotas"), named("quota", quota)),
        (path("", LIMITED, "limitranges"), named("limits", limits)),
        (
            path("apps/v1", APPS, "daemonsets"),
            named("logs", daemon_set()),
        ),
        (
            path("apps/v1", APPS, "statefulsets"),
            named("db", stateful_set()),
        ),
        (
            path("", APPS, "replicationcontrollers"),
            named("cache", replication_controller()),
        ),
        (
            path("apps/v1", APPS, "deployments"),
            named("api", spread_deployment()),
        ),
        (
            path("policy/v1", APPS, "poddisruptionbudgets"),
            named("api", budget),
        ),
        (path("", APPS, "services"), named("api", service)),
        (
            path("apps/v1", APPS, "deployments"),
            named(AUTOSCALED, workload(AUTOSCALED)),
        ),
        (
            path("autoscaling/v2", APPS, "horizontalpodautoscalers"),
            named(AUTOSCALED, autoscaler),
        ),
        (path("batch/v1", APPS, "cronjobs"), named("report", cron)),
    ]
}

fn selector(app: &str) -> Value {
    json!({"matchLabels": {"app": app}})
}

fn template(app: &str) -> Value {
    json!({"metadata": {"labels": {"app": app}}, "spec": {"containers": [{"name": app, "image": "app:1"}]}})
}

fn workload(app: &str) -> Value {
    json!({"selector": selector(app), "template": template(app)})
}

fn daemon_set() -> Value {
    let mut spec = workload("logs");
    spec["template"]["spec"]["priorityClassName"] = json!(IMPORTANT);
    spec
}

fn stateful_set() -> Value {
    let mut spec = workload("db");
    spec["replicas"] = json!(2);
    spec["template"]["spec"]["priorityClassName"] = json!(IMPORTANT);
    spec["volumeClaimTemplates"] = json!([{
        "metadata": {"name": "data"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    }]);
    spec
}

/// Its pods have anti-affinity to each other, and affinity to the DaemonSet's pods.
fn replication_controller() -> Value {
    let term = |app| json!({REQUIRED: [{"topologyKey": HOSTNAME, "labelSelector": selector(app)}]});
    let mut template = template("cache");
    template["spec"]["affinity"] =
        json!({"podAffinity": term("logs"), "podAntiAffinity": term("cache")});
    json!({"replicas": 2, "template": template})
}

fn spread_deployment() -> Value {
    let mut spec = workload("api");
    spec["replicas"] = json!(3);
    spec["template"]["spec"]["topologySpreadConstraints"] = json!([{
        "topologyKey": HOSTNAME, "maxSkew": 2, "whenUnsatisfiable": "DoNotSchedule", "labelSelector": selector("api"),
    }]);
    spec
}

/// A pod that runs for a few seconds.
pub fn short_lived(app: &str) -> Value {
    let mut pod = template(app);
    pod["metadata"]["annotations"] = json!({"reckon.dev/simulated-seconds": "4"});
    pod["spec"]["restartPolicy"] = json!("Never");
    pod
}

pub fn job(completions: u64, parallelism: u64, is_indexed: bool) -> Value {
    json!({
        "completions": completions, "parallelism": parallelism, "template": short_lived("job"),
        "completionMode": if is_indexed { "Indexed" } else { "NonIndexed" },
    })
}

/// A Job whose pod needs nearly a whole node, and so preempts the Deployments' pods.
pub fn urgent_job() -> Value {
    let mut spec = job(1, 1, false);
    let pod = &mut spec["template"]["spec"];
    pod["priorityClassName"] = json!(IMPORTANT);
    pod["containers"][0]["resources"] = json!({"requests": {"cpu": "3800m"}});
    spec
}
