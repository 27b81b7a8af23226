//! Leader election as in client-go: candidates renew one Lease, and take it from each other now and then.

use super::requester::Requester;
use super::{Answer, ClientLog};
use crate::cluster::SimCluster;
use crate::fakes::{EPOCH_MS, SimRng};
use crate::invariants::Violation;
use crate::invariants::acknowledged::Write;
use crate::objects::{NAMESPACE, revision};
use eventstore::{Key, LEASES, Time};
use http::{Method, StatusCode};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use types::json::text;

const COLLECTION: &str = "/apis/coordination.k8s.io/v1/namespaces/default/leases";
const NAME: &str = "leader";
const PAUSE_MS: (u64, u64) = (1_000, 4_000);
/// The chance that a candidate takes the Lease from its holder, in parts per million.
const TAKE_OVER_PPM: u64 = 80_000;
/// The chance that a renewal also sets a label, which makes it an ordinary write.
const LABEL_PPM: u64 = 50_000;

pub struct Candidate {
    name: String,
    rng: SimRng,
    requester: Requester,
    client_log: ClientLog,
    started: Instant,
    /// The newest version of the Lease that a server has shown to this candidate.
    seen: u64,
}

impl Candidate {
    pub fn new(index: u64, seed: u64, cluster: &SimCluster, client_log: ClientLog) -> Self {
        let rng = SimRng::new(seed, 500 + index);
        Self {
            name: format!("candidate-{index}"),
            requester: Requester::new(rng.clone(), cluster),
            rng,
            client_log,
            started: Instant::now(),
            seen: 0,
        }
    }

    /// Runs until it is aborted.
    pub async fn run(mut self) {
        let path = format!("{COLLECTION}/{NAME}");
        loop {
            let pause = self.rng.between(PAUSE_MS.0, PAUSE_MS.1);
            sleep(Duration::from_millis(pause)).await;
            match self.call(Method::GET, &path, &Value::Null).await {
                Answer::Done(lease) => {
                    self.check_not_stale(revision(&lease));
                    self.renew_or_take(&path, lease).await;
                }
                Answer::Refused(StatusCode::NOT_FOUND, _) => {
                    self.check_not_stale(0);
                    let spec = json!({"holderIdentity": "nobody", "renewTime": self.now()});
                    let lease = json!({"metadata": {"name": NAME}, "spec": spec});
                    self.write(Method::POST, COLLECTION, &lease).await;
                }
                Answer::Refused(..) | Answer::Unknown => {}
            }
        }
    }

    async fn renew_or_take(&mut self, path: &str, mut lease: Value) {
        lease["spec"]["renewTime"] = self.now();
        if text(&lease["spec"]["holderIdentity"]).starts_with(&self.name) {
            if self.rng.happens(LABEL_PPM) {
                lease["metadata"]["labels"] = json!({"read": self.seen.to_string()});
            }
            // A patch has no precondition, so it races with a change of the holder.
            let patch = json!({"spec": {"renewTime": self.now()}});
            let (method, body) = match self.rng.below(4) {
                0 => (Method::PATCH, patch),
                _ => (Method::PUT, lease),
            };
            let is_done = self.write(method, path, &body).await;
            self.client_log.lock().counts.renewals += u64::from(is_done);
        } else if self.rng.happens(TAKE_OVER_PPM) {
            // No identity is used twice, so a lost change cannot hide behind an earlier one.
            lease["spec"]["holderIdentity"] = json!(format!("{}-{}", self.name, self.seen));
            let is_done = self.write(Method::PUT, path, &lease).await;
            self.client_log.lock().counts.holder_changes += u64::from(is_done);
        }
    }

    /// Returns whether the write was acknowledged. History must then have its holder at its revision, even after it has expired.
    async fn write(&mut self, method: Method, path: &str, body: &Value) -> bool {
        let Answer::Done(lease) = self.call(method, path, body).await else {
            return false;
        };
        self.seen = revision(&lease);
        self.client_log.lock().acknowledged.writes.push(Write {
            key: Key::new(LEASES, NAMESPACE, NAME),
            revision: self.seen,
            marker: Some(lease["spec"]["holderIdentity"].to_string()),
        });
        true
    }

    /// Renewals are outside the digest chain, so no digest would show that a server has lost the newest one.
    fn check_not_stale(&mut self, read: u64) {
        if read < self.seen {
            let detail = format!(
                "{} read version {read} of the Lease after version {}",
                self.name, self.seen
            );
            self.client_log
                .violate(Violation::new("linearizable", detail));
        }
        self.seen = read;
    }

    fn now(&self) -> Value {
        let elapsed_ms = self.started.elapsed().as_millis() as i64;
        json!(Time::from_ms(EPOCH_MS + elapsed_ms).micro())
    }

    async fn call(&self, method: Method, path: &str, body: &Value) -> Answer {
        self.requester.once(&self.name, method, path, body).await
    }
}
