//! Passes controllers' decisions through the write path.
//!
//! A round's decisions are admitted on the round's thread, over one overlay. A decision that a webhook handles leaves the round whole,
//! because its drafts depend on each other, and a task of its own collects the webhooks' answers. A later batch admits it again with
//! those answers, so that it is charged to the quotas as they are then.

use super::decision::{Admitted, AdmittedDraft, Answered, Decision, Source};
use admission::write::{Environment, Origin, Overlay, Prepared, Stage, Transaction};
use apiserver::registry::{Answers, Registry, WEBHOOKS_TIMEOUT, Webhooks};
use encoding::weight;
use eventstore::{Actor, Expectation, Expected, Key, Text, Time};
use futures::FutureExt;
use reconcilers::{Draft, Reconcilers, Refusal, Verb, World, namespace_of};
use std::collections::{BTreeMap, BTreeSet};
use std::panic::AssertUnwindSafe;
use std::time::Duration;
use tokio::time::Instant;
use types::definition::DEFINITIONS;
use types::write::Operation;

/// After this long a decision calls no webhook for a further draft. What was answered is proposed, and the key is decided again.
const CALLING_TIME: Duration = Duration::from_secs(10);
/// How long the webhooks of an Event may delay the writes beside it. After one that took so long, the decision's Events are dropped.
const EVENT_TIMEOUT: Duration = Duration::from_secs(2);

/// The weight of the objects that a batch writes or deletes for one namespace. A round cannot know it, because admission adds to objects.
/// A decision ends at the first draft past it, and its key is decided again.
const MAX_NAMESPACE_WEIGHT: usize = 96 << 20;

/// One admission of a decision.
struct Pass<'a> {
    mode: Mode<'a>,
    answers: &'a Answers,
    /// The position of the draft, and the number of its first write.
    draft: usize,
    write: usize,
    drops_events: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Mode<'a> {
    /// A write that needs a webhook defers the decision.
    Round,
    Call {
        until: Instant,
    },
    /// The decision ends before the first draft that lacks an answer.
    Resume {
        accepted: &'a BTreeSet<usize>,
    },
}

enum Failure {
    Conflict,
    Refused(Refusal),
    Deferred,
}

/// Decisions that are proposed together. Each sees the changes of those before it.
pub(crate) struct Batch {
    registry: Registry,
    env: Environment,
    term: u64,
    overlay: Overlay,
    admitted: Vec<Admitted>,
    /// Decisions that must wait for a webhook.
    deferred: Vec<Decision>,
    weights: BTreeMap<Text, usize>,
}

impl Batch {
    pub fn new(registry: &Registry, term: u64) -> Self {
        Self {
            env: registry.environment(Origin::Controller, &actor("leader", term)),
            overlay: Overlay::new(registry.view()),
            registry: registry.clone(),
            term,
            admitted: Vec::new(),
            deferred: Vec::new(),
            weights: BTreeMap::new(),
        }
    }

    /// Admits a decision without waiting, or defers it.
    pub fn admit(
        &mut self,
        decision: Decision,
        reconcilers: &Reconcilers,
        world: &World,
        now: Time,
    ) {
        // Admission consumes the drafts, so a copy is needed where it may be deferred.
        let may_convert = decision
            .drafts
            .iter()
            .flat_map(|it| &it.writes)
            .any(|it| it.1 == Operation::Migrate);
        let copy = (may_convert || self.env.dynamic.is_active()).then(|| decision.clone());
        let overlay = self.overlay.clone();
        let answers = Answers::default();
        match self
            .run(decision, Mode::Round, &answers)
            .now_or_never()
            .flatten()
        {
            Some(admitted) => self.push(admitted, reconcilers, world, now),
            None => {
                self.overlay = overlay;
                self.deferred.extend(copy);
            }
        }
    }

    /// Admits a deferred decision with its webhooks' answers.
    pub fn resume(
        &mut self,
        answered: Answered,
        reconcilers: &Reconcilers,
        world: &World,
        now: Time,
    ) {
        let (decision, env) = (&answered.decision, self.env.clone());
        answered.answers.pin(&mut self.env);
        let mode = Mode::Resume {
            accepted: &answered.accepted,
        };
        let admitted = self
            .run(decision.clone(), mode, &answered.answers)
            .now_or_never()
            .flatten();
        self.env = env;
        let mut admitted = admitted.unwrap_or_else(|| Admitted::conflict(decision.source.clone()));
        admitted.answered = Some(answered);
        self.push(admitted, reconcilers, world, now);
    }

