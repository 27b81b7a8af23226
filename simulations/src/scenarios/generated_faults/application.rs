//! A chain of two to four tiers. Each knows the next by an address in a variable, an argument or a file.

use serde_json::{Value, json};
use types::json::{entries, text};

use crate::fakes::SimRng;

/// The kind, its API version, its plural, and whether it is namespaced.
const KINDS: [(&str, &str, &str, bool); 20] = [
    (
        "HorizontalPodAutoscaler",
        "autoscaling/v2",
        "horizontalpodautoscalers",
        true,
    ),
    ("Job", "batch/v1", "jobs", true),
    ("Deployment", "apps/v1", "deployments", true),
    ("Service", "v1", "services", true),
    ("ConfigMap", "v1", "configmaps", true),
    ("Secret", "v1", "secrets", true),
    ("ServiceAccount", "v1", "serviceaccounts", true),
    ("ResourceQuota", "v1", "resourcequotas", true),
    ("LimitRange", "v1", "limitranges", true),
    (
        "PersistentVolumeClaim",
        "v1",
        "persistentvolumeclaims",
        true,
    ),
    ("PersistentVolume", "v1", "persistentvolumes", false),
    ("Namespace", "v1", "namespaces", false),
    ("Node", "v1", "nodes", false),
    ("Role", RBAC, "roles", true),
    ("RoleBinding", RBAC, "rolebindings", true),
    (
        "NetworkPolicy",
        "networking.k8s.io/v1",
        "networkpolicies",
        true,
    ),
    (
        "PriorityClass",
        "scheduling.k8s.io/v1",
        "priorityclasses",
        false,
    ),
    (
        "ValidatingAdmissionPolicy",
        ADMISSION,
        "validatingadmissionpolicies",
        false,
    ),
    (
        "ValidatingAdmissionPolicyBinding",
        ADMISSION,
        "validatingadmissionpolicybindings",
        false,
    ),
    ("RuntimeClass", "node.k8s.io/v1", "runtimeclasses", false),
];
const RBAC: &str = "rbac.authorization.k8s.io/v1";
const ADMISSION: &str = "admissionregistration.k8s.io/v1";

pub struct Application {
    /// The front end first.
    pub tiers: Vec<&'static str>,
    /// The tier that is to be broken.
    victim: usize,
    pub objects: Vec<Value>,
    /// The objects that random changes leave alone, because they might create them again.
    pub spared: Vec<Value>,
}

pub fn named(kind: &str, name: &str) -> Value {
    json!({"apiVersion": KINDS.iter().find(|it| it.0 == kind).unwrap().1, "kind": kind, "metadata": {"name": name}})
}

pub fn object(kind: &str, name: &str, fields: &Value) -> Value {
    let mut object = named(kind, name);
    entries(fields).for_each(|(field, value)| object[field] = value.clone());
    object["metadata"]["name"] = name.into();
    object
}

pub fn path_of(object: &Value) -> String {
    let (_, version, plural, is_namespaced) =
        KINDS.iter().find(|it| object["kind"] == it.0).unwrap();
    let (root, scope) = (
        if *version == "v1" { "api" } else { "apis" },
        if *is_namespaced {
            "/namespaces/shop"
        } else {
            ""
        },
    );
    format!(
        "/{root}/{version}{scope}/{plural}/{}",
        text(&object["metadata"]["name"])
    )
}

pub fn in_pod(fields: &Value) -> Value {
    json!({"spec": {"template": {"spec": fields}}})
}

pub fn in_container(mut fields: Value) -> Value {
    fields["name"] = "main".into();
    in_pod(&json!({"containers": [fields]}))
}

