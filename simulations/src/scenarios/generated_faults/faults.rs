//! The sorts of fault.

use serde_json::{Value, json};

use super::application::{in_container, in_pod, named, object};

pub enum Edit {
    Apply(Vec<Value>),
    Patch(Value),
    Delete,
}

pub struct Fault {
    pub sort: &'static str,
    /// The guilty object.
    pub object: Value,
    pub edit: Edit,
}

/// Only a running program shows these, so no trial can.
const NEED_A_PROGRAM: [&str; 9] = [
    "a wrong command",
    "a wrong variable",
    "a low memory limit",
    "a lost setting",
    "a wrong setting",
    "a feature flag",
    "a wrong password",
    "a deleted binding",
    "a narrowed role",
];
/// These harm no running pod.
pub const LATENT: [&str; 15] = [
    "a deleted ConfigMap",
    "a lost setting",
    "a wrong setting",
    "a deleted Secret",
    "a Secret's lost key",
    "a wrong password",
    "a deleted account",
    "a small quota",
    "a narrow limit range",
    "Pod Security",
    "an admission policy",
    "a deleted priority class",
    "a taint",
    "a cordon",
    "a node's label",
];

impl Fault {
    pub fn shows_in_a_sandbox(&self) -> bool {
        !NEED_A_PROGRAM.contains(&self.sort)
    }

    pub fn is_in_the_spec(&self) -> bool {
        self.object["kind"] == "Deployment" && matches!(self.edit, Edit::Apply(_))
    }

    /// Whether it is a release that fails in the Deployment's own pods.
    pub fn is_in_the_template(&self) -> bool {
        self.is_in_the_spec() && !["no replicas", "the pods' labels"].contains(&self.sort)
    }
}

/// Those of one tier.
#[rustfmt::skip]
pub fn all(own: &'static str) -> Vec<Fault> {
    let patch = |sort, kind, name, patch| Fault { sort, object: named(kind, name), edit: Edit::Patch(patch) };
    let delete = |sort, kind, name| Fault { sort, object: named(kind, name), edit: Edit::Delete };
    let apply = |sort, object, objects| Fault { sort, object, edit: Edit::Apply(objects) };
    let deploy = |sort, fields| apply(sort, named("Deployment", own), vec![object("Deployment", own, &fields)]);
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
        apply("an admission policy", policy[1].clone(), policy),
        delete("a deleted priority class", "PriorityClass", "serving"),
        delete("a deleted runtime class", "RuntimeClass", "boxed"),
        delete("a deleted claim", "PersistentVolumeClaim", "data"),
        patch("a taint", "Node", "own", json!({"spec": {"taints": [{"key": "reserved", "effect": "NoSchedule"}]}})),
        patch("a cordon", "Node", "own", json!({"spec": {"unschedulable": true}})),
        patch("a node's label", "Node", "own", json!({"metadata": {"labels": {"pool": null}}})),
        apply("a preemption", named("PriorityClass", "urgent"), vec![object("PriorityClass", "urgent", &json!({"value": 1000})), hog]),
    ]
}
