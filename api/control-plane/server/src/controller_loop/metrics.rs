//! The metrics of kube-scheduler and kube-controller-manager, measured on the leader's rounds and on the events that it folds.

mod controllers;
mod scheduler;

use eventstore::Event;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use reconcilers::{Reconcilers, RoundOutcome, WorkQueue, World, WorldChange};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

type Labels = Vec<(&'static str, String)>;
type ByName = [(&'static str, &'static str); 1];
/// A family with its name and help.
type Described<'a> = (&'static str, &'static str, &'a dyn EncodeMetric);

/// Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct LoopMetrics(Arc<Mutex<All>>);

#[derive(Debug)]
struct All {
    scheduler: scheduler::Scheduler,
    controllers: controllers::Controllers,
    depths: Family<ByName, Gauge>,
    adds: Family<ByName, Counter>,
    retries: Family<ByName, Counter>,
    work: Family<ByName, Histogram>,
}

impl Default for All {
    fn default() -> Self {
        Self {
            scheduler: scheduler::Scheduler::new(),
            controllers: controllers::Controllers::new(),
            depths: Family::default(),
            adds: Family::default(),
            retries: Family::default(),
            work: Family::new_with_constructor(|| {
                Histogram::new([1e-6, 1e-5, 1e-4, 1e-3, 0.01, 0.1, 1.0, 10.0])
            }),
        }
    }
}

fn doubling(first: f64, buckets: u16) -> Histogram {
    Histogram::new(exponential_buckets(first, 2.0, buckets))
}

fn labels<const N: usize>(pairs: [(&'static str, &str); N]) -> Labels {
    pairs.map(|(name, value)| (name, value.to_owned())).into()
}

impl LoopMetrics {
    fn lock(&self) -> MutexGuard<'_, All> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// `durations` has the time of each of the round's decisions.
    pub(super) fn decided(&self, outcome: &RoundOutcome, durations: &[Duration], world: &World) {
        let mut all = self.lock();
        for ((name, _), took) in outcome.decided.iter().zip(durations) {
            all.work
                .get_or_create(&[("name", name)])
                .observe(took.as_secs_f64());
        }
        all.scheduler.decided(outcome, durations, world);
        all.controllers.decided(outcome, durations, world);
    }

    pub(super) fn folded(&self, event: &Event, changes: &[WorldChange], world: &World) {
        let mut all = self.lock();
        let deltas = Vec::from_iter(changes.iter().filter_map(|change| match change {
            WorldChange::Object(delta) => Some(delta),
            WorldChange::Session { .. } => None,
        }));
        let reconciler = match &event.envelope.actor {
            eventstore::Actor::Reconciler { name, .. } => name.as_str(),
            _ => "",
        };
        all.scheduler.folded(reconciler, &deltas, world);
        deltas
            .iter()
            .for_each(|delta| all.controllers.folded(reconciler, delta));
    }

    pub(super) fn count_queue(&self, queue: &mut WorkQueue, reconcilers: &Reconcilers) {
        let (counts, all) = (queue.take_counts(reconcilers), self.lock());
        for (name, depth, added) in counts {
            all.depths
                .get_or_create(&[("name", name)])
                .set(depth as i64);
            all.adds.get_or_create(&[("name", name)]).inc_by(added);
        }
    }

    pub(super) fn retried(&self, reconciler: &'static str) {
        self.lock()
            .retries
            .get_or_create(&[("name", reconciler)])
            .inc();
    }

    /// The queues go with the term.
    pub(super) fn end_term(&self) {
        let mut all = self.lock();
        all.depths.clear();
        all.scheduler.pending.clear();
    }
}

impl Collector for LoopMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let all = self.lock();
        let queues: [Described; 4] = [
            (
                "workqueue_depth",
                "Keys that wait for the controller.",
                &all.depths,
            ),
            ("workqueue_adds", "Keys that were enqueued.", &all.adds),
            (
                "workqueue_retries",
                "Decisions that were refused or met a conflict.",
                &all.retries,
            ),
            (
                "workqueue_work_duration_seconds",
                "Time to decide a key.",
                &all.work,
            ),
        ];
        for (name, help, family) in queues
            .into_iter()
            .chain(all.scheduler.families())
            .chain(all.controllers.families())
        {
            family.encode(encoder.encode_descriptor(name, help, None, family.metric_type())?)?;
        }
        Ok(())
    }
}
