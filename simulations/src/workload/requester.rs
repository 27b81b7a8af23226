//! Requests through any server, with retries.

use super::{ANSWER_TIMEOUT, Answer};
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
    client: Option<&'static str>,
    timeout: Duration,
}

impl Requester {
    pub fn new(rng: SimRng, cluster: &SimCluster) -> Self {
        Self {
            rng,
            frontends: cluster.frontends.clone(),
            net: cluster.net.clone(),
            client: None,
            timeout: ANSWER_TIMEOUT,
        }
    }

    /// A client with this User-Agent, which waits this long for an answer.
    #[must_use]
    pub fn with_client(self, name: &'static str, timeout: Duration) -> Self {
        Self {
            client: Some(name),
            timeout,
            ..self
        }
    }

    /// Sends one request to a random member. A null `body` sends none.
    pub async fn once(&self, user: &str, method: Method, path: &str, body: &Value) -> Answer {
        let servers = self.frontends.members();
        let Some(server) = self.rng.pick(&servers) else {
            return Answer::Unknown;
        };
        let body = (!body.is_null()).then_some(body);
        let Some(mut request) = super::request(&self.frontends, method, path, body) else {
            return Answer::Unknown;
        };
        request.headers_mut().extend(self.client.map(|name| {
            (
                http::header::USER_AGENT,
                http::HeaderValue::from_static(name),
            )
        }));
        let response = super::send(&self.frontends, &self.net, user, server, request);
        timeout(self.timeout, response)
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
