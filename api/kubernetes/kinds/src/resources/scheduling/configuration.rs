//! The CustomResourceDefinition of `KubeSchedulerConfiguration`, which the servers install. An admission plugin validates its objects.

use serde_json::{Value, json};

const DEFINITION_NAME: &str = "kubeschedulerconfigurations.kubescheduler.config.k8s.io";

pub fn definition() -> Value {
    let of = |kind: &str, description: &str| json!({"type": kind, "description": description});
    let open = |description: &str| json!({"type": "object", "description": description, "x-kubernetes-preserve-unknown-fields": true});
    let list = |description: &str, items: Value| json!({"type": "array", "description": description, "items": items});
    let percentage = of(
        "integer",
        "The search for a node stops when this percentage of all nodes is feasible. 0 adapts it to the size of the cluster.",
    );
    let plugin_config = json!({"type": "object", "properties": {
        "name": of("string", "The name of the plugin."),
        "args": open("Its arguments."),
    }});
    let profile = json!({"type": "object", "properties": {
        "schedulerName": of("string", "The profile applies to the pods with this spec.schedulerName."),
        "percentageOfNodesToScore": percentage,
        "plugins": open("For multiPoint or an extension point, the lists enabled and disabled. Each entry has a name and may have a weight."),
        "pluginConfig": list("The arguments of plugins.", plugin_config),
    }});
    let unused = "Accepted with a warning, and has no effect.";
    let properties = json!({
        "profiles": list("The scheduling profiles. The default is one named default-scheduler.", profile),
        "percentageOfNodesToScore": percentage,
        "extenders": list("Not supported.", open("An extender.")),
        "clientConnection": open(unused),
        "leaderElection": open(unused),
        "delayCacheUntilActive": of("boolean", unused),
        "enableContentionProfiling": of("boolean", unused),
        "enableProfiling": of("boolean", unused),
        "parallelism": of("integer", unused),
        "podInitialBackoffSeconds": of("integer", unused),
        "podMaxBackoffSeconds": of("integer", unused),
    });
    let schema = json!({
        "type": "object", "properties": properties,
        "description": "The configuration of the built-in scheduler. Its name must be default.",
    });
    json!({
        "kind": "CustomResourceDefinition", "apiVersion": "apiextensions.k8s.io/v1",
        "metadata": {
            "name": DEFINITION_NAME,
            "annotations": {"api-approved.kubernetes.io": "unapproved, stores the file format of kube-scheduler"},
        },
        "spec": {
            "group": "kubescheduler.config.k8s.io", "scope": "Cluster",
            "names": {"kind": "KubeSchedulerConfiguration", "plural": "kubeschedulerconfigurations"},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}],
        },
    })
}