impl Application {
    pub fn draw(rng: &SimRng) -> Self {
        let mut names = vec!["orders", "cart", "ledger", "search", "gateway", "stock"];
        let tiers = Vec::from_iter(
            (0..2 + rng.below(3)).map(|_| names.remove(rng.below(names.len() as u64) as usize)),
        );
        let size = json!({"storage": "1Gi"});
        let mut objects = vec![
            named("Namespace", "shop"),
            object(
                "ResourceQuota",
                "team",
                &json!({"spec": {"hard": {"requests.memory": "8Gi", "pods": "50"}}}),
            ),
            object(
                "LimitRange",
                "sizes",
                &json!({"spec": {"limits": [{"type": "Container", "max": {"memory": "1Gi"}}]}}),
            ),
            object("PriorityClass", "serving", &json!({"value": 100})),
            object("RuntimeClass", "boxed", &json!({"handler": "boxed"})),
            object(
                "PersistentVolume",
                "disk",
                &json!({"spec": {"capacity": size, "accessModes": ["ReadWriteMany"], "hostPath": {"path": "/data"}}}),
            ),
            object(
                "PersistentVolumeClaim",
                "data",
                &json!({"spec": {"storageClassName": "", "volumeName": "disk", "accessModes": ["ReadWriteMany"], "resources": {"requests": size}}}),
            ),
            object(
                "NetworkPolicy",
                "closed",
                &json!({"spec": {"podSelector": {}}}),
            ),
        ];
        let victim = 1 + rng.below(tiers.len() as u64 - 1) as usize;
        for (at, name) in tiers.iter().enumerate() {
            objects.extend(tier(rng, name, tiers.get(at + 1).copied(), at == victim));
        }
        Self {
            tiers,
            victim,
            objects,
            spared: Vec::new(),
        }
    }

    /// Its bounds have room for every count that a case sets.
    pub fn add_autoscaler(&mut self) {
        let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": self.victim()});
        let spec = json!({"spec": {"scaleTargetRef": target, "maxReplicas": 10}});
        let autoscaler = object("HorizontalPodAutoscaler", self.victim(), &spec);
        self.objects.push(autoscaler);
    }

    pub fn victim(&self) -> &'static str {
        self.tiers[self.victim]
    }
}

/// The victim has a node and a claim of its own.
pub fn tier(rng: &SimRng, name: &str, next: Option<&str>, is_victim: bool) -> Vec<Value> {
    let (labels, mut addresses) = (
        json!({"app": name, "track": "live"}),
        [const { String::new() }; 3],
    );
    if let Some(next) = next {
        let forms = [
            format!("http://{next}:80/v1"),
            format!("{next}.shop:80"),
            format!("{next}.shop.svc.cluster.local:80"),
            next.to_owned(),
        ];
        addresses[rng.below(3) as usize].clone_from(rng.pick(&forms).unwrap());
    }
    let [variable, argument, file] = addresses;
    let container = json!({
        "name": "main", "image": "app:1", "args": [format!("--next={argument}")], "ports": [{"containerPort": 8080}],
        "env": [
            {"name": "NEXT", "value": variable}, {"name": "STORE", "value": "primary"},
            {"name": "PASSWORD", "valueFrom": {"secretKeyRef": {"name": name, "key": "password"}}},
        ],
        "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}, "limits": {"memory": "256Mi"}},
        "readinessProbe": {"httpGet": {"path": "/ready", "port": 8080}},
    });
    let mut volumes = vec![json!({"name": "config", "configMap": {"name": name}})];
    volumes.extend(
        is_victim.then(|| json!({"name": "data", "persistentVolumeClaim": {"claimName": "data"}})),
    );
    let pod = json!({
        "containers": [container], "volumes": volumes, "nodeSelector": {"pool": if is_victim { "own" } else { "shared" }},
        "serviceAccountName": name, "priorityClassName": "serving", "runtimeClassName": "boxed",
    });
    let deployment = json!({"spec": {
        "replicas": 1 + rng.below(2), "strategy": {"type": rng.pick(&["Recreate", "RollingUpdate"])},
        "selector": {"matchLabels": {"app": name}}, "template": {"metadata": {"labels": labels}, "spec": pod},
    }});
    [("Deployment", deployment),
("Service", json!({"spec": {"selector": labels, "ports": [{"name": "http", "port": 80, "targetPort": 8080}]}})),
("ConfigMap", json!({"data": {"mode": "safe", "next": file, "banner": "hello", "beta": "off"}})),
("Secret", json!({"data": {"password": "cmlnaHQ="}})), ("ServiceAccount", json!({})),
("Role", json!({"rules": [{"apiGroups": [""], "resources": ["pods"], "verbs": ["list"]}]})),
("RoleBinding", json!({"roleRef": {"kind": "Role", "name": name}, "subjects": [{"kind": "ServiceAccount", "name": name}]})),
("NetworkPolicy", json!({"spec": {"podSelector": {"matchLabels": {"app": name}}, "ingress": [{"ports": [{"port": 8080}]}]}}))].map(|(kind, fields)| object(kind, name, &fields)).into()
}