    /// Adds an admitted decision, followed by its reconciler's report of a refusal.
    pub fn push(
        &mut self,
        admitted: Admitted,
        reconcilers: &Reconcilers,
        world: &World,
        now: Time,
    ) {
        let source = admitted.source.clone();
        let refusal = admitted.refusal.clone().filter(|_| !source.is_report);
        self.admitted.push(admitted);
        if let Some(refusal) = refusal {
            let drafts = reconcilers::report_refusal(
                reconcilers,
                source.reconciler,
                world,
                &source.key,
                &refusal,
                now,
            );
            let mut source = Source {
                is_report: true,
                ..source
            };
            source.cause.facts = eventstore::Facts {
                refused_by: refusal.by.map(|key| *key),
                ..Default::default()
            }
            .into();
            self.admit(Decision { source, drafts }, reconcilers, world, now);
        }
    }

    /// The admitted and the deferred decisions.
    pub fn finish(self) -> (Vec<Admitted>, Vec<Decision>) {
        (self.admitted, self.deferred)
    }

    /// Collects the answers for a deferred decision, by admitting it into a batch that is never proposed.
    pub async fn call_webhooks(mut self, decision: Decision) -> Answered {
        let (answers, until) = (Answers::default(), Instant::now() + CALLING_TIME);
        answers.pin(&mut self.env);
        self.run(decision.clone(), Mode::Call { until }, &answers)
            .await;
        Answered::new(decision, answers)
    }

    /// None if it must be deferred.
    async fn run(
        &mut self,
        decision: Decision,
        mode: Mode<'_>,
        answers: &Answers,
    ) -> Option<Admitted> {
        let Decision { source, drafts } = decision;
        self.env.actor = actor(source.reconciler, self.term);
        let mut admitted = Admitted {
            has_conflict: false,
            ..Admitted::conflict(source)
        };
        let mut pass = Pass {
            mode,
            answers,
            draft: 0,
            write: 0,
            drops_events: false,
        };
        let (mut writes, namespace) = (0, namespace_of(&admitted.source.key).clone());
        for (position, draft) in drafts.into_iter().enumerate() {
            (pass.draft, pass.write) = (position, writes);
            writes += draft.writes.len();
            match mode {
                Mode::Call { until } if Instant::now() > until => break,
                Mode::Resume { accepted } if accepted.contains(&position) => continue,
                _ => {}
            }
            if self.weights.get(&namespace) >= Some(&MAX_NAMESPACE_WEIGHT) {
                admitted.has_conflict = true;
                break;
            }
            // A panic would otherwise crash each leader in turn.
            let result =
                AssertUnwindSafe(self.admit_draft(admitted.source.reconciler, draft, &mut pass))
                    .catch_unwind()
                    .await;
            let panicked = |_| {
                Err(Failure::Refused(Refusal {
                    key: admitted.source.key.clone(),
                    verb: Verb::Update,
                    by: None,
                    message: "admission panicked; see the leader's log".to_owned(),
                }))
            };
            match result.unwrap_or_else(panicked) {
                Ok(None) => {}
                Ok(Some(mut draft)) => {
                    if let (Mode::Resume { .. }, Some(previous)) = (mode, admitted.drafts.last()) {
                        draft.expectations.extend(self.created_by(previous));
                    }
                    *self.weights.entry(namespace.clone()).or_default() += self.weight_of(&draft);
                    admitted.drafts.push(draft);
                }
                Err(Failure::Deferred) if mode != Mode::Round => {
                    admitted.has_conflict = true;
                    break;
                }
                Err(Failure::Deferred) => return None,
                Err(Failure::Conflict) => admitted.has_conflict = true,
                Err(Failure::Refused(refusal)) => {
                    admitted.refusal.get_or_insert(refusal);
                    if admitted.source.stops_at_refusal {
                        break;
                    }
                }
            }
        }
        Some(admitted)
    }

