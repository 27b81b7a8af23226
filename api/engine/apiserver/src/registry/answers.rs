//! What webhooks have answered to one writer, so that writes which are admitted again need no second call.
//!
//! An answer is reused only for the same question. A second attempt would normally differ in its generated names and its times, so
//! [`Answers::pin`] gives every attempt the same clock and the same random numbers.

use super::Registry;
use super::webhook::{Response, Webhook};
use admission::Random;
use admission::write::Environment;
use eventstore::{Digest, Time};
use kinds::kind::Kind;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use tokio::time::Instant;

/// No further answer is kept once those of one writer are this large.
const MAX_KEPT_BYTES: usize = 8 << 20;
/// What an answer costs besides its body.
const ENTRY_BYTES: usize = 256;
/// Metadata that may differ between two attempts at the same write.
const UNSTABLE_FIELDS: [&str; 3] = ["managedFields", "creationTimestamp", "resourceVersion"];

pub(super) type Answer = Result<Arc<Response>, CallFailure>;

#[derive(Clone, Debug)]
pub(super) struct CallFailure {
    pub why: String,
    /// The write's own deadline has passed, so it ends whatever the `failurePolicy`.
    pub is_past_deadline: bool,
}

/// The digest of a webhook and of what it is asked.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Question([u8; 32]);

/// It allocates nothing until it is used.
#[derive(Default)]
pub struct Answers {
    /// For conversion webhooks.
    deadline: Option<Instant>,
    pinned: OnceLock<Pinned>,
    kept: Mutex<Kept>,
}

struct Pinned {
    now: Time,
    random: Random,
    /// The number of the write, and below it the count of its random numbers.
    position: Arc<AtomicU64>,
}

#[derive(Default)]
struct Kept {
    answers: BTreeMap<Question, Answer>,
    bytes: usize,
    /// One for each resource with a conversion webhook. It holds that webhook's answers.
    converting: Vec<Kind>,
}

impl Answers {
    pub fn until(deadline: Instant) -> Self {
        Self {
            deadline: Some(deadline),
            ..Self::default()
        }
    }

    /// Gives `env` the clock and the random numbers of the first attempt, if the cluster has webhooks.
    pub fn pin(&self, env: &mut Environment) {
        if !env.dynamic.has_webhooks {
            return;
        }
        let pinned = self.pinned.get_or_init(|| {
            let (seed, position) = (env.random.uid(), Arc::new(AtomicU64::new(0)));
            let counter = position.clone();
            let next = move || {
                let count = counter.fetch_add(1, Ordering::Relaxed).to_be_bytes();
                let Digest(bytes) = Digest::of(&[seed.as_bytes(), &count]);
                u64::from_be_bytes(std::array::from_fn(|index| bytes[index]))
            };
            Pinned {
                now: env.now,
                random: Random::new(next),
                position,
            }
        });
        (env.now, env.random) = (pinned.now, pinned.random.clone());
    }

    /// Starts the random numbers of an attempt's write number `index`, so that they do not depend on how many earlier writes took.
    pub fn begin_write(&self, index: usize) {
        if let Some(pinned) = self.pinned.get() {
            pinned
                .position
                .store((index as u64) << 32, Ordering::Relaxed);
        }
    }

    pub(super) fn get(&self, question: Question) -> Option<Answer> {
        self.kept().answers.get(&question).cloned()
    }

    /// `bytes`: the size of the answer's body.
    pub(super) fn keep(&self, question: Question, answer: &Answer, bytes: usize) {
        let mut kept = self.kept();
        if kept.bytes < MAX_KEPT_BYTES {
            kept.bytes += bytes + ENTRY_BYTES;
            kept.answers.insert(question, answer.clone());
        }
    }

    /// `kind` with a way to its conversion webhook, if it has one, also if it is pinned to a version.
    pub(super) fn converting(&self, registry: &Registry, kind: &Kind) -> Kind {
        if kind.webhook().is_none() {
            return kind.clone();
        }
        let mut kept = self.kept();
        let known = kept
            .converting
            .iter()
            .find(|known| known.is_same_resource(kind));
        if let Some(known) = known.and_then(|known| known.in_version(kind.version())) {
            return known;
        }
        let converting = registry.with_conversions(kind, self.deadline, false);
        kept.converting.push(converting.clone());
        converting
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// `request`: an AdmissionRequest without its uid. Equal pods of one ReplicaSet are different questions.
    pub(super) fn question(&self, webhook: &Webhook, round: u8, request: &Value) -> Question {
        let position = self
            .pinned
            .get()
            .map(|pinned| pinned.position.load(Ordering::Relaxed));
        let write = position.unwrap_or_default() >> 32;
        let mut stable = request.clone();
        for object in ["/object/metadata", "/oldObject/metadata"] {
            if let Some(metadata) = stable.pointer_mut(object).and_then(Value::as_object_mut) {
                metadata.retain(|field, _| !UNSTABLE_FIELDS.contains(&field.as_str()));
            }
        }
        let asked = format!(
            "{} {} {write} {round} {stable}",
            webhook.revision, webhook.name
        );
        Question(Digest::of(&[asked.as_bytes()]).0)
    }
}
