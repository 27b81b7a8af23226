//! One drawn mistake under an operator, and its repair by undo or restore. Exit code 0 must mean that the objects are back, any other
//! result must offer commands that lead there, and the volume must keep its data throughout.

mod operator;

use std::sync::Arc;
use std::time::Duration;

use eventstore::{Key, Object};
use eventstore_disk::Store;
use http::{Method, StatusCode};
use serde_json::{Value, json};
use tokio::time::sleep;
use types::json::{items, text};
use types::local_volume::{LocalVolume, State};

use crate::FaultCounts;
use crate::cluster::SimCluster;
use crate::fakes::SimRng;
use crate::invariants::Violation;
use crate::workload::Answer;
use crate::workload::requester::{OPERATOR, Requester};

const SHOP: &str = "/api/v1/namespaces/shop";
const USER: &str = "careless";
const CLIENTS: [&str; 5] = [
    "kubectl/v1.36.0",
    "Go-http-client/2.0",
    "fleet-db/1",
    "python-requests/2",
    "Mozilla/5.0",
];
const SECOND: Duration = Duration::from_secs(1);
/// Results with questions or cures before one must have the exit code 0.
const MAX_ROUNDS: usize = 5;

fn violation(detail: impl ToString) -> Violation {
    Violation::new("exit code 0 means that it is back", detail.to_string())
}

struct Scene {
    requester: Requester,
    store: Store,
    counts: FaultCounts,
    /// The volume, its claim, the Database and a ConfigMap before the mistake.
    objects: Vec<Arc<Object>>,
}

/// The cluster must be healthy.
pub async fn check(cluster: &SimCluster, rng: SimRng) -> Result<FaultCounts, Violation> {
    let client =
        || Requester::new(rng.clone(), cluster).with_client(rng.one_of(&CLIENTS), 120 * SECOND);
    let store = cluster
        .alive()
        .next()
        .ok_or_else(|| violation("no server is running"))?
        .2
        .replica
        .store()
        .clone();
    let (mut scene, pause) = (
        Scene {
            requester: client(),
            store,
            counts: FaultCounts::default(),
            objects: Vec::new(),
        },
        SECOND * rng.one_of(&[0, 6, 6, 20]),
    );
    let operator = tokio::spawn(operator::run(client(), pause));
    let result = scene.play(&rng, pause).await;
    operator.abort();
    result.map(|()| scene.counts)
}

impl Scene {
    async fn play(&mut self, rng: &SimRng, pause: Duration) -> Result<(), Violation> {
        self.prepare().await?;
        let moment = self.store.view().revision;
        let (steady_ms, jitter_ms) = (rng.one_of(&[0, 300, 1_000]), rng.one_of(&[0, 1_000]));
        for turn in 0..6 {
            self.send(
                USER,
                Method::PATCH,
                &format!("{SHOP}/configmaps/settings"),
                json!({"data": {"turn": turn.to_string()}}),
            )
            .await?;
            sleep(Duration::from_millis(steady_ms + rng.between(0, jitter_ms))).await;
        }
        let mistake = rng.below(6);
        let deleted = match mistake {
            0 => vec![format!(
                "/api/v1/persistentvolumes/{}",
                self.objects[0].key.name
            )],
            1 => vec![
                format!("{}/data", operator::CLAIMS),
                format!("{SHOP}/pods/db-0"),
            ],
            2 => vec![SHOP.to_owned()],
            _ => vec![format!("{}/db", operator::DATABASES)],
        };
        for path in &deleted {
            self.send(USER, Method::DELETE, path, Value::Null).await?;
        }
        sleep(SECOND * rng.one_of(&[0, 3, 3, 12])).await;
        let (undo, restore) = (
            json!({"undo": {"user": USER, "since": (moment + 1).to_string()}}),
            json!({"at": moment.to_string(), "namespace": "shop"}),
        );
        self.repair(if mistake == 0 || rng.below(3) > 0 {
            undo
        } else {
            restore.clone()
        })
        .await?;
        sleep(pause + 3 * SECOND).await;
        // Only an operator whose pause outlasts the watch may delete something after an exit code 0.
        if pause > 10 * SECOND {
            self.repair(restore).await?;
        }
        self.check_back(self.store.view().revision, &json!(deleted))?;
        self.check_data()
    }

