//! The sorts of fault.

use serde_json::{Value, json};

use super::application::{Application, in_container, in_pod, named, object};

pub enum Edit {
    Apply(Vec<Value>),
    Patch(Value),
    Delete,
}

/// Each with its name and the guilty object.
#[rustfmt::skip]
pub fn all(application: &Application) -> Vec<(&'static str, Value, Edit)> {
    let own = application.victim();
    let patch = |sort, kind, name, patch| (sort, named(kind, name), Edit::Patch(patch));
    let delete = |sort, kind, name| (sort, named(kind, name), Edit::Delete);
    let deploy = |sort, fields| (sort, named("Deployment", own), Edit::Apply(vec![object("Deployment", own, &fields)]));
    let container = |sort, fields| deploy(sort, in_container(fields));
    let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]});
    let policy = vec![
        object("ValidatingAdmissionPolicy", "signed", &json!({"spec": {"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": "false"}]}})),
        object("ValidatingAdmissionPolicyBinding", "signed", &json!({"spec": {"policyName": "signed", "validationActions": ["Deny"]}})),
    ];
    let hog = object("Deployment", "batch", &json!({"spec": {"selector": {"matchLabels": {"app": "batch"}}, "template": {
        "metadata": {"labels": {"app": "batch"}},
        "spec": {"priorityClassName": "urgent", "nodeSelector": {"pool": "own"}, "containers": [{"name": "main", "image": "batch", "resources": {"requests": {"cpu": "4"}}}]},
    }}}));
    vec![
        container("a missing image", json!({"image": "app:9"})),
        container("a wrong command", json!({"command": ["migrate"]})),
        container("a wrong variable", json!({"env": [{"name": "STORE", "value": "replica"}]})),
        container("a low memory limit", json!({"resources": {"limits": {"memory": "32Mi"}}})),
        container("a large request", json!({"resources": {"requests": {"cpu": "64"}}})),
        container("a limit out of range", json!({"resources": {"limits": {"memory": "2Gi"}}})),
        container("a probe's port", json!({"readinessProbe": {"httpGet": {"port": 8081}}})),
        container("a Secret that never was", json!({"env": [{"name": "TOKEN", "valueFrom": {"secretKeyRef": {"name": "token", "key": "it"}}}]})),
        deploy("a node selector", in_pod(&json!({"nodeSelector": {"pool": "gpu"}}))),
        deploy("an unknown account", in_pod(&json!({"serviceAccountName": "nobody"}))),
        deploy("no replicas", json!({"spec": {"replicas": 0}})),
        deploy("the pods' labels", json!({"spec": {"template": {"metadata": {"labels": {"track": "canary"}}}}})),
        delete("a deleted Deployment", "Deployment", own),
        delete("a deleted Service", "Service", own),
        patch("a Service's selector", "Service", own, json!({"spec": {"selector": {"track": "blue"}}})),
        patch("a target port", "Service", own, json!({"spec": {"ports": [{"name": "http", "port": 80, "targetPort": 9090}]}})),
        patch("a Service's port", "Service", own, json!({"spec": {"ports": [{"name": "http", "port": 81, "targetPort": 8080}]}})),
        delete("a deleted ConfigMap", "ConfigMap", own),
        patch("a lost setting", "ConfigMap", own, json!({"data": {"mode": null}})),
        patch("a wrong setting", "ConfigMap", own, json!({"data": {"mode": "fast"}})),
        patch("a feature flag", "ConfigMap", own, json!({"data": {"beta": "on"}})),
        delete("a deleted Secret", "Secret", own),
        patch("a Secret's lost key", "Secret", own, json!({"data": {"password": null}})),
        patch("a wrong password", "Secret", own, json!({"data": {"password": "d3Jvbmc="}})),
        delete("a deleted account", "ServiceAccount", own),
        delete("a deleted binding", "RoleBinding", own),
        patch("a narrowed role", "Role", own, json!({"rules": [{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}]})),
        delete("a deleted network policy", "NetworkPolicy", own),
        patch("a network policy's port", "NetworkPolicy", own, json!({"spec": {"ingress": [{"ports": [{"port": 80}]}]}})),
        patch("a small quota", "ResourceQuota", "team", json!({"spec": {"hard": {"requests.memory": "8Mi"}}})),
        patch("a narrow limit range", "LimitRange", "sizes", json!({"spec": {"limits": [{"type": "Container", "max": {"memory": "64Mi"}}]}})),
        patch("Pod Security", "Namespace", "shop", json!({"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})),
        ("an admission policy", policy[1].clone(), Edit::Apply(policy)),
        delete("a deleted priority class", "PriorityClass", "serving"),
        delete("a deleted runtime class", "RuntimeClass", "boxed"),
        delete("a deleted claim", "PersistentVolumeClaim", "data"),
        patch("a taint", "Node", "own", json!({"spec": {"taints": [{"key": "reserved", "effect": "NoSchedule"}]}})),
        patch("a cordon", "Node", "own", json!({"spec": {"unschedulable": true}})),
        patch("a node's label", "Node", "own", json!({"metadata": {"labels": {"pool": null}}})),
        ("a preemption", named("PriorityClass", "urgent"), Edit::Apply(vec![object("PriorityClass", "urgent", &json!({"value": 1000})), hog])),
    ]
}
