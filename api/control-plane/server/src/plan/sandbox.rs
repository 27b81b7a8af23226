//! A copy of the cluster in which rounds are decided, admitted and applied at once, and whose clock jumps to the next timer.

use super::nodes::Nodes;
use crate::controller_loop::admission::{Batch, actor};
use crate::controller_loop::decision::{Admitted, decisions};
use admission::write::{Origin, Overlay, Transaction};
use apiserver::registry::Registry;
use eventstore::{
    Actor, Cause, Entry, Event, Intent, Key, Outcomes, Position, Proposal, ProposalId, State, Time,
    View,
};
use protocol::PlanItem;
use reconcilers::{Config, Limits, Reconcilers, WorkQueue, World, run_round};
use replica::Draft;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;
use types::write::Operation;

/// Below the time that the command waits for an answer.
const TIME_LIMIT: Duration = Duration::from_secs(20);
const MAX_CHANGED_OBJECTS: usize = 50_000;
/// Of the largest version of each changed object.
const MAX_CHANGED_BYTES: usize = 128 << 20;
/// The cluster has settled when no timer is due within this long of a pod's last change. It covers the default tolerations.
const QUIET_MS: i64 = 15 * 60_000;
const RETRY_MS: i64 = 50;
/// These act on the passing of time or on measurements, and not on the change.
const LEFT_OUT: [&str; 4] = [
    "cronjob-controller",
    "event-retention",
    "node-heartbeat-monitor",
    reconcilers::autoscaler::NAME,
];

pub(super) struct Sandbox {
    pub registry: Registry,
    pub world: World,
    pub nodes: Nodes,
    pub record: Record,
    /// The bound that was reached.
    pub incomplete: Option<String>,
    state: State,
    published: watch::Sender<View>,
    reconcilers: Reconcilers,
    queue: WorkQueue,
    /// Calendar time.
    now: Time,
    last_activity: Time,
    pub deadline: Instant,
    bytes: usize,
}

/// What has happened that the last state does not tell.
#[derive(Default)]
pub(super) struct Record {
    /// With the size of the largest version.
    pub changed: BTreeMap<Key, usize>,
    pub preempted: BTreeSet<Key>,
    /// Endpoints that had no ready address at some time.
    pub emptied: BTreeSet<Key>,
    /// The refusal of each reconciler's last decision for a key.
    pub refusals: BTreeMap<(Key, &'static str), (String, Option<Key>)>,
    /// The objects of the user's manifests and deletions, and those of them that were changed.
    pub named: BTreeSet<Key>,
    pub written: BTreeSet<Key>,
    /// The answers to the user's own requests.
    pub items: Vec<PlanItem>,
}

impl Sandbox {
    pub fn new(registry: &Registry, view: View, world: World) -> Self {
        let (published, receiver) = watch::channel(view.clone());
        let now = registry.replica().now().max(view.time());
        let mut sandbox = Self {
            registry: registry.sandbox(receiver),
            reconcilers: reconcilers::all(
                &world
                    .config()
                    .and_then(|stored| Config::read(stored))
                    .unwrap_or_default(),
            ),
            state: State::restore(view, [], [], [], Outcomes::default()),
            nodes: Nodes::default(),
            record: Record::default(),
            incomplete: None,
            queue: WorkQueue::default(),
            last_activity: now,
            deadline: Instant::now() + TIME_LIMIT,
            bytes: 0,
            world,
            published,
            now,
        };
        sandbox.append(Vec::new());
        sandbox
    }

    pub fn view(&self) -> &View {
        self.state.view()
    }

    /// With the same deadline, and with nothing queued or recorded.
    pub fn copy(&self) -> Self {
        Self {
            deadline: self.deadline,
            nodes: self.nodes.clone(),
            ..Self::new(&self.registry, self.view().clone(), self.world.clone())
        }
    }

    pub fn wake(&mut self, key: &Key) {
        self.queue.wake(&self.reconcilers, &self.world, key);
    }

    /// Lets the pods start and stop that are doing so, and returns the copy that a change is then compared with.
    pub fn settle(&mut self) -> Self {
        self.nodes.notice_all(&self.world);
        self.run();
        self.record = Record::default();
        // What is left are the retries of earlier refusals, and distant timers.
        self.queue = WorkQueue::default();
        self.copy()
    }

    /// Looks at every object, as a new leader does.
    pub fn resync(&mut self) {
        self.queue.resync(&self.reconcilers);
        self.run();
    }

    /// Runs until nothing more happens, or a bound is reached.
    pub fn run(&mut self) {
        self.last_activity = self.now;
        while self.is_within_bounds() {
            if self.queue.ready(self.now) {
                self.round();
            } else if let reports @ [_, ..] = &self.nodes.reports(&self.world, self.now)[..] {
                reports
                    .iter()
                    .for_each(|(key, operation)| self.write(key, operation.clone()));
            } else {
                let Some(next) = self
                    .queue
                    .next_at()
                    .filter(|at| at.since_ms(self.last_activity) <= QUIET_MS)
                else {
                    return;
                };
                self.now = next.max(self.now.plus_ms(1));
                self.append(Vec::new());
            }
        }
    }

    pub fn is_within_bounds(&mut self) -> bool {
        if self.record.changed.len() > MAX_CHANGED_OBJECTS || self.bytes > MAX_CHANGED_BYTES {
            self.incomplete = Some(format!(
                "it changed more than {MAX_CHANGED_OBJECTS} objects or {} MiB",
                MAX_CHANGED_BYTES >> 20
            ));
        } else if Instant::now() > self.deadline {
            self.incomplete = Some(format!("it took more than {} s", TIME_LIMIT.as_secs()));
        }
        self.incomplete.is_none()
    }

