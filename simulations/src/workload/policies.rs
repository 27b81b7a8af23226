//! An operator who replaces the retention policy from time to time, as `reckon retention set` does.
//!
//! `invariants::retained` and `invariants::complete` judge what is pruned.

use super::requester::{OPERATOR, Requester};
use super::{Answer, ClientLog};
use crate::cluster::SimCluster;
use crate::fakes::SimRng;
use crate::invariants::Violation;
use eventstore::Retain;
use http::{Method, StatusCode};
use serde_json::{Map, Value, json};
use std::time::Duration;
use tokio::time::sleep;

const PATH: &str = "/reckon/v1/retention";
const RESOURCES: [&str; 4] = ["events", "leases", "configmaps", "pods"];
const PAUSE_MS: (u64, u64) = (100_000, 300_000);
/// 0 is no bound. The others hold at least as many revisions as [`ALL`] does.
const MAX_BYTES: [u64; 4] = [0, 0, 1 << 20, 2 << 20];
const RETRY: Duration = Duration::from_secs(5);

/// The ranges from which a retention is drawn. Those of objects are long enough for the checks to read each version first.
struct Ranges {
    /// The chance of no limit, in parts per million.
    forever_ppm: u64,
    age_s: (u64, u64),
    revisions: (u64, u64),
}

const ALL: Ranges = Ranges {
    forever_ppm: 350_000,
    age_s: (120, 300),
    revisions: (700, 1_500),
};
const RESOURCE: Ranges = Ranges {
    forever_ppm: 700_000,
    age_s: (60, 120),
    revisions: (400, 700),
};
const RENEWALS: Ranges = Ranges {
    forever_ppm: 100_000,
    age_s: (1, 30),
    revisions: (10, 200),
};

pub struct Policies {
    rng: SimRng,
    requester: Requester,
    client_log: ClientLog,
}

impl Policies {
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
        loop {
            let own = |resource: &str| (resource.to_owned(), self.draw(&RESOURCE));
            let resources = Map::from_iter(RESOURCES.map(own));
            let policy = json!({
                "all": self.draw(&ALL),
                "resources": resources,
                "renewals": self.draw(&RENEWALS),
                "maxBytes": self.rng.one_of(&MAX_BYTES),
            });
            self.set(&policy).await;
            let pause = self.rng.between(PAUSE_MS.0, PAUSE_MS.1);
            sleep(Duration::from_millis(pause)).await;
        }
    }

    /// Retries until the policy is accepted.
    async fn set(&self, policy: &Value) {
        loop {
            match self
                .requester
                .once(OPERATOR, Method::POST, PATH, policy)
                .await
            {
                Answer::Done(_) => break,
                answer @ Answer::Refused(
                    StatusCode::BAD_REQUEST | StatusCode::UNPROCESSABLE_ENTITY,
                    _,
                ) => {
                    let detail = format!("the policy {policy} was answered with {answer}");
                    self.client_log
                        .violate(Violation::new("rejections are justified", detail));
                }
                Answer::Refused(..) | Answer::Unknown => {}
            }
            sleep(RETRY).await;
        }
        tracing::info!(%policy, "set the retention policy");
        self.client_log.lock().counts.policies += 1;
    }

    fn draw(&self, ranges: &Ranges) -> Value {
        let between = |(min, max)| self.rng.between(min, max);
        let retain = if self.rng.happens(ranges.forever_ppm) {
            Retain::Forever
        } else if self.rng.happens(650_000) {
            Retain::AgeS(between(ranges.age_s))
        } else {
            Retain::Revisions(between(ranges.revisions))
        };
        json!(retain.to_string())
    }
}
