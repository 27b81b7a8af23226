//! The server's way out to webhooks. The simulation and a fork have none.

use super::Registry;
use async_trait::async_trait;
use bytes::Bytes;
use kinds::kind::{ClientConfig, Conversions, Kind, WebhookCall, WebhookCaller};
use serde_json::Value;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The longest call of a conversion webhook, as in Kubernetes.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The same for a read of the past, which then returns the stored version.
const OPTIONAL_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_ANSWER_BYTES: usize = 32 << 20;

#[async_trait]
pub trait WebhookClient: Send + Sync {
    /// Posts JSON over HTTPS, and returns the body of a successful answer. The caller limits the time by dropping the future.
    async fn post(
        &self,
        config: &ClientConfig,
        body: Bytes,
        max_answer_bytes: usize,
    ) -> Result<Bytes, String>;

    /// The same for an admission webhook, with the credentials that are configured for it. It is told in the query parameter `timeout` how long the caller will wait.
    async fn post_admission(
        &self,
        config: &ClientConfig,
        body: Bytes,
        max_answer_bytes: usize,
        _timeout: Duration,
        _is_mutating: bool,
    ) -> Result<Bytes, String> {
        self.post(config, body, max_answer_bytes).await
    }
}

struct Caller {
    registry: Registry,
    timeout: Duration,
    deadline: Option<Instant>,
}

impl Registry {
    /// `kind` with a way to its conversion webhook, for one request. A watch has no deadline. `is_optional`: see [`Conversions`].
    pub fn converting(&self, kind: &Kind, deadline: Option<Instant>, is_optional: bool) -> Kind {
        if kind.calls_webhook() {
            self.with_conversions(kind, deadline, is_optional)
        } else {
            kind.clone()
        }
    }

    pub(super) fn with_conversions(
        &self,
        kind: &Kind,
        deadline: Option<Instant>,
        is_optional: bool,
    ) -> Kind {
        let caller = Caller {
            registry: self.clone(),
            timeout: if is_optional {
                OPTIONAL_TIMEOUT
            } else {
                TIMEOUT
            },
            deadline,
        };
        kind.with_conversions(Conversions::new(Box::new(caller), is_optional))
    }
}

impl WebhookCaller for Caller {
    fn call<'a>(&'a self, config: &'a ClientConfig, review: &'a Value) -> WebhookCall<'a> {
        Box::pin(async move {
            let client = self.registry.webhook_client();
            let client = client.ok_or("this server makes no outbound calls")?;
            let started = Instant::now();
            let limit = started + self.timeout;
            let limit = self.deadline.map_or(limit, |deadline| deadline.min(limit));
            let posting = client.post(config, review.to_string().into(), MAX_ANSWER_BYTES);
            let answer = timeout_at(limit, posting).await.map_err(|_| {
                format!("no answer within {:.0} s", (limit - started).as_secs_f32())
            })??;
            // A review wraps its objects in three levels.
            let answer = eventstore::json::parse(&answer, eventstore::json::MAX_DEPTH + 3);
            answer.map_err(|error| format!("the answer is not valid JSON: {error}"))
        })
    }

    fn new_uid(&self) -> String {
        self.registry.replica().ids().uuid().to_string()
    }
}
