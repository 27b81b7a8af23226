//! The objects that both twins start with.

use serde_json::{Value, json};

pub const CORE: &str = "/api/v1/namespaces/shop";
pub const APPS: &str = "/apis/apps/v1/namespaces/shop";
pub const RINGS: &str = "/apis/example.com/v1/namespaces/shop/rings";
const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/shop";
const NETWORKING: &str = "/apis/networking.k8s.io/v1/namespaces/shop";

/// An object, and the path of its collection.
pub struct Manifest {
    pub list: String,
    pub object: Value,
}

impl Manifest {
    fn new(place: &str, plural: &str, name: &str, mut object: Value) -> Self {
        object["metadata"]["name"] = name.into();
        Self {
            list: format!("{place}/{plural}"),
            object,
        }
    }

    pub fn path(&self) -> String {
        format!(
            "{}/{}",
            self.list,
            self.object["metadata"]["name"].as_str().unwrap()
        )
    }
}

fn template(app: &str) -> Value {
    let password = json!({"name": "PASSWORD", "valueFrom": {"secretKeyRef": {"name": "login", "key": "password"}}});
    let container = json!({
        "name": "main", "image": "app:1", "args": ["--a", "--b"], "ports": [{"containerPort": 8080}],
        "env": [{"name": "LEVEL", "value": "info"}, password], "envFrom": [{"configMapRef": {"name": "settings"}}],
        "resources": {"requests": {"cpu": "10m"}, "limits": {"memory": "256Mi"}}, "readinessProbe": {"tcpSocket": {"port": 8080}},
    });
    json!({"metadata": {"labels": {"app": app}}, "spec": {"containers": [container], "serviceAccountName": "app"}})
}

fn workload(app: &str) -> Value {
    json!({"spec": {"selector": {"matchLabels": {"app": app}}, "template": template(app)}})
}

pub fn stateful_set(name: &str, replicas: &Value) -> Value {
    let claim = json!({"accessModes": ["ReadWriteOnce"], "storageClassName": "", "resources": {"requests": {"storage": "1Gi"}}});
    let mut set = workload(name);
    set["metadata"] = json!({"name": name});
    set["spec"]["replicas"] = replicas.clone();
    set["spec"]["volumeClaimTemplates"] = json!([{"metadata": {"name": "data"}, "spec": claim}]);
    set
}

/// What must exist before `manifests`.
pub fn infrastructure() -> Vec<Manifest> {
    let status = json!({"allocatable": {"cpu": "16", "memory": "64Gi", "pods": "99"}, "conditions": [{"type": "Ready", "status": "True"}]});
    let spec = json!({"type": "object", "properties": {"size": {"type": "integer"}, "note": {"type": "string"}}});
    let schema = json!({"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}});
    let version = json!({"name": "v1", "served": true, "storage": true, "schema": schema});
    let definition = json!({"group": "example.com", "scope": "Namespaced", "names": {"plural": "rings", "kind": "Ring"}, "versions": [version]});
    vec![
        Manifest::new("/api/v1", "namespaces", "shop", json!({})),
        Manifest::new("/api/v1", "nodes", "node", json!({"status": status})),
        Manifest::new(
            "/apis/apiextensions.k8s.io/v1",
            "customresourcedefinitions",
            "rings.example.com",
            json!({"spec": definition}),
        ),
    ]
}

/// The Ring is last.
pub fn manifests() -> Vec<Manifest> {
    let web = json!({"app": "web"});
    let mut deployment = workload("web");
    deployment["spec"]["replicas"] = 2.into();
    let mut job = template("report");
    job["spec"]["restartPolicy"] = "Never".into();
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"});
    let backend = json!({"service": {"name": "web", "port": {"number": 80}}});
    let route = json!({"host": "shop.example.com", "http": {"paths": [{"path": "/", "pathType": "Prefix", "backend": backend}]}});
    vec![
        Manifest::new(CORE, "serviceaccounts", "app", json!({})),
        Manifest::new(
            CORE,
            "configmaps",
            "settings",
            json!({"data": {"MODE": "safe", "DB": "prod"}}),
        ),
        Manifest::new(
            CORE,
            "secrets",
            "login",
            json!({"data": {"password": "b2xk"}}),
        ),
        Manifest::new(APPS, "deployments", "web", deployment),
        Manifest::new(APPS, "statefulsets", "db", stateful_set("db", &json!(2))),
        Manifest::new(APPS, "daemonsets", "agent", workload("agent")),
        Manifest::new(
            CORE,
            "services",
            "web",
            json!({"spec": {"selector": web, "ports": [{"name": "http", "port": 80, "targetPort": 8080}]}}),
        ),
        Manifest::new(
            "/apis/batch/v1/namespaces/shop",
            "cronjobs",
            "report",
            json!({"spec": {"schedule": "0 0 29 2 *", "jobTemplate": {"spec": {"template": job}}}}),
        ),
        Manifest::new(
            "/apis/autoscaling/v2/namespaces/shop",
            "horizontalpodautoscalers",
            "web",
            json!({"spec": {"scaleTargetRef": target, "maxReplicas": 4}}),
        ),
        Manifest::new(
            "/apis/policy/v1/namespaces/shop",
            "poddisruptionbudgets",
            "web",
            json!({"spec": {"selector": {"matchLabels": web}, "maxUnavailable": 1}}),
        ),
        Manifest::new(
            NETWORKING,
            "networkpolicies",
            "web",
            json!({"spec": {"podSelector": {"matchLabels": web}, "ingress": [{"ports": [{"port": 8080}]}]}}),
        ),
        Manifest::new(
            NETWORKING,
            "ingresses",
            "web",
            json!({"spec": {"rules": [route]}}),
        ),
        Manifest::new(
            RBAC,
            "roles",
            "app",
            json!({"rules": [{"apiGroups": [""], "resources": ["pods"], "verbs": ["get", "list"]}]}),
        ),
        Manifest::new(
            RBAC,
            "rolebindings",
            "app",
            json!({"roleRef": {"kind": "Role", "name": "app"}, "subjects": [{"kind": "ServiceAccount", "name": "app"}]}),
        ),
        Manifest::new(
            "/apis/example.com/v1/namespaces/shop",
            "rings",
            "ring",
            json!({"apiVersion": "example.com/v1", "kind": "Ring", "spec": {"size": 2}}),
        ),
    ]
}
