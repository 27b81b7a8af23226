//! The leader's loop: fold what is new ▸ decide what is due ▸ propose ▸ wait until applied ▸ again.
//!
//! Every server folds the world, so taking over means starting to propose. Only the leader decides, once an entry of its term is
//! applied; apply rejects a decision of another term. A round runs on a thread of its own over an immutable world. This file decides
//! nothing: it says when, and carries proposals.

use apiserver::catalogs::Catalogs;
use eventstore::{Act, Actor, Cause, Event, Intent, Proposal, ProposalId, Round, Time};
use eventstore_disk::Events;
use reconcilers::{
    Config, Due, LOGIC, Limits, Reconcilers, RoundOutcome, ServedKind, Waiting, World, run_round,
};
use replica::Replica;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Events folded at once.
const EVENTS_MAX: usize = 1_024;
/// How often leadership is looked at when nothing happens.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// A key whose draft was rejected, or could not be proposed, is decided again after this.
const AGAIN_MS: i64 = 50;
/// How long an outcome is waited for before leadership is looked at once more.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(1);

/// The decisions that panicked, by key and reconciler: the metrics count them. Empty where this server does not decide.
#[derive(Clone, Debug, Default)]
pub struct BrokenDecisions(Arc<Mutex<BTreeSet<(eventstore::Key, &'static str)>>>);

impl BrokenDecisions {
    pub(crate) fn count(&self) -> usize {
        self.lock().len()
    }

    /// What a round decided is broken only if it says so again; about what is gone nothing is left to decide.
    pub fn note(&self, outcome: &RoundOutcome, world: &World) {
        let mut broken = self.lock();
        for (name, key) in &outcome.decided {
            broken.remove(&(key.clone(), *name));
        }
        for (name, key, reason) in &outcome.waiting {
            if matches!(reason, Waiting::Broken { .. }) {
                tracing::error!(reconciler = name, %key, %reason, "a decision is set aside");
                broken.insert((key.clone(), *name));
            }
        }
        broken.retain(|(key, _)| world.thing(key).is_some());
    }

    fn clear(&self) {
        self.lock().clear();
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<(eventstore::Key, &'static str)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Why the loop can't go on on this server.
#[derive(Debug, thiserror::Error)]
pub enum LeaderError {
    #[error("the reconcilers' thread: {0}")]
    Worker(#[from] seams::WorkerError),
    #[error("following the events: {0}")]
    Events(#[from] eventstore_disk::ReadError),
}

/// The loop's state on one server.
struct Leader {
    replica: Replica,
    reconcilers: Arc<Reconcilers>,
    worker: Box<dyn seams::Worker>,
    world: World,
    due: Due,
    /// The term that this server decides in.
    deciding: Option<u64>,
    /// A round is decided over a world that holds this revision: all that was applied when this server began to decide, and all
    /// that its own rounds came to. On an older one the scheduler would not see what it has placed.
    must_hold: u64,
    broken: BrokenDecisions,
}

/// The reconcilers' part of a server's configuration.
pub(crate) fn reconciler_config(server: &crate::Config, root_ca_pem: String) -> Config {
    Config {
        node_grace_ms: server.node_grace_s as i64 * 1000,
        default_not_ready_toleration_s: server.default_not_ready_toleration_s,
        default_unreachable_toleration_s: server.default_not_ready_toleration_s,
        root_ca_pem,
        cluster_cidr: server.cluster_cidr.parse().ok(),
        service_cidr: server.service_cidr.parse().ok(),
        load_balancer: server.load_balancer,
        server_port: Some(server.listen.port()),
        ..Config::default()
    }
}

/// Runs until the task is aborted.
pub async fn run(
    replica: Replica,
    catalogs: Catalogs,
    mut config: Config,
    broken: BrokenDecisions,
) -> Result<(), LeaderError> {
    config.kinds = Vec::from_iter(catalogs.current().served().iter().map(|kind| ServedKind {
        api_version: kind.api_version(),
        kind: kind.kind.clone(),
        namespaced: kind.namespaced,
    }));
    let worker = replica.seams().runtime.worker("rounds")?;
    let view = replica.view();
    let mut events = replica.store().all_events(view.revision)?;
    let reconcilers = Arc::new(reconcilers::all(&config));
    let mut leader = Leader {
        world: World::from_view(&view, reconcilers.indexes()),
        reconcilers,
        worker,
        due: Due::default(),
        deciding: None,
        must_hold: 0,
        broken,
        replica,
    };
    loop {
        leader.wait(&mut events).await?;
        leader.look();
        if let Some(term) = leader.deciding
            && leader.may_decide(leader.replica.now())
        {
            leader.round(term).await?;
        }
    }
}

impl Leader {
    /// Until there are events, which are folded, or a timer rings.
    async fn wait(&mut self, events: &mut Events) -> Result<(), LeaderError> {
        let now = self.replica.now();
        let pause = match self.deciding {
            Some(_) if self.may_decide(now) => Duration::ZERO,
            Some(_) if self.due.ready(now) => LOOK_EVERY,
            Some(_) => self.due.next_at().map_or(LOOK_EVERY, |at| {
                Duration::from_millis(at.since_ms(now).max(1) as u64).min(LOOK_EVERY)
            }),
            None => LOOK_EVERY,
        };
        tokio::select! {
            biased;
            batch = events.next_batch(EVENTS_MAX) => match batch {
                Ok(batch) => batch.iter().for_each(|event| self.fold(event)),
                Err(error) => {
                    // A snapshot replaced the history below: the world starts from the view.
                    tracing::warn!(%error, "the reconcilers' world is read anew");
                    let view = self.replica.view();
                    *events = self.replica.store().all_events(view.revision)?;
                    self.world = World::from_view(&view, self.reconcilers.indexes());
                    self.deciding = None;
                }
            },
            () = sleep(pause) => {}
        }
        Ok(())
    }

    /// Something is due, and the world is not behind what this leader knows to be applied.
    fn may_decide(&self, now: Time) -> bool {
        self.world.revision >= self.must_hold && self.due.ready(now)
    }

    fn fold(&mut self, event: &Event) {
        if self.deciding.is_some() {
            self.due.fold(&self.reconcilers, &mut self.world, event);
        } else {
            self.world.fold(event);
        }
    }

    /// Whether this server decides: it leads, and has applied an entry of its term.
    fn look(&mut self) {
        let status = self.replica.node().status();
        let leads = status.leads() && status.failed.is_none() && self.replica.fenced().is_none();
        let view = self.replica.view();
        let term =
            (leads && view.position.term == status.term && view.level > 0).then_some(status.term);
        if term != self.deciding {
            self.due = Due::default();
            self.broken.clear();
            if let Some(term) = term {
                tracing::info!(term, "deciding");
                self.must_hold = view.revision;
                self.due.everything(&self.reconcilers, &self.world);
            }
            self.deciding = term;
        }
    }

    async fn round(&mut self, term: u64) -> Result<(), LeaderError> {
        let now = self.replica.now();
        let (reconcilers, world) = (self.reconcilers.clone(), self.world.clone());
        let mut due = std::mem::take(&mut self.due);
        let (due, outcome) = seams::run(&*self.worker, move || {
            let outcome = run_round(&reconcilers, &world, &mut due, now, Limits::default());
            (due, outcome)
        })
        .await?;
        self.due = due;
        self.broken.note(&outcome, &self.world);
        if outcome.drafts.is_empty() {
            return Ok(());
        }
        let proposals = self.proposals(&outcome, now, term);
        let ids: Vec<_> = proposals
            .iter()
            .skip(1)
            .map(|proposal| proposal.id)
            .collect();
        let Ok(mut settled) = ids
            .iter()
            .map(|id| self.replica.store().expect_new_outcome(*id))
            .collect::<Result<Vec<_>, _>>()
        else {
            // Too many wait for outcomes already: what was decided is decided again.
            self.retry(&outcome, now, |_| true);
            sleep(LOOK_EVERY).await;
            return Ok(());
        };
        if let Err(error) = self.replica.queue().append_all(proposals, term).await {
            // Another leads, or the queue is full: what was decided is decided again from what is folded then.
            // The round's entries before the one that failed are applied: what they hold must not be decided twice.
            tracing::debug!(%error, "a round was not taken");
            self.must_hold = self.must_hold.max(self.replica.view().revision);
            self.retry(&outcome, now, |_| true);
            sleep(LOOK_EVERY).await;
            return Ok(());
        }
        // Applied: each outcome is there. One that is not there yet may still come to be, so nothing more is decided before it is
        // known, or this term is over.
        let mut rejected = vec![true; settled.len()];
        for (rejected, settled) in rejected.iter_mut().zip(&mut settled) {
            let outcome = loop {
                match timeout(SETTLE_TIMEOUT, settled.settled()).await {
                    Ok(settled) => break settled.ok().map(|settled| settled.outcome),
                    Err(_) if self.leads_in(term) => {}
                    Err(_) => break None,
                }
            };
            if let Some(eventstore::Outcome::Accepted { last, .. }) = outcome {
                self.must_hold = self.must_hold.max(last);
                *rejected = false;
            }
        }
        self.retry(&outcome, now, |index| rejected[index]);
        Ok(())
    }

    fn leads_in(&self, term: u64) -> bool {
        let status = self.replica.node().status();
        status.leads() && status.term == term && status.failed.is_none()
    }

    /// Keys whose drafts came to nothing are decided again soon, from a world that has moved on.
    fn retry(
        &mut self,
        outcome: &RoundOutcome,
        now: Time,
        came_to_nothing: impl Fn(usize) -> bool,
    ) {
        for (index, decided) in outcome.drafts.iter().enumerate() {
            if came_to_nothing(index) {
                self.due.again(
                    &self.reconcilers,
                    decided.reconciler,
                    &decided.key,
                    decided.woken_by,
                    now.plus_ms(AGAIN_MS),
                );
            }
        }
    }

    /// The event that opens the round, and its decisions' proposals, which name it as their cause.
    fn proposals(&self, outcome: &RoundOutcome, now: Time, term: u64) -> Vec<Proposal> {
        let draw = self.replica.ids();
        let first_sent = self.replica.view().position.index;
        let proposal = |name: &str, cause: Cause, intent: Intent, expectations, act| Proposal {
            id: ProposalId {
                uuid: draw.uuid(),
                attempt: 0,
            },
            actor: Actor::Reconciler {
                name: name.into(),
                term,
            },
            cause,
            intent,
            first_sent,
            salt: draw.salt(),
            expectations,
            act,
        };
        let decided = outcome
            .decided
            .iter()
            .map(|(name, key)| ((*name).into(), key.clone()))
            .collect();
        let round = Round {
            world: self.world.revision,
            clock: now,
            decided,
            logic: LOGIC,
        };
        let opening = proposal(
            "leader",
            Cause::default(),
            Intent::Round,
            Vec::new(),
            Act::Round(round),
        );
        let rest = outcome.drafts.iter().map(|decided| {
            let cause = Cause {
                revision: decided.woken_by,
                round: Cause::THIS_ROUND,
            };
            let draft = decided.draft.clone();
            proposal(
                decided.reconciler,
                cause,
                draft.intent,
                draft.expectations,
                Act::Objects(draft.changes),
            )
        });
        std::iter::once(opening).chain(rest).collect()
    }
}