    async fn prepare(&mut self) -> Result<(), Violation> {
        let named = |name: &str| json!({"metadata": {"name": name}});
        for (path, object) in [
            ("/api/v1/namespaces", named("shop")),
            (
                "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
                operator::definition(),
            ),
            (&format!("{SHOP}/configmaps"), named("settings")),
            (
                operator::DATABASES,
                json!({"apiVersion": "example.com/v1", "kind": "Database", "metadata": {"name": "db"}}),
            ),
        ] {
            self.send(OPERATOR, Method::POST, path, object).await?;
        }
        let runs = |answer| {
            matches!(answer, Answer::Done(pod) if pod["status"]["phase"] == "Running").then_some(())
        };
        self.requester
            .until(
                OPERATOR,
                (Method::GET, &format!("{SHOP}/pods/db-0"), Value::Null),
                runs,
            )
            .await
            .ok_or_else(|| violation("the database does not start"))?;
        sleep(SECOND).await;
        let view = self.store.view();
        let get = |resource: &str, namespace: &str, name: &str| {
            view.get(&Key::new(resource, namespace, name))
                .cloned()
                .ok_or_else(|| violation(format!("{name} is missing")))
        };
        let claim = get("persistentvolumeclaims", "shop", "data")?;
        self.objects = vec![
            get(
                "persistentvolumes",
                "",
                text(&claim.to_value()["spec"]["volumeName"]),
            )?,
            claim,
            get("example.com/databases", "shop", "db")?,
            get("configmaps", "shop", "settings")?,
        ];
        Ok(())
    }

    async fn send(
        &self,
        user: &str,
        method: Method,
        path: &str,
        body: Value,
    ) -> Result<Value, Violation> {
        let last = |answer| match answer {
            Answer::Done(value) => Some(Ok(value)),
            Answer::Refused(StatusCode::NOT_FOUND | StatusCode::SERVICE_UNAVAILABLE, _) => None,
            other => Some(Err(violation(format!("{path}: {other}")))),
        };
        self.requester
            .until(user, (method, path, body), last)
            .await
            .unwrap_or_else(|| Err(violation(format!("{path} is not served"))))
    }

    /// Answers each question with yes, and runs each cure.
    async fn repair(&mut self, request: Value) -> Result<(), Violation> {
        let (mut requests, mut results) = (vec![request], Vec::new());
        self.counts.repairs += 1;
        for _ in 0..MAX_ROUNDS {
            for request in requests {
                results.push(
                    self.send(OPERATOR, Method::POST, "/reckon/v1/restore", request)
                        .await?,
                );
            }
            let Some(last) = results.last_mut() else {
                break;
            };
            last["items"].take();
            if last["exitCode"] == 0 {
                let written = items(&last["revisions"]).last().and_then(Value::as_u64);
                sleep(SECOND).await;
                return self.check_back(
                    written.unwrap_or(self.store.view().revision),
                    &json!(results),
                );
            }
            let offered = items(&last["questions"])
                .first()
                .map_or(items(&last["cures"]), |it| std::slice::from_ref(&it["yes"]));
            requests = offered.iter().map(|it| it["request"].clone()).collect();
            self.counts.cures += requests.len() as u64;
        }
        Err(violation(format!(
            "the offered commands do not bring it back: {}",
            json!(results)
        )))
    }

    fn check_back(&self, revision: u64, context: &Value) -> Result<(), Violation> {
        let essence = |it: &Object| {
            let value = it.to_value();
            (
                it.is_terminating(),
                json!([value["spec"]["volumeName"], value["data"]]),
                (it.key.resource != "persistentvolumeclaims").then(|| it.uid()),
            )
        };
        for was in &self.objects {
            let is = self
                .store
                .object_at(&was.key, revision)
                .map_err(violation)?
                .as_deref()
                .map(essence);
            if is != Some(essence(was)) {
                return Err(violation(format!(
                    "{} is {is:?} at revision {revision}, after {context}",
                    was.key
                )));
            }
        }
        Ok(())
    }

    fn check_data(&self) -> Result<(), Violation> {
        for change in self
            .store
            .history(&self.objects[0].key, None, 1_000)
            .map_err(violation)?
        {
            let state = change
                .after
                .and_then(|it| LocalVolume::read(&it.to_value()))
                .map(|it| it.state);
            if !matches!(state, Some(State::Requested | State::Present)) {
                return Err(Violation::new(
                    "no volume's data is lost",
                    format!("it is {state:?} at revision {}", change.revision),
                ));
            }
        }
        Ok(())
    }
}
