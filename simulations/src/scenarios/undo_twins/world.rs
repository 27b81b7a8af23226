//! One twin: a cluster with a modelled node, provisioner, autoscaler and operator. A program keeps the values that it started with.

use std::collections::BTreeMap;
use std::time::Duration;

use http::Method;
use serde_json::{Value, json};
use tokio::time::sleep;
use types::json::{items, text};

use super::application::{self, APPS, CORE, RINGS};
use super::observed;
use crate::cluster::SimCluster;
use crate::invariants::leaks::Incarnations;
use crate::scenarios::{Harness, SEED, done};
use crate::workload::Answer;

/// No agent keeps the node alive.
const NODE_GRACE_S: u64 = 86_400;
const MACHINE: &str = "machine";
const AUTOSCALER: &str = "system:serviceaccount:kube-system:horizontal-pod-autoscaler";
const OPERATOR: &str = "system:serviceaccount:shop:ring-operator";

pub struct World {
    pub harness: Harness,
    /// The replicas that the autoscaler wants.
    pub load: i64,
    /// The application of which only one pod is ready at a time.
    pub sick: Option<&'static str>,
    /// By a pod's uid: the values of the ConfigMap and the Secret at its start.
    pub started_with: BTreeMap<String, Value>,
    /// The number of volumes that each claim's name has had.
    volumes: BTreeMap<String, u32>,
}

impl World {
    pub async fn new(max_walk: Option<usize>) -> Self {
        let mut cluster = SimCluster::new(SEED, 1, None, NODE_GRACE_S, Incarnations::default());
        cluster.max_walk = max_walk;
        let mut world = Self {
            harness: Harness::from_cluster(cluster, 0).await,
            load: 2,
            sick: None,
            started_with: BTreeMap::new(),
            volumes: BTreeMap::new(),
        };
        for manifests in [application::infrastructure(), application::manifests()] {
            for it in manifests {
                done(
                    world
                        .call("deployer", Method::POST, &it.list, &it.object)
                        .await,
                );
            }
            sleep(Duration::from_secs(1)).await;
        }
        world.settle().await;
        world
    }

    pub async fn call(&self, user: &str, method: Method, path: &str, body: &Value) -> Answer {
        let body = Some(body).filter(|it| !it.is_null());
        self.harness.call_as(user, 0, method, path, body).await
    }

    /// Null if there is no such object.
    pub async fn get(&self, path: &str) -> Value {
        match self.call("reader", Method::GET, path, &Value::Null).await {
            Answer::Done(object) => object,
            _ => Value::Null,
        }
    }

    pub fn revision(&self) -> u64 {
        self.harness.replica(0).view().revision
    }

    pub fn list(&self, resource: &str) -> Vec<Value> {
        let view = self.harness.replica(0).view();
        view.list(resource, Some("shop"))
            .map(|it| it.to_value())
            .collect()
    }

    /// Until nothing has changed for a second.
    pub async fn settle(&mut self) {
        let mut quiet = 0;
        for _ in 0..200 {
            let before = self.revision();
            self.operate().await;
            self.autoscale().await;
            self.provision().await;
            self.run_pods().await;
            self.probe().await;
            sleep(Duration::from_millis(300)).await;
            quiet = if self.revision() == before {
                quiet + 1
            } else {
                0
            };
            if quiet == 3 {
                return;
            }
        }
    }

    /// Keeps a StatefulSet at the Ring's size, and deletes the claims of removed members.
    async fn operate(&self) {
        let rings = self.list("example.com/rings");
        let Some(ring) = rings.first() else {
            return;
        };
        let size = ring["spec"]["size"].as_i64().unwrap_or(2);
        let sets = self.list("apps/statefulsets");
        match sets.iter().find(|it| it["metadata"]["name"] == "ring") {
            Some(set) if set["spec"]["replicas"] == size => {}
            Some(_) => {
                let patch = json!({"spec": {"replicas": size}});
                self.call(
                    OPERATOR,
                    Method::PATCH,
                    &format!("{APPS}/statefulsets/ring"),
                    &patch,
                )
                .await;
            }
            None => {
                let mut set = application::stateful_set("ring", &json!(size));
                let uid = &ring["metadata"]["uid"];
                set["metadata"]["ownerReferences"] = json!([{"apiVersion": "example.com/v1", "kind": "Ring", "name": "ring", "uid": uid, "controller": true}]);
                self.call(
                    OPERATOR,
                    Method::POST,
                    &format!("{APPS}/statefulsets"),
                    &set,
                )
                .await;
            }
        }
        for claim in self.list("persistentvolumeclaims") {
            let name = text(&claim["metadata"]["name"]);
            let ordinal = name
                .strip_prefix("data-ring-")
                .and_then(|it| it.parse::<i64>().ok());
            if ordinal >= Some(size) && claim["metadata"]["deletionTimestamp"].is_null() {
                self.call(
                    OPERATOR,
                    Method::DELETE,
                    &format!("{CORE}/persistentvolumeclaims/{name}"),
                    &Value::Null,
                )
                .await;
            }
        }
    }

