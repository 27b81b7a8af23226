//! Generates an application of several tiers, in which `outages` asks `why` and `plan` about faults, `operations` asks about Helm's and
//! kubectl's, and `releases` tests the gate. `node` decides what works by a model of the programs, which shares no code with the diagnosis.
//! There are no logs to read.

mod application;
mod faults;
mod harmless;
mod neighbours;
mod node;
mod operations;
mod outages;
mod releases;
mod responder;

use std::time::Duration;

use eventstore::{Actor, Key};
use http::Method;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{Harness, SEED, done, seeds};
use crate::cluster::SimCluster;
use crate::fakes::SimRng;
use crate::invariants::leaks::Incarnations;
use application::{Application, path_of};
use faults::{Edit, Fault};

/// No agent keeps the nodes alive.
const NODE_GRACE_S: u64 = 86_400;

struct Stage {
    harness: Harness,
    rng: SimRng,
    application: Application,
    harmless: u64,
    /// What `plan` has said of harmless changes.
    false_alarms: Vec<String>,
    /// The tier whose program has stopped answering for no reason in the cluster.
    failing_alone: Option<&'static str>,
    /// Whether a container that crashes is started again, after a growing pause.
    backs_off: bool,
    has_late_image: bool,
}

impl Stage {
    /// With nodes, and with the application installed.
    async fn new(rng: SimRng, application: Application) -> Self {
        let cluster = SimCluster::new(SEED, 1, None, NODE_GRACE_S, Incarnations::default());
        let stage = Self {
            harness: Harness::from_cluster(cluster, 0).await,
            rng,
            application,
            harmless: 0,
            false_alarms: Vec::new(),
            failing_alone: None,
            backs_off: false,
            has_late_image: false,
        };
        node::register(&stage).await;
        stage
            .submit("deployer", "apply", &stage.application.objects)
            .await;
        stage.settle().await;
        stage
    }

    async fn get(&self, path: &str) -> Value {
        self.send("reader", Method::GET, path, &Value::Null).await
    }

    async fn send(&self, user: &str, method: Method, path: &str, body: &Value) -> Value {
        done(
            self.harness
                .call_as(user, 0, method, path, Some(body).filter(|it| !it.is_null()))
                .await,
        )
    }

    /// `route` is `apply` or `plan`.
    async fn submit(&self, user: &str, route: &str, objects: &[Value]) -> Value {
        let files = Vec::from_iter(
            objects
                .iter()
                .map(|it| json!({"name": "generated", "text": it.to_string()})),
        );
        let path = format!("/reckon/v1/{route}?namespace=shop&force=true&fieldManager={user}");
        self.send(user, Method::POST, &path, &json!({"files": files}))
            .await
    }

    async fn settle(&self) {
        for _ in 0..100 {
            sleep(Duration::from_millis(300)).await;
            if !node::report(self).await {
                return sleep(Duration::from_millis(700)).await;
            }
        }
        panic!("the pods never settle");
    }

    /// With `guilty`, of that object if it exists. Only a change before the fault may replace the pods of another.
    async fn harmless_change(&mut self, guilty: Option<&Value>, is_before: bool) {
        self.harmless += 1;
        let mut own = None;
        if let Some(guilty) = guilty
            && let crate::workload::Answer::Done(live) = self
                .harness
                .call(0, Method::GET, &path_of(guilty), None)
                .await
        {
            own = Some(harmless::of(&live, self.harmless));
        }
        let change = own.unwrap_or_else(|| {
            harmless::any(&self.rng, &self.application, self.harmless, is_before)
        });
        let (user, change) = (format!("bystander-{}", self.harmless), [change]);
        let plan = self.submit(&user, "plan", &change).await;
        if plan["counts"]["problems"] != 0 || !plan["incomplete"].is_null() {
            self.false_alarms
                .push(format!("{}: {}", change[0], plan["items"][0]));
        }
        self.submit(&user, "apply", &change).await;
        self.settle().await;
    }

    /// Returns the revision of the change.
    async fn inject(&mut self, user: &str, fault: &Fault) -> u64 {
        let guilty = &fault.object;
        let path = path_of(guilty);
        let before = self.harness.replica(0).view().revision;
        match &fault.edit {
            Edit::Apply(objects) => self.submit(user, "apply", objects).await,
            Edit::Patch(patch) => self.send(user, Method::PATCH, &path, patch).await,
            Edit::Delete => self.send(user, Method::DELETE, &path, &Value::Null).await,
        };
        self.application.spared.push(guilty.clone());
        let events = self
            .harness
            .replica(0)
            .store()
            .events(before + 1..=u64::MAX, 100)
            .unwrap();
        let is_own =
            |actor: &Actor| matches!(actor, Actor::User { user: name, .. } if name == user);
        let own = events.iter().find(|event| is_own(&event.envelope.actor));
        own.expect("the change has an event").revision()
    }

    async fn replace_pods(&self, victim: &str) {
        let restart = json!({"spec": {"template": {"metadata": {"annotations": {"kubectl.kubernetes.io/restartedAt": "now"}}}}});
        match self.rng.below(2) {
            0 => {
                self.send(
                    "restarter",
                    Method::PATCH,
                    &path_of(&application::named("Deployment", victim)),
                    &restart,
                )
                .await
            }
            _ => {
                self.send(
                    "restarter",
                    Method::DELETE,
                    &format!("/api/v1/namespaces/shop/pods?labelSelector=app%3D{victim}"),
                    &Value::Null,
                )
                .await
            }
        };
        self.settle().await;
    }

    async fn is_healthy(&self, tier: &str) -> bool {
        let view = self.harness.replica(0).view();
        let deployment = view.get(&Key::new("apps/deployments", "shop", tier));
        deployment.map(|it| it.to_value()).is_some_and(|it| {
            let available = it["status"]["availableReplicas"].as_i64().unwrap_or(0);
            available >= it["spec"]["replicas"].as_i64().unwrap()
                && it["status"]["unavailableReplicas"].is_null()
        })
    }
}
