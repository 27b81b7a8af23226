//! The application workload: a user who scales, updates, evicts and runs jobs, so that every controller works under faults.
//!
//! It has namespaces of its own and ignores the answers. `invariants::workloads` and `invariants::converged` judge the result.

mod objects;

use super::Answer;
use super::requester::Requester;
use crate::cluster::SimCluster;
use crate::fakes::SimRng;
use crate::objects::AUTOSCALED;
use futures::future::join_all;
use http::{Method, StatusCode};
use objects::{APPS, LIMITED, path};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::sleep;
use types::json::{items, text};

const USER: &str = "developer";
const PAUSE_MS: (u64, u64) = (8_000, 25_000);
const RETRY: Duration = Duration::from_secs(1);
/// How many names its Jobs and bare objects share.
const NAMES: u64 = 4;

pub struct Applications {
    rng: SimRng,
    requester: Requester,
}

impl Applications {
    pub fn new(rng: SimRng, cluster: &SimCluster) -> Self {
        let requester = Requester::new(rng.clone(), cluster);
        Self { rng, requester }
    }

    /// Runs until it is aborted.
    pub async fn run(self) {
        for (collection, object) in objects::initial() {
            loop {
                match self.call(Method::POST, &collection, &object).await {
                    Answer::Done(_) | Answer::Refused(StatusCode::CONFLICT, _) => break,
                    Answer::Refused(StatusCode::UNPROCESSABLE_ENTITY, status) => {
                        panic!("the workload has an invalid object: {status}")
                    }
                    Answer::Refused(..) | Answer::Unknown => sleep(RETRY).await,
                }
            }
        }
        loop {
            let pause = self.rng.between(PAUSE_MS.0, PAUSE_MS.1);
            sleep(Duration::from_millis(pause)).await;
            match self.rng.below(10) {
                0 | 1 => self.scale().await,
                2 => self.roll_out().await,
                3 | 4 => self.evict().await,
                5 | 6 => self.run_job().await,
                7 | 8 => self.fill_quota().await,
                _ => self.delete_pod().await,
            }
        }
    }

    async fn scale(&self) {
        let (collection, name, min) = match self.rng.below(3) {
            0 => (path("apps/v1", APPS, "statefulsets"), "db", 0),
            1 => (path("", APPS, "replicationcontrollers"), "cache", 0),
            _ => (path("apps/v1", APPS, "deployments"), "api", 2),
        };
        let patch = json!({"spec": {"replicas": min + self.rng.below(4)}});
        self.patch(&collection, name, &patch).await;
    }

    /// Changes a workload's pod template. For the autoscaled Deployment, this also changes its load, and for the StatefulSet its strategy.
    async fn roll_out(&self) {
        let workloads = [
            ("statefulsets", "db"),
            ("daemonsets", "logs"),
            ("deployments", AUTOSCALED),
        ];
        let (resource, name) = workloads[self.rng.below(3) as usize];
        let variant = self.rng.below(3);
        let load = format!("{}m", 10 + 100 * variant);
        let annotations = json!({"reckon.dev/simulated-cpu": load});
        let mut patch = json!({"spec": {"template": {"metadata": {"annotations": annotations}}}});
        if resource == "statefulsets" {
            patch["spec"]["updateStrategy"] = match variant {
                0 => json!({"type": "Recreate", "rollingUpdate": null}),
                _ => json!({"type": "RollingUpdate", "rollingUpdate": {}}),
            };
        }
        self.patch(&path("apps/v1", APPS, resource), name, &patch)
            .await;
    }

    /// Evicts all pods under the budget at once, each through any server.
    async fn evict(&self) {
        let pods = self.pods("?labelSelector=app%3Dapi").await;
        let evict = async |name: &String| {
            let eviction =
                json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}});
            let path = format!("{}/{name}/eviction", path("", APPS, "pods"));
            self.call(Method::POST, &path, &eviction).await
        };
        join_all(pods.iter().map(evict)).await;
    }

    /// Replaces a Job. In the limited namespace the quota holds back some of its pods.
    async fn run_job(&self) {
        let (completions, parallelism) = (self.rng.between(1, 5), self.rng.between(1, 5));
        let (namespace, spec) = match self.rng.below(4) {
            0 => (APPS, objects::urgent_job()),
            1 => (LIMITED, objects::job(completions, parallelism, false)),
            other => (APPS, objects::job(completions, parallelism, other == 2)),
        };
        let jobs = path("batch/v1", namespace, "jobs");
        let name = format!("job-{}", self.rng.below(NAMES));
        let old = format!("{jobs}/{name}?propagationPolicy=Background");
        self.call(Method::DELETE, &old, &Value::Null).await;
        let job = json!({"metadata": {"name": name}, "spec": spec});
        self.call(Method::POST, &jobs, &job).await;
    }

    /// Deletes the objects of the previous call, and then concurrently creates more than the quota allows.
    async fn fill_quota(&self) {
        let (resource, object) = match self.rng.below(2) {
            0 => ("pods", objects::short_lived("bare")),
            _ => (
                "configmaps",
                json!({"metadata": {"labels": {"app": "bare"}}}),
            ),
        };
        let collection = path("", LIMITED, resource);
        let earlier = format!("{collection}?labelSelector=app%3Dbare");
        self.call(Method::DELETE, &earlier, &Value::Null).await;
        let create = async |number| {
            let mut object = object.clone();
            object["metadata"]["name"] = json!(format!("bare-{number}"));
            self.call(Method::POST, &collection, &object).await
        };
        join_all((0..NAMES).map(create)).await;
    }

    async fn delete_pod(&self) {
        if let Some(name) = self.rng.pick(&self.pods("").await) {
            let pod = format!("{}/{name}", path("", APPS, "pods"));
            self.call(Method::DELETE, &pod, &Value::Null).await;
        }
    }

    async fn pods(&self, query: &str) -> Vec<String> {
        let pods = path("", APPS, "pods") + query;
        let Answer::Done(list) = self.call(Method::GET, &pods, &Value::Null).await else {
            return Vec::new();
        };
        let name = |pod: &Value| text(&pod["metadata"]["name"]).to_owned();
        items(&list["items"]).iter().map(name).collect()
    }

    async fn patch(&self, collection: &str, name: &str, patch: &Value) {
        self.call(Method::PATCH, &format!("{collection}/{name}"), patch)
            .await;
    }

    async fn call(&self, method: Method, path: &str, body: &Value) -> Answer {
        self.requester.once(USER, method, path, body).await
    }
}
