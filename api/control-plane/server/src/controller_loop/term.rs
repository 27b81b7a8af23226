//! The controller loop's work while this server leads: rounds, and the decisions that have come back from webhooks.
//!
//! Both are proposed from here, one batch at a time, so each batch is decided or confirmed over a world that holds the one before.

use super::admission::Batch;
use super::decision::{Admitted, Answered, Decision, Source, decisions};
use super::propose::Proposer;
use super::{BrokenDecisions, LeaderError, LoopMetrics, POLL_INTERVAL};
use apiserver::registry::Registry;
use eventstore::{Command, Round, Time};
use reconcilers::{
    Draft, LOGIC, Limits, Reconcilers, RoundState, WorkQueue, World, namespace_of,
    run_observed_round,
};
use shares::Pool;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// A key whose draft met a conflict, or could not be proposed, is decided again after this.
const RETRY_MS: i64 = 50;
/// The weight of the decisions that wait for webhooks, shared by namespace. Further ones back off.
const MAX_PARKED_WEIGHT: usize = 128 << 20;
/// The least weight of a parked decision.
const MIN_PARKED_WEIGHT: usize = 64 << 10;

/// Calendar time by the steps that the world has folded, so that it agrees with the world and the queue's timers.
pub(super) fn now_in(world: &World, replica: &replica::Replica) -> Time {
    replica.clock().plus_ms(world.calendar.offset_ms())
}

/// The parts of the controller loop that outlive a term.
pub(super) struct Shared {
    pub registry: Registry,
    /// Built from the stored configuration when a term starts.
    pub reconcilers: Arc<Reconcilers>,
    pub thread: super::thread::Thread,
    pub broken: BrokenDecisions,
    pub metrics: LoopMetrics,
}

/// Dropping it cancels the webhook calls in flight.
pub(super) struct Term {
    pub number: u64,
    pub queue: WorkQueue,
    /// Nothing is decided until the world holds this revision: all that was applied when the term began, and all of its own batches.
    /// Over an older world the scheduler would not see the pods that it has placed.
    min_revision: u64,
    parked: JoinSet<Answered>,
    parked_weight: Pool,
    resumed: Vec<Answered>,
}

impl Term {
    pub fn new(number: u64, min_revision: u64) -> Self {
        Self {
            number,
            queue: WorkQueue::default(),
            min_revision,
            parked: JoinSet::new(),
            parked_weight: Pool::new(MAX_PARKED_WEIGHT),
            resumed: Vec::new(),
        }
    }

