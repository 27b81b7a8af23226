//! Requests through any server, with retries.

use super::{ANSWER_TIMEOUT, Answer, ask};
use crate::cluster::{Fronts, SimCluster};
use crate::fakes::{SimNet, SimRng};
use http::Method;
use serde_json::Value;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Between two tries of one thing.
const RETRY: Duration = Duration::from_secs(1);
/// Tries before it lets a thing be: a removal that would leave no majority is refused as long as that is so.
const TRIES: u32 = 60;

#[derive(Clone)]
pub struct Asks {
    rng: SimRng,
    fronts: Fronts,
    net: SimNet,
}

impl Asks {
    pub fn new(rng: SimRng, cluster: &SimCluster) -> Self {
        Self {
            rng,
            fronts: cluster.fronts.clone(),
            net: cluster.net.clone(),
        }
    }

    /// Through one of the servers, whichever. `body`: null for none.
    pub async fn once(&self, who: &str, method: Method, path: &str, body: &Value) -> Answer {
        let servers = self.fronts.members();
        let Some(server) = self.rng.pick(&servers) else {
            return Answer::Unknown;
        };
        let body = (!body.is_null()).then_some(body);
        let asked = ask(&self.fronts, &self.net, who, server, method, path, body);
        timeout(ANSWER_TIMEOUT, asked)
            .await
            .unwrap_or(Answer::Unknown)
    }

    /// Again and again until `done` makes something of an answer.
    pub async fn until<T>(
        &self,
        who: &str,
        (method, path, body): (Method, &str, Value),
        done: impl Fn(Answer) -> Option<T>,
    ) -> Option<T> {
        for _ in 0..TRIES {
            let answer = self.once(who, method.clone(), path, &body).await;
            tracing::debug!(path, %answer, "operator request");
            if let Some(done) = done(answer) {
                return Some(done);
            }
            sleep(RETRY).await;
        }
        None
    }
}
