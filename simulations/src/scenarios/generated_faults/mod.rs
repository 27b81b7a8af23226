//! Generates an application of several tiers, breaks one thing that it needs among ten harmless changes, and asks `why` and `plan`.
//! `node` decides what works by a model of the programs, which shares no code with the diagnosis. There are no logs to read.

mod application;
mod faults;
mod harmless;
mod node;

use std::time::Duration;

use http::Method;
use serde_json::{Value, json};
use tokio::time::sleep;
use types::json::{items, text};

use super::{Harness, SEED, done, run_scenario};
use crate::cluster::SimCluster;
use crate::fakes::SimRng;
use crate::invariants::leaks::Incarnations;
use application::{Application, path_of};
use faults::Edit;

/// No agent keeps the nodes alive.
const NODE_GRACE_S: u64 = 86_400;

struct Stage {
    harness: Harness,
    rng: SimRng,
    application: Application,
    harmless: u64,
    /// What `plan` has said of harmless changes.
    false_alarms: Vec<String>,
}

impl Stage {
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

    async fn inject(&mut self, guilty: &Value, edit: &Edit) {
        match edit {
            Edit::Apply(objects) => self.submit("culprit", "apply", objects).await,
            Edit::Patch(patch) => {
                self.send("culprit", Method::PATCH, &path_of(guilty), patch)
                    .await
            }
            Edit::Delete => {
                self.send("culprit", Method::DELETE, &path_of(guilty), &Value::Null)
                    .await
            }
        };
        self.application.spared = guilty.clone();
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
        let deployment = self
            .send(
                "reader",
                Method::GET,
                &path_of(&application::named("Deployment", tier)),
                &Value::Null,
            )
            .await;
        deployment["status"]["availableReplicas"]
            .as_i64()
            .unwrap_or(0)
            >= deployment["spec"]["replicas"].as_i64().unwrap()
            && deployment["status"]["unavailableReplicas"].is_null()
    }
}

#[derive(Default)]
struct Score {
    first: u64,
    causes: u64,
    errors: Vec<String>,
}

async fn run(seed: u64, score: &mut Score) {
    let harness = Harness::from_cluster(
        SimCluster::new(SEED, 1, None, NODE_GRACE_S, Incarnations::default()),
        0,
    )
    .await;
    let rng = SimRng::new(seed, 1);
    let application = Application::draw(&rng);
    let mut sorts = faults::all(&application);
    let (sort, guilty, edit) = sorts.swap_remove(seed as usize % sorts.len());
    let mut stage = Stage {
        harness,
        rng,
        application,
        harmless: 0,
        false_alarms: Vec::new(),
    };
    node::register(&stage).await;
    stage
        .submit("deployer", "apply", &stage.application.objects)
        .await;
    stage.settle().await;
    let own_at = stage.rng.below(5);
    for count in 0..5 {
        stage
            .harmless_change((count == own_at).then_some(&guilty), true)
            .await;
    }
    let (front, victim) = (stage.application.tiers[0], stage.application.victim());
    assert!(
        stage.is_healthy(front).await,
        "seed {seed}: the application never worked"
    );
    stage.inject(&guilty, &edit).await;
    // The node reports only afterwards, so this one lies between the fault and most symptoms.
    stage.harmless_change(None, false).await;
    if stage.is_healthy(front).await && stage.is_healthy(victim).await {
        stage.replace_pods(victim).await;
    }
    for count in 0..4 {
        stage
            .harmless_change((count == 1).then_some(&guilty), false)
            .await;
    }
    let asked = if stage.is_healthy(front).await {
        victim
    } else {
        front
    };
    assert!(
        !stage.is_healthy(asked).await,
        "seed {seed}: {sort} broke nothing"
    );
    let answer = stage
        .send(
            "reader",
            Method::GET,
            &format!(
                "/reckon/v1/why?resource=apps/deployments&namespace=shop&name={asked}&diagnose=true"
            ),
            &Value::Null,
        )
        .await;
    score.errors.extend(
        stage
            .false_alarms
            .iter()
            .map(|it| format!("seed {seed}, {sort}: plan objects to {it}")),
    );
    score.add(&format!("seed {seed}, {sort}"), &answer["diagnosis"]);
}

impl Score {
    fn add(&mut self, case: &str, diagnosis: &Value) {
        let (causes, is_right) = (items(&diagnosis["causes"]), |it: &Value| {
            it["change"]["actor"]["name"] == "culprit"
        });
        let path = items(&diagnosis["path"])
            .iter()
            .map(|it| text(&it["key"]["name"]).to_owned());
        let named = causes.iter().map(|it| {
            json!([
                it["certainty"],
                it["change"]["actor"]["name"],
                it["change"]["key"]["resource"],
                it["change"]["diff"][0]["path"],
                it["evidence"]
            ])
            .to_string()
        });
        let told = format!("{case}: {}", Vec::from_iter(path.chain(named)).join(" "));
        let is_first = causes.first().is_some_and(is_right);
        println!("{} {told}", if is_first { "right" } else { "missed" });
        self.first += u64::from(is_first);
        self.causes += u64::from(is_first && causes[0]["certainty"] == "recorded");
        self.errors.extend(
            causes
                .iter()
                .any(|it| it["certainty"] == "recorded" && !is_right(it))
                .then(|| format!("a wrong cause in {told}")),
        );
    }
}

fn check(seeds: std::ops::Range<u64>) {
    let (mut score, count) = (Score::default(), seeds.end - seeds.start);
    seeds.for_each(|seed| run_scenario(run(seed, &mut score)));
    println!(
        "{} of {count} name the change first, {} of them as the cause",
        score.first, score.causes
    );
    assert!(score.errors.is_empty(), "{}", score.errors.join("\n"));
    assert!(score.first * 10 >= count * 9 && score.causes > 0);
}

#[test]
fn why_finds_each_sort_of_fault() {
    check(0..faults::all(&Application::draw(&SimRng::new(0, 1))).len() as u64);
}

#[test]
#[ignore = "long"]
fn full_why_finds_270_of_300_faults() {
    check(1_000..1_300);
}