    fn round(&mut self) {
        let outcome = run_round(
            &self.reconcilers,
            &self.world,
            &mut self.queue,
            self.now,
            Limits::default(),
        );
        for (name, key) in outcome.decided {
            // No driver runs here, so the wait for binding conditions would time out and begin again forever.
            let awaits_driver = name == reconcilers::scheduler::NAME
                && (self.world.get(&key)).is_some_and(|pod| {
                    reconcilers::scheduler::awaited_conditions(&self.world, pod).is_some()
                });
            if LEFT_OUT.contains(&name) || awaits_driver {
                self.queue.park(&self.reconcilers, name, &key);
            }
            self.record.refusals.remove(&(key, name));
        }
        let mut batch = Batch::new(&self.registry, self.view().position.term);
        for decision in decisions(outcome.drafts)
            .into_iter()
            .filter(|it| !LEFT_OUT.contains(&it.source.reconciler))
        {
            batch.admit(decision, &self.reconcilers, &self.world, self.now);
        }
        let (admitted, deferred) = batch.finish();
        if !deferred.is_empty() {
            self.incomplete = Some("a controller's write needs a conversion webhook".to_owned());
        }
        for Admitted {
            source,
            drafts,
            refusal,
            has_conflict,
            ..
        } in admitted
        {
            let (name, count) = (source.reconciler, drafts.len());
            let actor = actor(name, self.view().position.term);
            let drafts = drafts.into_iter().map(|it| {
                (
                    actor.clone(),
                    Draft::objects(it.intent, it.expectations, it.changes),
                )
            });
            let is_rejected = self.append(drafts.collect()) < count;
            match refusal {
                Some(_) if source.is_report => {}
                Some(refusal) => {
                    self.queue
                        .back_off(&self.reconcilers, name, &source.key, 0, self.now);
                    self.record.refusals.insert(
                        (source.key, name),
                        (refusal.message, refusal.by.map(|key| *key)),
                    );
                }
                None if is_rejected || has_conflict => self.queue.requeue(
                    &self.reconcilers,
                    name,
                    &source.key,
                    0,
                    self.now.plus_ms(RETRY_MS),
                ),
                None => {}
            }
        }
    }

    /// The actor of what a node or the leader would write.
    pub fn server(&self) -> Actor {
        Actor::Server {
            name: self.registry.replica().name().into(),
        }
    }

    /// Admits and applies a node's report.
    pub fn write(&mut self, key: &Key, operation: Operation) {
        let env = self.registry.environment(Origin::Server, &self.server());
        let mut transaction = Transaction::new(&env, Overlay::new(self.view().clone()));
        let written = self
            .registry
            .resolve(key.clone(), operation)
            .and_then(|write| transaction.write(write).map_err(|refusal| *refusal.status));
        self.record.refusals.extend(
            written
                .err()
                .map(|error| ((key.clone(), "node"), (error.message, None))),
        );
        let prepared = transaction.finish();
        self.append(vec![(
            self.server(),
            Draft::objects(Intent::Status, prepared.expectations, prepared.changes),
        )]);
    }

    /// Applies one entry, and returns the number of drafts that were accepted.
    pub fn append(&mut self, drafts: Vec<(Actor, Draft)>) -> usize {
        let (ids, Position { term, index }) = (self.registry.replica().ids(), self.view().position);
        let proposals = drafts.into_iter().map(
            |(
                actor,
                Draft {
                    intent,
                    expectations,
                    command,
                },
            )| Proposal {
                id: ProposalId {
                    uuid: ids.uuid(),
                    attempt: 0,
                },
                cause: Cause::default(),
                first_sent: index + 1,
                salt: ids.salt(),
                actor,
                intent,
                expectations,
                command,
            },
        );
        let entry = Entry {
            clock: self.now.plus_ms(-self.world.calendar.offset_ms()),
            proposals: proposals.collect(),
        };
        let events = self
            .state
            .apply(
                Position {
                    term,
                    index: index + 1,
                },
                &entry,
            )
            .events;
        events.iter().for_each(|(event, _)| self.fold(event));
        self.published.send_replace(self.view().clone());
        events.len()
    }

    fn fold(&mut self, event: &Event) {
        self.queue.fold(&self.reconcilers, &mut self.world, event);
        let is_preemption = matches!((&event.envelope.actor, &event.envelope.intent), (Actor::Reconciler { name, .. }, Intent::Evict { .. }) if name == reconcilers::scheduler::NAME);
        for change in event.objects.iter().filter(|change| !change.key.hidden()) {
            let (key, after) = (&change.key, change.after.as_deref());
            let largest = self.record.changed.entry(key.clone()).or_default();
            let growth = after
                .map_or(0, |object| object.bytes.len())
                .saturating_sub(*largest);
            (*largest, self.bytes) = (*largest + growth, self.bytes + growth);
            self.nodes.notice(key);
            match &*key.resource {
                "pods" => {
                    self.last_activity = self.now;
                    self.record.preempted.extend(
                        (is_preemption && after.is_none_or(|pod| pod.is_terminating()))
                            .then(|| key.clone()),
                    );
                }
                "endpoints" if !after.is_some_and(has_ready_address) => {
                    self.record.emptied.insert(key.clone());
                }
                _ => {}
            }
        }
    }
}

pub(super) fn has_ready_address(endpoints: &eventstore::Object) -> bool {
    types::json::items(&endpoints.to_value()["subsets"])
        .iter()
        .any(|subset| subset["addresses"].get(0).is_some())
}
