//! Requests through any server, with retries.

use super::{ANSWER_TIMEOUT, Answer, call};
use crate::cluster::{Frontends, SimCluster};
use crate::fakes::{SimNet, SimRng};
use http::Method;
use serde_json::Value;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The user name of operator requests.
pub const OPERATOR: &str = "operator";
/// The pause between two attempts.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Bounded, because some refusals last: a removal is refused for as long as it would leave no majority.
const MAX_ATTEMPTS: u32 = 60;

#[derive(Clone)]
pub struct Requester {
    rng: SimRng,
    frontends: Frontends,
    net: SimNet,
}

impl Requester {
    pub fn new(rng: SimRng, cluster: &SimCluster) -> Self {
        Self {
            rng,
            frontends: cluster.frontends.clone(),
            net: cluster.net.clone(),
        }
    }

    /// Sends one request to a random member. A null `body` sends none.
    pub async fn once(&self, user: &str, method: Method, path: &str, body: &Value) -> Answer {
        let servers = self.frontends.members();
        let Some(server) = self.rng.pick(&servers) else {
            return Answer::Unknown;
        };
        let body = (!body.is_null()).then_some(body);
        let response = call(&self.frontends, &self.net, user, server, method, path, body);
        timeout(ANSWER_TIMEOUT, response)
            .await
            .unwrap_or(Answer::Unknown)
    }

    /// Retries until `accept` returns a value. Returns `None` after `MAX_ATTEMPTS`.
    pub async fn until<T>(
        &self,
        user: &str,
        (method, path, body): (Method, &str, Value),
        accept: impl Fn(Answer) -> Option<T>,
    ) -> Option<T> {
        for _ in 0..MAX_ATTEMPTS {
            let answer = self.once(user, method.clone(), path, &body).await;
            tracing::debug!(path, %answer, "operator request");
            if let Some(value) = accept(answer) {
                return Some(value);
            }
            sleep(RETRY_DELAY).await;
        }
        None
    }
}