    /// Returns when `step` may have something to do. Cancel-safe.
    pub async fn wait_for_work(&mut self, world_revision: u64, now: Time) {
        let has_work = !self.resumed.is_empty() || self.queue.ready(now);
        let pause = match self.queue.next_at() {
            _ if has_work && world_revision >= self.min_revision => Some(Duration::ZERO),
            Some(at) if !has_work => Some(Duration::from_millis(at.since_ms(now).max(1) as u64)),
            _ => None,
        };

        let due = async {
            match pause {
                Some(pause) => sleep(pause).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            Some(Ok(resumed)) = self.parked.join_next() => self.resumed.push(resumed),
            () = due => {}
        }
    }

    /// Proposes at most one batch.
    pub async fn step(&mut self, shared: &Shared, world: &World) -> Result<(), LeaderError> {
        // Admission catches panics, so a task ends only with its result.
        let answered = std::iter::from_fn(|| self.parked.try_join_next());
        self.resumed.extend(answered.flatten());

        let now = now_in(world, shared.registry.replica());
        if world.revision < self.min_revision {
            Ok(())
        } else if !self.resumed.is_empty() {
            self.resume(shared, world, now).await
        } else if self.queue.ready(now) {
            self.round(shared, world, now).await
        } else {
            Ok(())
        }
    }

    /// Decides and admits on the round's thread.
    async fn round(
        &mut self,
        shared: &Shared,
        world: &World,
        now: Time,
    ) -> Result<(), LeaderError> {
        let (reconcilers, own_world) = (shared.reconcilers.clone(), world.clone());
        let mut queue = std::mem::take(&mut self.queue);
        let mut batch = Batch::new(&shared.registry, self.number);

        let metrics = shared.metrics.clone();
        let (queue, outcome, batch) = shared
            .thread
            .run(move |tracker| {
                metrics.count_queue(&mut queue, &reconcilers);
                let mut times = Vec::new();
                let mut begins =
                    |reconciler, key: &_| tracker.begin(&own_world, reconciler, key, now);

                let mut outcome = run_observed_round(
                    &reconcilers,
                    &own_world,
                    &mut queue,
                    now,
                    Limits::default(),
                    &mut |reconciler, key| {
                        times.push(Instant::now());
                        begins(reconciler, key);
                    },
                );

                times.push(Instant::now());
                metrics.decided(
                    &outcome,
                    &Vec::from_iter(times.array_windows().map(|&[start, end]| end - start)),
                    &own_world,
                );
                metrics.count_queue(&mut queue, &reconcilers);

                super::fence::add(&mut outcome.drafts, &own_world);
                for decision in decisions(std::mem::take(&mut outcome.drafts)) {
                    begins(decision.source.reconciler, &decision.source.key);
                    batch.admit(decision, &reconcilers, &own_world, now);
                }
                (queue, outcome, batch)
            })
            .await?;

        self.queue = queue;
        shared.broken.note(&outcome, world);
        let decided = outcome.decided.into_iter();
        let round = Round {
            world: world.revision,
            clock: now,
            decided: decided.map(|(name, key)| (name.into(), key)).collect(),
            logic: LOGIC,
        };
        let round = Command::DigestedRound(round, outcome.digest);
        self.propose(shared, Some(round), batch, now).await;
        Ok(())
    }

    /// Proposes the decisions that webhooks delayed, unless their reconcilers find that the world has moved on.
    async fn resume(
        &mut self,
        shared: &Shared,
        world: &World,
        now: Time,
    ) -> Result<(), LeaderError> {
        let resumed = std::mem::take(&mut self.resumed);
        for source in resumed.iter().map(|one| &one.decision.source) {
            self.queue
                .unpark(&shared.reconcilers, source.reconciler, &source.key);
        }

        let (reconcilers, world) = (shared.reconcilers.clone(), world.clone());
        let mut batch = Batch::new(&shared.registry, self.number);

        let batch = shared
            .thread
            .run(move |tracker| {
                let mut state = RoundState::default();
                for answered in resumed {
                    let Decision { source, drafts } = &answered.decision;
                    let (name, key) = (source.reconciler, &source.key);
                    tracker.begin(&world, name, key, now);
                    if reconcilers::confirm(
                        &reconcilers,
                        name,
                        &world,
                        key,
                        drafts,
                        &mut state,
                        now,
                    ) {
                        batch.resume(answered, &reconcilers, &world, now);
                    } else {
                        batch.push(
                            Admitted::conflict(answered.decision.source),
                            &reconcilers,
                            &world,
                            now,
                        );
                    }
                }
                batch
            })
            .await?;
        self.propose(shared, None, batch, now).await;
        Ok(())
    }

    /// Appends a batch, after its round's event if it has one, and parks its deferred decisions.
    async fn propose(&mut self, shared: &Shared, round: Option<Command>, batch: Batch, now: Time) {
        let (mut admitted, deferred) = batch.finish();
        let replica = shared.registry.replica();
        let proposer = Proposer {
            replica,
            term: self.number,
        };

        let positions =
            |one: &Admitted| Vec::from_iter(one.drafts.iter().map(|draft| draft.position));
        let drafts: Vec<Vec<usize>> = admitted.iter().map(positions).collect();
        // A round that leads to nothing leaves no record.
        let has_effect = !deferred.is_empty() || drafts.iter().any(|own| !own.is_empty());
        let mut proposals = Vec::new();
        if let Some(round) = round
            && has_effect
        {
            proposals.push(proposer.opening(round));
        }
        let has_round = !proposals.is_empty();
        proposals.extend(admitted.iter_mut().flat_map(|one| proposer.proposals(one)));

        let revisions = match proposer.append(proposals).await {
            Some(revisions) => revisions,
            None => {
                // Another server leads, or the queue is full. The entries before the one that failed are applied.
                self.min_revision = self.min_revision.max(replica.view().revision);
                sleep(POLL_INTERVAL).await;
                Vec::new()
            }
        };

        let has_outcomes = !revisions.is_empty();
        let last = revisions.iter().flatten().max();
        self.min_revision = self.min_revision.max(last.copied().unwrap_or_default());
        // A proposal without a revision was rejected.
        let mut revisions = revisions.into_iter().chain(std::iter::repeat(None));
        let mut round_revision = None;
        if has_round {
            round_revision = revisions.next();
        }
        for (one, mut accepted) in admitted.into_iter().zip(drafts) {
            let count = accepted.len();
            accepted.retain(|_| revisions.next().flatten().is_some());
            let is_rejected = accepted.len() < count;
            if let Some(refusal) = &one.refusal {
                let (reconciler, object, error) =
                    (one.source.reconciler, &refusal.key, &refusal.message);
                tracing::warn!(reconciler, %object, error, "failed to write an object; retrying with back-off");
                self.back_off(shared, &one.source, now);
            } else if is_rejected || one.has_conflict {
                if is_rejected
                    && has_outcomes
                    && let Some(answered) = one.answered
                    && let Some(again) = answered.again(accepted.into_iter())
                {
                    self.resumed.push(again);
                } else {
                    self.retry(shared, &one.source, now);
                }
            }
        }

        for mut decision in deferred {
            match round_revision {
                Some(None) => self.retry(shared, &decision.source, now),
                Some(Some(revision)) => {
                    decision.source.cause.round = revision;
                    self.park(shared, decision, now);
                }
                None => self.park(shared, decision, now),
            }
        }
    }

    fn park(&mut self, shared: &Shared, decision: Decision, now: Time) {
        let source = &decision.source;
        let weight = decision
            .drafts
            .iter()
            .map(Draft::weight)
            .sum::<usize>()
            .max(MIN_PARKED_WEIGHT);

        let Some(share) = self
            .parked_weight
            .try_take(namespace_of(&source.key), weight)
        else {
            return self.back_off(shared, source, now);
        };

        self.queue
            .park(&shared.reconcilers, source.reconciler, &source.key);
        let batch = Batch::new(&shared.registry, self.number);
        self.parked.spawn(async move {
            let _share = share;
            batch.call_webhooks(decision).await
        });
    }

    fn retry(&mut self, shared: &Shared, source: &Source, now: Time) {
        shared.metrics.retried(source.reconciler);
        let at = now.plus_ms(RETRY_MS);
        self.queue.requeue(
            &shared.reconcilers,
            source.reconciler,
            &source.key,
            source.cause.revision,
            at,
        );
    }

    fn back_off(&mut self, shared: &Shared, source: &Source, now: Time) {
        // A refused report belongs to a decision that has backed off already.
        if !source.is_report {
            shared.metrics.retried(source.reconciler);
            self.queue.back_off(
                &shared.reconcilers,
                source.reconciler,
                &source.key,
                source.cause.revision,
                now,
            );
        }
    }
}
