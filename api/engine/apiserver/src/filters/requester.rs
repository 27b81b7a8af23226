//! Gives admission the request's user, the authorizers and the audit annotations.

use super::authorization;
use crate::memory::RequestMemory;
use crate::state::ApiState;
use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;
use types::access::{Access, Decision, HeldRules, Requester, User};
use types::error::StatusError;

/// The annotations of one request's audit event.
pub(crate) type Annotations = Arc<Mutex<BTreeMap<String, String>>>;

/// What admission adds to a response's `Warning` headers outside a write's result.
pub(crate) type Warnings = Arc<Mutex<Vec<String>>>;
/// Further ones are dropped. The deletion of a collection may have some for each object.
const MAX_WARNINGS: usize = 100;

pub(crate) struct ApiRequester {
    pub waits: Waits,
    pub api: Arc<ApiState>,
    pub user: User,
    pub annotations: Annotations,
    pub warnings: Warnings,
    pub memory: Arc<RequestMemory>,
    pub questions: Mutex<Questions>,
}

/// What admission has asked that needs a call to a webhook. None until it is answered.
pub(crate) type Questions = BTreeMap<(User, Access), Option<Decision>>;

/// Questions that are recorded before they are answered. Further ones are recorded in the next attempt.
const MAX_OPEN_QUESTIONS: usize = 64;

impl ApiRequester {
    fn questions(&self) -> MutexGuard<'_, Questions> {
        self.questions
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn open_questions(&self) -> Vec<(User, Access)> {
        let questions = self.questions();
        let open = questions.iter().filter(|(_, answer)| answer.is_none());
        open.map(|(question, _)| question.clone()).collect()
    }
}

impl Requester for ApiRequester {
    fn waited(&self, time: Duration) {
        self.waits.add(time);
    }

    fn user(&self) -> &User {
        &self.user
    }

    fn decide(&self, user: &User, access: &Access) -> Decision {
        let authorizers = self.api.security().authorizers.clone();
        if let Some(verdict) = authorizers.decide_now(self.api.replica(), user, access) {
            return verdict.into_decision();
        }
        let (mut questions, question) = (self.questions(), (user.clone(), access.clone()));
        if let Some(Some(answer)) = questions.get(&question) {
            return answer.clone();
        }
        if questions.values().filter(|answer| answer.is_none()).count() < MAX_OPEN_QUESTIONS {
            questions.insert(question, None);
        }
        authorization::unanswered()
    }

    fn rules(&self, namespace: &str) -> HeldRules {
        let authorizers = self.api.security().authorizers.clone();
        authorizers.rules(self.api.replica(), &self.user, namespace)
    }

    fn hold(&self, weight: usize) -> Result<(), StatusError> {
        self.memory.hold(weight)
    }

    fn has_webhook(&self) -> bool {
        self.api.security().authorizers.chain().has_webhook()
    }

    fn has_questions(&self) -> bool {
        self.questions().values().any(Option::is_none)
    }

    fn answer_questions(&self) -> BoxFuture<'_, ()> {
        let calls = self
            .open_questions()
            .into_iter()
            .map(|(user, access)| async move {
                let answer = authorization::decide_confirmed(&self.api, &user, &access).await;
                self.questions().insert((user, access), Some(answer));
            });
        let answered = futures::future::join_all(calls);
        Box::pin(async move {
            answered.await;
        })
    }

    fn warn(&self, new: Vec<String>) {
        let mut warnings = self.warnings.lock().unwrap_or_else(PoisonError::into_inner);
        for warning in new {
            if warnings.len() < MAX_WARNINGS && !warnings.contains(&warning) {
                warnings.push(warning);
            }
        }
    }

    fn annotate(&self, key: &str, value: String) {
        let annotations = self.annotations.lock();
        let mut annotations = annotations.unwrap_or_else(PoisonError::into_inner);
        annotations.insert(key.to_owned(), value);
    }
}

/// How long a request has waited in queues and for webhooks, and when its last wait ended.
#[derive(Clone, Default)]
pub(crate) struct Waits(Arc<Mutex<(Duration, Option<Instant>)>>);

impl Waits {
    /// For a wait that ends now. Waits that overlap count once.
    pub fn add(&self, time: Duration) {
        if let Ok(mut waits) = self.0.lock() {
            let new = waits
                .1
                .replace(Instant::now())
                .map_or(time, |ended| time.min(ended.elapsed()));
            waits.0 += new;
        }
    }

    pub fn total(&self) -> Duration {
        self.0.lock().map_or_default(|waits| waits.0)
    }
}
