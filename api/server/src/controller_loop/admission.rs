//! Passes controllers' decisions through the write path.
//!
//! A round's decisions are admitted on the round's thread, over one overlay. A decision that a webhook handles leaves the round whole,
//! because its drafts depend on each other, and is admitted by a task of its own.

use apiserver::registry::{Registry, Webhooks};
use eventstore::{Actor, Cause, Change, Expectation, Intent, Key, Time};
use futures::FutureExt;
use kinds::write::{Environment, Origin, Overlay, Prepared, Stage, Transaction};
use reconcilers::{Decided, Draft, Reconcilers, Refusal, Verb, World};
use std::panic::AssertUnwindSafe;
use std::time::Duration;
use tokio::time::Instant;
use types::write::Operation;

/// How long the webhooks of one write may take together.
const WEBHOOK_TIMEOUT: Duration = Duration::from_secs(30);

/// Whose decision it is, and why it was made.
#[derive(Clone, Debug)]
pub(super) struct Source {
    pub reconciler: &'static str,
    pub key: Key,
    pub cause: Cause,
    pub stops_at_refusal: bool,
    /// The drafts report a refusal, and are not reported themselves.
    pub is_report: bool,
}

/// The drafts that one reconciler has made for one key.
#[derive(Clone, Debug)]
pub(super) struct Decision {
    pub source: Source,
    pub drafts: Vec<Draft>,
}

/// What admission has made of a decision.
pub(super) struct Admitted {
    pub source: Source,
    pub drafts: Vec<AdmittedDraft>,
    /// The first refusal.
    pub refusal: Option<Refusal>,
    /// An object has changed since the reconciler read it.
    pub has_conflict: bool,
}

pub(super) struct AdmittedDraft {
    pub intent: Intent,
    pub expectations: Vec<Expectation>,
    pub changes: Vec<Change>,
}

enum Failure {
    Conflict,
    Refused(Refusal),
    Deferred,
}

/// Groups a round's drafts by decision.
pub(super) fn decisions(drafts: Vec<Decided>) -> Vec<Decision> {
    let mut decisions: Vec<Decision> = Vec::new();
    for decided in drafts {
        match decisions.last_mut() {
            Some(Decision { source, drafts })
                if source.reconciler == decided.reconciler && source.key == decided.key =>
            {
                drafts.push(decided.draft);
            }
            _ => decisions.push(Decision {
                source: Source {
                    reconciler: decided.reconciler,
                    key: decided.key,
                    cause: Cause {
                        revision: decided.woken_by,
                        round: Cause::THIS_ROUND,
                    },
                    stops_at_refusal: decided.stops_at_refusal,
                    is_report: false,
                },
                drafts: vec![decided.draft],
            }),
        }
    }
    decisions
}

/// Decisions that are proposed together. Each sees the changes of those before it.
pub(super) struct Batch {
    registry: Registry,
    env: Environment,
    term: u64,
    overlay: Overlay,
    admitted: Vec<Admitted>,
    /// Decisions that must wait for a webhook.
    deferred: Vec<Decision>,
}

impl Batch {
    pub fn new(registry: &Registry, term: u64) -> Self {
        Self {
            env: registry.environment(Origin::Controller, &actor("leader", term)),
            overlay: Overlay::new(registry.replica().view()),
            registry: registry.clone(),
            term,
            admitted: Vec::new(),
            deferred: Vec::new(),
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
        let copy = (!self.registry.webhooks().is_empty()).then(|| decision.clone());
        let (source, overlay) = (decision.source.clone(), self.overlay.clone());
        match self.run(decision, false).now_or_never().flatten() {
            Some(admitted) => self.push(admitted, reconcilers, world, now),
            None => {
                self.overlay = overlay;
                match copy {
                    Some(decision) => self.deferred.push(decision),
                    // The first webhook was registered just now.
                    None => self.admitted.push(Admitted::conflict(source)),
                }
            }
        }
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
            let source = Source {
                is_report: true,
                ..source
            };
            self.admit(Decision { source, drafts }, reconcilers, world, now);
        }
    }

    /// The admitted and the deferred decisions.
    pub fn finish(self) -> (Vec<Admitted>, Vec<Decision>) {
        (self.admitted, self.deferred)
    }

    /// Admits a deferred decision, calling its webhooks.
    pub async fn admit_with_webhooks(mut self, decision: Decision) -> Admitted {
        let source = decision.source.clone();
        let admitted = self.run(decision, true).await;
        admitted.unwrap_or_else(|| Admitted::conflict(source))
    }

    /// None if it must be deferred.
    async fn run(&mut self, decision: Decision, calls_webhooks: bool) -> Option<Admitted> {
        let Decision { source, drafts } = decision;
        self.env.actor = actor(source.reconciler, self.term);
        let mut admitted = Admitted {
            has_conflict: false,
            ..Admitted::conflict(source)
        };
        for draft in drafts {
            // A panic would otherwise crash each leader in turn.
            let result = AssertUnwindSafe(self.admit_draft(draft, calls_webhooks))
                .catch_unwind()
                .await;
            let panicked = |_| {
                Err(Failure::Refused(Refusal {
                    key: admitted.source.key.clone(),
                    verb: Verb::Update,
                    message: "admission panicked; see the leader's log".to_owned(),
                }))
            };
            match result.unwrap_or_else(panicked) {
                Ok(draft) => admitted.drafts.extend(draft),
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

    /// None if the draft changes nothing.
    async fn admit_draft(
        &mut self,
        draft: Draft,
        calls_webhooks: bool,
    ) -> Result<Option<AdmittedDraft>, Failure> {
        let mut transaction = Transaction::new(&self.env, self.overlay.clone());
        for expectation in draft.expectations {
            if !self.overlay.satisfies(&expectation) {
                return Err(Failure::Conflict);
            }
            transaction.expect(expectation);
        }
        for (key, operation) in draft.writes {
            let is_optional = matches!(operation, Operation::Record(_));
            let verb = Verb::of(&operation);
            let webhooks = match calls_webhooks {
                true => Webhooks::Call {
                    deadline: Instant::now() + WEBHOOK_TIMEOUT,
                },
                false => Webhooks::Defer,
            };
            let result = match self.registry.resolve(key.clone(), operation) {
                Ok(write) => self.registry.admit(&mut transaction, write, webhooks).await,
                Err(error) => Err(Stage::Validation.refuses(error)),
            };
            match result {
                Ok(Some(_)) => {}
                Ok(None) => return Err(Failure::Deferred),
                Err(error) if is_optional => {
                    tracing::debug!(%key, %error, "failed to record an Event")
                }
                Err(error) if error.stage == Stage::Precondition => return Err(Failure::Conflict),
                Err(error) => {
                    let message = error.status.message;
                    return Err(Failure::Refused(Refusal { key, verb, message }));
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
            intent: draft.intent,
            expectations,
            changes,
        }))
    }
}

impl Admitted {
    /// Nothing is proposed, and the key is decided again.
    pub fn conflict(source: Source) -> Self {
        Self {
            source,
            drafts: Vec::new(),
            refusal: None,
            has_conflict: true,
        }
    }
}

pub(super) fn actor(reconciler: &str, term: u64) -> Actor {
    Actor::Reconciler {
        name: reconciler.into(),
        term,
    }
}
