//! The webhook authorizer: sends a SubjectAccessReview to a remote service, and caches its answer.

mod review;

use async_trait::async_trait;
use bytes::Bytes;
use cel::authorization::Condition;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, timeout};
use types::access::{Access, Decision, User};

const MAX_CACHED: usize = 8_192;
/// A client chooses most of a question's content, so a longer one is not cached.
const MAX_CACHED_BYTES: usize = 10_000;

#[async_trait]
pub trait ReviewClient: Send + Sync {
    /// Posts a review, and returns the body of a successful answer. The caller limits the time by dropping the future.
    async fn post(&self, review: Bytes) -> Result<Bytes, String>;
}

pub struct Settings {
    pub name: String,
    /// `v1` or `v1beta1`.
    pub version: String,
    pub timeout: Duration,
    /// Zero disables the cache for such answers.
    pub authorized_ttl: Duration,
    pub unauthorized_ttl: Duration,
    /// The failure policy: `Deny`, or else `NoOpinion`.
    pub denies_on_failure: bool,
    pub conditions: Vec<Condition>,
}

pub struct Webhook {
    settings: Settings,
    client: Box<dyn ReviewClient>,
    /// By the review's spec, with the time of expiry.
    cache: Mutex<BTreeMap<String, (Instant, Answer)>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Answer {
    pub decision: Decision,
    pub error: Option<String>,
}

impl Webhook {
    pub fn new(settings: Settings, client: Box<dyn ReviewClient>) -> Self {
        Self {
            settings,
            client,
            cache: Mutex::default(),
        }
    }

    /// The answer that the match conditions or the cache give. None if the service must be asked.
    pub(super) fn answer_now(&self, user: &User, access: &Access) -> Option<Answer> {
        let spec = review::spec(user, access);
        match self.matches(&spec) {
            Ok(true) => {}
            Ok(false) => {
                let decision = Decision::NoOpinion(String::new());
                return Some(Answer {
                    decision,
                    error: None,
                });
            }
            Err(error) => return Some(self.failure(&error)),
        }
        let cached = self.cache().get(&spec.to_string()).cloned();
        cached.and_then(|(expiry, answer)| (Instant::now() < expiry).then_some(answer))
    }

    pub(super) async fn ask(&self, user: &User, access: &Access) -> Answer {
        let (settings, spec) = (&self.settings, review::spec(user, access));
        let call = async {
            let request = review::request(&spec, &settings.version).to_string();
            review::answer(&self.client.post(request.into()).await?, &settings.version)
        };
        let late = |_| Err(format!("no answer within {:?}", settings.timeout));
        match timeout(settings.timeout, call).await.unwrap_or_else(late) {
            Ok(answer) => {
                self.remember(spec.to_string(), &answer);
                answer
            }
            Err(error) => {
                tracing::warn!(
                    name = settings.name,
                    error,
                    "failed to call an authorization webhook"
                );
                self.failure(&error)
            }
        }
    }

    /// A condition that is false outweighs the errors of the others.
    fn matches(&self, spec: &Value) -> Result<bool, String> {
        let mut errors = Vec::new();
        for condition in &self.settings.conditions {
            match condition.evaluate(spec) {
                Ok(true) => {}
                Ok(false) => return Ok(false),
                Err(error) => errors.push(error),
            }
        }
        if errors.is_empty() {
            Ok(true)
        } else {
            Err(admission::rbac::aggregate(&errors))
        }
    }

    fn failure(&self, error: &str) -> Answer {
        Answer {
            decision: if self.settings.denies_on_failure {
                Decision::Deny(String::new())
            } else {
                Decision::NoOpinion(String::new())
            },
            error: Some(format!(
                "authorization webhook {:?}: {error}",
                self.settings.name
            )),
        }
    }

    fn remember(&self, question: String, answer: &Answer) {
        let ttl = if answer.decision.is_allowed() {
            self.settings.authorized_ttl
        } else {
            self.settings.unauthorized_ttl
        };
        let now = Instant::now();
        let Some(expiry) = now.checked_add(ttl) else {
            return;
        };
        if ttl.is_zero() || question.len() > MAX_CACHED_BYTES {
            return;
        }
        let mut cache = self.cache();
        if cache.len() >= MAX_CACHED {
            // The half that expires first goes, so this pass is rare.
            let mut expiries = Vec::from_iter(cache.values().map(|(expiry, _)| *expiry));
            let median = *expiries.select_nth_unstable(MAX_CACHED / 2).1;
            cache.retain(|_, (expiry, _)| *expiry > median);
        }
        cache.insert(question, (expiry, answer.clone()));
    }

    fn cache(&self) -> MutexGuard<'_, BTreeMap<String, (Instant, Answer)>> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests;