    fn weight_of(&self, draft: &AdmittedDraft) -> usize {
        let objects = draft.changes.iter().filter_map(|change| {
            self.overlay
                .get(&change.key)
                .or(self.overlay.base().get(&change.key))
        });
        objects.map(|object| weight::of_json(&object.bytes)).sum()
    }

    /// An expectation that holds only if the log accepts a draft that creates an object. The next draft of a resumed decision carries
    /// it. Otherwise a ReplicaSet's status would be written although its pods lost a race, and their answers would be outdated by that.
    fn created_by(&self, draft: &AdmittedDraft) -> Option<Expectation> {
        let key = &draft.changes.first()?.key;
        let is_new = self.overlay.base().get(key).is_none() && self.overlay.get(key).is_some();
        is_new.then(|| Expectation {
            key: key.clone(),
            is: Expected::NotTerminating,
        })
    }

    /// None if the draft changes nothing.
    async fn admit_draft(
        &mut self,
        reconciler: &str,
        draft: Draft,
        pass: &mut Pass<'_>,
    ) -> Result<Option<AdmittedDraft>, Failure> {
        let mut transaction = Transaction::new(&self.env, self.overlay.clone());
        for expectation in draft.expectations {
            if !self.overlay.satisfies(&expectation) {
                return Err(Failure::Conflict);
            }
            transaction.expect(expectation);
        }
        for (index, (key, operation)) in (pass.write..).zip(draft.writes) {
            let is_optional = matches!(operation, Operation::Record(_));
            let verb = Verb::of(&operation);
            let deadline = match (pass.mode, is_optional) {
                (Mode::Call { .. }, false) => Some(Instant::now() + WEBHOOKS_TIMEOUT),
                (Mode::Call { .. }, true) if !pass.drops_events => {
                    Some(Instant::now() + EVENT_TIMEOUT)
                }
                _ => None,
            };
            let webhooks = deadline.map_or(Webhooks::Defer, |deadline| Webhooks::Call { deadline });
            pass.answers.begin_write(index);
            let result = match self.registry.resolve(key.clone(), operation) {
                Ok(mut write) => {
                    write.skips_review = is_below_admission(reconciler, &key);
                    self.registry
                        .admit(&mut transaction, write, webhooks, pass.answers)
                        .await
                }
                Err(error) => Err(Stage::Validation.refuses(error)),
            };
            // The log would refuse the whole round.
            if let Err(error) = transaction.check_size() {
                let message = error.message;
                return Err(Failure::Refused(Refusal {
                    key,
                    verb,
                    message,
                    by: None,
                }));
            }
            pass.drops_events |= deadline.is_some_and(|deadline| Instant::now() >= deadline);
            match result {
                Ok(Some(_)) => {}
                Ok(None) if is_optional && pass.mode != Mode::Round => {}
                Ok(None) => return Err(Failure::Deferred),
                Err(error) if is_optional => {
                    tracing::debug!(%key, %error, "failed to record an Event")
                }
                Err(error) if error.stage == Stage::Precondition => return Err(Failure::Conflict),
                Err(error) => {
                    let by =
                        error
                            .status
                            .refused_by
                            .as_deref()
                            .map(|[resource, namespace, name]| {
                                Box::new(Key::new(
                                    resource.clone(),
                                    namespace.clone(),
                                    name.clone(),
                                ))
                            });
                    let message = error.status.message;
                    return Err(Failure::Refused(Refusal {
                        key,
                        verb,
                        message,
                        by,
                    }));
                }
            }
        }
        let Prepared {
            expectations,
            changes,
            overlay,
        } = transaction.finish();
        self.overlay = overlay;
        Ok((!changes.is_empty()).then_some(AdmittedDraft {
            position: pass.draft,
            intent: draft.intent,
            expectations,
            changes,
        }))
    }
}

/// In Kubernetes no admission sees an Event expire, or the objects of a deleted CustomResourceDefinition go.
fn is_below_admission(reconciler: &str, key: &Key) -> bool {
    reconciler == "event-retention"
        || (reconciler == "crd-controller" && key.resource != DEFINITIONS)
}

pub(crate) fn actor(reconciler: &str, term: u64) -> Actor {
    Actor::Reconciler {
        name: reconciler.into(),
        term,
    }
}