    /// The built-in autoscaler has no metrics here, so it only enforces the bounds.
    async fn autoscale(&self) {
        let autoscalers = self.list("autoscaling/horizontalpodautoscalers");
        let deployments = self.list("apps/deployments");
        let Some((autoscaler, web)) = autoscalers.first().zip(deployments.first()) else {
            return;
        };
        let bound = |field: &str| autoscaler["spec"][field].as_i64().unwrap();
        let wanted = self.load.clamp(bound("minReplicas"), bound("maxReplicas"));
        let replicas = &web["spec"]["replicas"];
        if *replicas != wanted
            && *replicas != 0
            && autoscaler["spec"]["scaleTargetRef"]["name"] == "web"
        {
            let patch = json!({"spec": {"replicas": wanted}});
            self.call(
                AUTOSCALER,
                Method::PATCH,
                &format!("{APPS}/deployments/web/scale"),
                &patch,
            )
            .await;
        }
    }

    async fn provision(&mut self) {
        let view = self.harness.replica(0).view();
        for claim in self
            .list("persistentvolumeclaims")
            .iter()
            .filter(|it| it["spec"]["volumeName"].is_null())
        {
            let metadata = &claim["metadata"];
            let mut volumes = view.list("persistentvolumes", None);
            if volumes.any(|it| it.to_value()["spec"]["claimRef"]["uid"] == metadata["uid"]) {
                continue;
            }
            let count = self
                .volumes
                .entry(text(&metadata["name"]).to_owned())
                .or_default();
            *count += 1;
            let name = format!("{}-{count}", text(&metadata["name"]));
            let reference =
                json!({"namespace": "shop", "name": metadata["name"], "uid": metadata["uid"]});
            let spec = json!({"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": format!("/{name}")}, "claimRef": reference});
            let volume = json!({"metadata": {"name": name}, "spec": spec});
            done(
                self.call(MACHINE, Method::POST, "/api/v1/persistentvolumes", &volume)
                    .await,
            );
        }
    }

    async fn run_pods(&mut self) {
        for pod in self
            .list("pods")
            .iter()
            .filter(|it| it["spec"]["nodeName"].is_string())
        {
            let path = format!("{CORE}/pods/{}", text(&pod["metadata"]["name"]));
            let uid = text(&pod["metadata"]["uid"]);
            if pod["metadata"]["deletionTimestamp"].is_string() {
                self.call(
                    MACHINE,
                    Method::DELETE,
                    &format!("{path}?gracePeriodSeconds=0"),
                    &Value::Null,
                )
                .await;
                continue;
            }
            if self.started_with.contains_key(uid) {
                continue;
            }
            let mut values = self.get(&format!("{CORE}/configmaps/settings")).await["data"].take();
            let password =
                self.get(&format!("{CORE}/secrets/login")).await["data"]["password"].take();
            let container = &items(&pod["spec"]["containers"])[0];
            let has_image = text(&container["image"]).starts_with("app:");
            let state = if !has_image {
                json!({"waiting": {"reason": "ErrImagePull"}})
            } else if values.is_null() || password.is_null() {
                json!({"waiting": {"reason": "CreateContainerConfigError"}})
            } else {
                values["password"] = password;
                self.started_with.insert(uid.to_owned(), values);
                json!({"running": {"startedAt": self.harness.replica(0).now().to_string()}})
            };
            let runs = state["running"].is_object();
            let is_ready = runs && self.sick != Some(text(&pod["metadata"]["labels"]["app"]));
            let status = json!({"status": {
                "phase": if runs { "Running" } else { "Pending" },
                "podIP": format!("10.1.0.{}", 1 + self.started_with.len() % 250),
                "conditions": [{"type": "Ready", "status": if is_ready { "True" } else { "False" }}],
                "containerStatuses": [{"name": container["name"], "image": "app", "ready": runs, "restartCount": 0, "state": state}],
            }});
            if pod["status"]["containerStatuses"][0]["state"] != state {
                self.call(MACHINE, Method::PATCH, &format!("{path}/status"), &status)
                    .await;
            }
        }
    }

    /// Of a sick application, the first running pod by name is ready.
    async fn probe(&self) {
        let mut has_ready_pod = false;
        for pod in self.list("pods") {
            if pod["status"]["phase"] != "Running"
                || pod["metadata"]["deletionTimestamp"].is_string()
            {
                continue;
            }

            let is_sick = self.sick == Some(text(&pod["metadata"]["labels"]["app"]));
            let passes = !is_sick || !has_ready_pod;
            has_ready_pod |= is_sick;
            if passes != observed::is_ready(&pod) {
                let ready =
                    json!({"type": "Ready", "status": if passes { "True" } else { "False" }});
                let path = format!("{CORE}/pods/{}/status", text(&pod["metadata"]["name"]));
                let status = json!({"status": {"conditions": [ready]}});
                self.call(MACHINE, Method::PATCH, &path, &status).await;
            }
        }
    }

    pub fn ring_path() -> String {
        format!("{RINGS}/ring")
    }
}
