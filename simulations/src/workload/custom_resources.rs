//! A user who defines a custom resource in two versions, writes objects that own each other, deletes the definition, and starts over.

use super::requester::Requester;
use super::{Answer, ClientLog};
use crate::cluster::SimCluster;
use crate::fakes::SimRng;
use crate::invariants::Violation;
use crate::invariants::acknowledged::Write;
use crate::objects::{NAMESPACE, WIDGETS, revision};
use eventstore::Key;
use futures::join;
use http::{Method, StatusCode};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::sleep;

const USER: &str = "extender";
const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const DEFINITION: &str = "widgets.example.com";
const VERSIONS: [&str; 2] = ["v1", "v2"];
const NAMES: u64 = 4;
const PAUSE_MS: (u64, u64) = (2_000, 10_000);
/// The number of writes between a definition's creation and its deletion.
const WRITES: (u64, u64) = (10, 50);

pub struct CustomResources {
    rng: SimRng,
    requester: Requester,
    client_log: ClientLog,
}

impl CustomResources {
    pub fn new(rng: SimRng, cluster: &SimCluster, client_log: ClientLog) -> Self {
        let requester = Requester::new(rng.clone(), cluster);
        Self {
            rng,
            requester,
            client_log,
        }
    }

    /// Runs until it is aborted.
    pub async fn run(self) {
        let path = format!("{DEFINITIONS}/{DEFINITION}");
        loop {
            let uid = self.define(&path).await;
            for _ in 0..self.rng.between(WRITES.0, WRITES.1) {
                self.write().await;
                self.pause().await;
            }
            // With the uid, a deletion that is applied late cannot hit the next definition.
            let options = json!({"preconditions": {"uid": uid}});
            loop {
                let racing = widget("racing");
                let collection = collection(VERSIONS[0]);
                let (deleted, _) = join!(
                    self.call(Method::DELETE, &path, &options),
                    self.call(Method::POST, &collection, &racing),
                );
                if let Answer::Refused(StatusCode::NOT_FOUND | StatusCode::CONFLICT, _) = deleted {
                    break;
                }
                self.pause().await;
            }
            self.client_log.lock().counts.definitions_deleted += 1;
        }
    }

    /// Returns the definition's uid once it is established.
    async fn define(&self, path: &str) -> Value {
        loop {
            match self.call(Method::GET, path, &Value::Null).await {
                Answer::Done(mut found) if is_established(&found) => {
                    return found["metadata"]["uid"].take();
                }
                Answer::Refused(StatusCode::NOT_FOUND, _) => {
                    self.call(Method::POST, DEFINITIONS, &definition()).await;
                }
                Answer::Done(_) | Answer::Refused(..) | Answer::Unknown => {}
            }
            self.pause().await;
        }
    }

    async fn write(&self) {
        let name = format!("widget-{}", self.rng.below(NAMES));
        let path = format!("{}/{name}", collection(self.rng.one_of(&VERSIONS)));
        let marker = format!("marker-{}", self.rng.below(1 << 32));
        let patch = json!({"spec": {"marker": marker}});
        match self.call(Method::PATCH, &path, &patch).await {
            Answer::Done(widget) => {
                self.acknowledge(&widget, marker);
                match self.rng.below(4) {
                    0 => drop(self.call(Method::DELETE, &path, &Value::Null).await),
                    1 => self.create(dependent(&widget), "part").await,
                    _ => {}
                }
            }
            Answer::Refused(StatusCode::NOT_FOUND, _) => self.create(widget(&name), &marker).await,
            Answer::Refused(..) | Answer::Unknown => {}
        }
    }

    /// The definition is established, so even a server that lags must know it.
    async fn create(&self, mut widget: Value, marker: &str) {
        let version = self.rng.one_of(&VERSIONS);
        widget["apiVersion"] = json!(format!("example.com/{version}"));
        widget["spec"]["marker"] = json!(marker);
        match self.call(Method::POST, &collection(version), &widget).await {
            Answer::Done(widget) => self.acknowledge(&widget, marker.to_owned()),
            answer @ Answer::Refused(StatusCode::NOT_FOUND, _) => {
                let detail =
                    format!("a widget was refused under an established definition: {answer}");
                self.client_log
                    .violate(Violation::new("rejections are justified", detail));
            }
            Answer::Refused(..) | Answer::Unknown => {}
        }
    }

    fn acknowledge(&self, widget: &Value, marker: String) {
        let name = types::json::text(&widget["metadata"]["name"]);
        let mut records = self.client_log.lock();
        records.counts.custom_writes += 1;
        records.acknowledged.writes.push(Write {
            key: Key::new(WIDGETS, NAMESPACE, name),
            revision: revision(widget),
            marker: Some(marker),
        });
    }

    async fn call(&self, method: Method, path: &str, body: &Value) -> Answer {
        let answer = self.requester.once(USER, method, path, body).await;
        if let Answer::Refused(StatusCode::BAD_REQUEST | StatusCode::UNPROCESSABLE_ENTITY, _) =
            answer
        {
            let detail = format!("a valid request to {path} was answered with {answer}");
            self.client_log
                .violate(Violation::new("rejections are justified", detail));
        }
        answer
    }

    async fn pause(&self) {
        let pause = self.rng.between(PAUSE_MS.0, PAUSE_MS.1);
        sleep(Duration::from_millis(pause)).await;
    }
}

fn collection(version: &str) -> String {
    format!("/apis/example.com/{version}/namespaces/{NAMESPACE}/widgets")
}

fn is_established(definition: &Value) -> bool {
    let mut conditions = types::json::items(&definition["status"]["conditions"]).iter();
    conditions.any(|condition| condition["type"] == "Established" && condition["status"] == "True")
}

fn definition() -> Value {
    let spec = json!({"type": "object", "properties": {"marker": {"type": "string"}, "size": {"type": "integer", "default": 1}}});
    let schema = json!({"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}});
    let version = |name| json!({"name": name, "served": true, "storage": name == VERSIONS[0], "schema": schema});
    json!({
        "metadata": {"name": DEFINITION},
        "spec": {"group": "example.com", "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"}, "versions": VERSIONS.map(version)},
    })
}

fn widget(name: &str) -> Value {
    json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": name}, "spec": {}})
}

/// A widget that the garbage collector deletes after its owner.
fn dependent(owner: &Value) -> Value {
    let (name, uid) = (&owner["metadata"]["name"], &owner["metadata"]["uid"]);
    let mut part = widget(&format!("{}-part", types::json::text(name)));
    part["metadata"]["ownerReferences"] = json!([{"apiVersion": "example.com/v1", "kind": "Widget", "name": name, "uid": uid, "controller": true}]);
    part
}
