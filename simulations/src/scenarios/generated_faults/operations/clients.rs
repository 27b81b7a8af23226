//! The requests of Helm and of `kubectl apply --server-side`, in their order and with their headers.

use http::{HeaderValue, Method, header};
use serde_json::{Value, json};
use uuid::Uuid;

use super::manifests::is_same;
use crate::scenarios::done;
use crate::scenarios::generated_faults::Stage;
use crate::scenarios::generated_faults::application::{named, path_of};
use crate::workload;

/// Helm installs in this order.
const KINDS: [&str; 8] = [
    "NetworkPolicy",
    "ServiceAccount",
    "Secret",
    "ConfigMap",
    "Role",
    "RoleBinding",
    "Service",
    "Deployment",
];
/// As with `--history-max 3`, so that some upgrades delete a record.
const MAX_RECORDS: usize = 3;

/// One run of a program, by the user `ci`.
pub struct Client<'a> {
    stage: &'a Stage,
    program: &'static str,
    session: Option<Uuid>,
}

impl<'a> Client<'a> {
    fn helm(stage: &'a Stage) -> Self {
        Self {
            stage,
            program: "Helm",
            session: None,
        }
    }

    /// `number` tells one command from another.
    pub fn kubectl(stage: &'a Stage, number: u128) -> Self {
        Self {
            stage,
            program: "kubectl",
            session: Some(Uuid::from_u128(number)),
        }
    }

    /// Returns the object's revision afterwards.
    pub async fn apply(&self, object: &Value) -> u64 {
        let manager = self.program.to_lowercase();
        let path = format!("{}?fieldManager={manager}&force=true", path_of(object));
        let stored = self.send(Method::PATCH, &path, Some(object)).await;
        let revision = stored["metadata"]["resourceVersion"].as_str().unwrap();
        revision.parse().unwrap()
    }

    async fn delete(&self, object: &Value) {
        self.send(Method::DELETE, &path_of(object), None).await;
    }

    async fn send(&self, method: Method, path: &str, body: Option<&Value>) -> Value {
        let harness = &self.stage.harness;
        let (frontends, net) = (&harness.cluster.frontends, &harness.cluster.net);
        let mut request = workload::request(frontends, method, path, body).unwrap();

        let headers = request.headers_mut();
        headers.insert(header::USER_AGENT, HeaderValue::from_static(self.program));
        if body.is_some() {
            let apply = HeaderValue::from_static("application/apply-patch+yaml");
            headers.insert(header::CONTENT_TYPE, apply);
        }
        if let Some(session) = self.session {
            headers.insert("kubectl-command", HeaderValue::from_static("kubectl apply"));
            headers.insert("kubectl-session", session.to_string().parse().unwrap());
        }
        done(workload::send(frontends, net, "ci", &harness.name(0), request).await)
    }
}

pub struct Release {
    name: &'static str,
    /// The manifests of each version.
    versions: Vec<Vec<Value>>,
}

impl Release {
    pub async fn install(stage: &Stage, name: &'static str, objects: Vec<Value>) -> Self {
        let mut release = Self {
            name,
            versions: Vec::new(),
        };
        release.deploy(stage, "install", objects).await;
        release
    }

    pub fn version(&self) -> usize {
        self.versions.len()
    }

    pub fn manifests(&self) -> Vec<Value> {
        self.versions.last().cloned().unwrap_or_default()
    }

    pub async fn upgrade(&mut self, stage: &Stage, objects: Vec<Value>) {
        self.deploy(stage, "upgrade", objects).await;
    }

    pub async fn roll_back(&mut self, stage: &Stage, version: usize) {
        let objects = self.versions[version - 1].clone();
        self.deploy(stage, "rollback", objects).await;
    }

    pub async fn uninstall(&self, stage: &Stage) {
        let helm = Client::helm(stage);
        let newest = self.version();
        helm.apply(&self.record(newest, "uninstalling")).await;

        for object in in_order(self.manifests()).iter().rev() {
            helm.delete(object).await;
        }
        for version in newest.saturating_sub(MAX_RECORDS) + 1..=newest {
            helm.delete(&self.record(version, "")).await;
        }
    }

    /// The version that `helm list` would show.
    pub async fn deployed(&self, stage: &Stage) -> Option<usize> {
        let selector = format!("name%3D{},status%3Ddeployed", self.name);
        let path = format!("/api/v1/namespaces/shop/secrets?labelSelector={selector}");
        let records = stage.get(&path).await;
        let version = records["items"][0]["metadata"]["labels"]["version"].as_str()?;
        version.parse().ok()
    }

    async fn deploy(&mut self, stage: &Stage, action: &str, objects: Vec<Value>) {
        let helm = Client::helm(stage);
        let version = self.version() + 1;
        if version > MAX_RECORDS {
            helm.delete(&self.record(version - MAX_RECORDS, "")).await;
        }
        let pending = format!("pending-{action}");
        helm.apply(&self.record(version, &pending)).await;

        for mut object in in_order(objects.clone()) {
            let metadata = &mut object["metadata"];
            metadata["labels"]["app.kubernetes.io/managed-by"] = "Helm".into();
            metadata["annotations"]["meta.helm.sh/release-name"] = self.name.into();
            metadata["annotations"]["meta.helm.sh/release-namespace"] = "shop".into();
            helm.apply(&object).await;
        }
        for earlier in self.manifests() {
            if !objects.iter().any(|it| is_same(it, &earlier)) {
                helm.delete(&earlier).await;
            }
        }

        if version > 1 {
            helm.apply(&self.record(version - 1, "superseded")).await;
        }
        helm.apply(&self.record(version, "deployed")).await;
        self.versions.push(objects);
    }

    fn record(&self, version: usize, status: &str) -> Value {
        let name = self.name;
        let mut record = named("Secret", &format!("sh.helm.release.v1.{name}.v{version}"));
        record["metadata"]["labels"] = json!({"name": name, "owner": "helm", "status": status, "version": version.to_string()});
        record["type"] = "helm.sh/release.v1".into();
        record
    }
}

fn in_order(mut objects: Vec<Value>) -> Vec<Value> {
    objects.sort_by_key(|it| KINDS.iter().position(|kind| it["kind"] == *kind));
    objects
}
