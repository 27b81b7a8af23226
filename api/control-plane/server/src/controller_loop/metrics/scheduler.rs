//! kube-scheduler's metrics. An attempt is a decision about a pending pod, and a successful one ends when the bind is folded.

use super::{ByName, Counter, Described, Family, Gauge, Histogram, Labels, doubling, labels};
use eventstore::Key;
use reconcilers::scheduler::{NAME, queue_of};
use reconcilers::{Delta, RoundOutcome, Waiting, World, resource};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// Bounds the label `attempts`.
const MAX_ATTEMPTS: u32 = 15;

#[derive(Debug)]
pub(super) struct Pending {
    queue: &'static str,
    /// Without the time that it was gated.
    since: Instant,
    attempts: u32,
    /// When its last attempt was decided, and how long that took, if it found a node.
    placed: Option<(Instant, Duration)>,
}

#[derive(Debug)]
pub(super) struct Scheduler {
    pub pending: BTreeMap<Key, Pending>,
    queues: Family<ByName, Gauge>,
    attempts: Family<Labels, Counter>,
    attempt_durations: Family<Labels, Histogram>,
    algorithm_durations: Histogram,
    pod_attempts: Histogram,
    pod_durations: Family<Labels, Histogram>,
    preemptions: Counter,
    victims: Histogram,
}

impl Scheduler {
    pub fn new() -> Self {
        Self {
            pending: BTreeMap::new(),
            queues: Family::default(),
            attempts: Family::default(),
            attempt_durations: Family::new_with_constructor(|| doubling(0.001, 15)),
            algorithm_durations: doubling(0.001, 15),
            pod_attempts: doubling(1.0, 5),
            pod_durations: Family::new_with_constructor(|| doubling(0.01, 20)),
            preemptions: Counter::default(),
            victims: doubling(1.0, 7),
        }
    }

    fn track(&mut self, key: &Key, queue: &'static str) -> &mut Pending {
        let since = Instant::now();
        let pod = self.pending.entry(key.clone()).or_insert(Pending {
            queue,
            since,
            attempts: 0,
            placed: None,
        });
        if std::mem::replace(&mut pod.queue, queue) == "gated" {
            pod.since = since;
        }
        pod
    }

    fn attempted(&self, profile: &str, result: &str, took: Duration) {
        let labels = labels([
            ("profile", &profile.escape_default().to_string()),
            ("result", result),
        ]);
        self.attempts.get_or_create(&labels).inc();
        self.attempt_durations
            .get_or_create(&labels)
            .observe(took.as_secs_f64());
    }

    pub fn decided(&mut self, outcome: &RoundOutcome, durations: &[Duration], world: &World) {
        let waiting = BTreeMap::from_iter(
            outcome
                .waiting
                .iter()
                .filter(|it| it.0 == NAME)
                .map(|(_, key, why)| (key, why)),
        );
        for ((_, key), took) in outcome
            .decided
            .iter()
            .zip(durations)
            .filter(|((name, _), _)| *name == NAME)
        {
            let Some((queue, spec)) = world
                .pod(key)
                .and_then(|(cached, pod)| Some((queue_of(cached, world)?, pod)))
            else {
                continue;
            };
            let pod = self.track(key, queue);
            let failure = match waiting.get(key) {
                None => None,
                Some(
                    Waiting::Gated { .. }
                    | Waiting::Provisioning { .. }
                    | Waiting::DeviceBinding { .. },
                ) => continue,
                Some(Waiting::Broken { .. } | Waiting::SetAside { .. }) => Some("error"),
                Some(_) => Some("unschedulable"),
            };
            pod.attempts += 1;
            // The pod is still pending, so the log refused that bind.
            if let Some((at, took)) = std::mem::replace(
                &mut pod.placed,
                failure.is_none().then(|| (Instant::now(), *took)),
            ) {
                self.attempted(&spec.scheduler, "error", took + at.elapsed());
            }
            self.algorithm_durations.observe(took.as_secs_f64());
            if let Some(result) = failure {
                self.attempted(&spec.scheduler, result, *took);
            }
        }
    }

    pub fn folded(&mut self, reconciler: &str, deltas: &[&Delta], world: &World) {
        let mut victims = 0_u32;
        for delta in deltas
            .iter()
            .filter(|delta| delta.key.resource == resource::PODS)
        {
            if let Some(queue) = delta.after.as_ref().and_then(|it| queue_of(it, world)) {
                self.track(&delta.key, queue);
                continue;
            }
            let [was_deleted, is_deleted] = [&delta.before, &delta.after]
                .map(|it| it.as_ref().is_none_or(|it| it.object.is_terminating()));
            victims += u32::from(reconciler == NAME && is_deleted && !was_deleted);
            if let Some(pod) = self
                .pending
                .remove(&delta.key)
                .filter(|_| reconciler == NAME)
                && let Some(((at, took), spec)) =
                    pod.placed.zip(delta.after.as_ref().and_then(|it| it.pod()))
            {
                self.attempted(&spec.scheduler, "scheduled", took + at.elapsed());
                self.pod_attempts.observe(pod.attempts.into());
                let attempts = if pod.attempts < MAX_ATTEMPTS {
                    pod.attempts.to_string()
                } else {
                    format!("{MAX_ATTEMPTS}+")
                };
                self.pod_durations
                    .get_or_create(&vec![("attempts", attempts)])
                    .observe(pod.since.elapsed().as_secs_f64());
            }
        }
        if victims > 0 {
            self.preemptions.inc();
            self.victims.observe(victims.into());
        }
    }

    #[rustfmt::skip]
    pub fn families(&self) -> [Described<'_>; 8] {
        for queue in ["active", "gated", "unschedulable"] {
            let count = self.pending.values().filter(|pod| pod.queue == queue).count();
            self.queues.get_or_create(&[("queue", queue)]).set(count as i64);
        }
        [
            ("scheduler_pending_pods", "Pods that wait for a node.", &self.queues),
            ("scheduler_schedule_attempts", "Attempts to place a pod.", &self.attempts),
            ("scheduler_scheduling_attempt_duration_seconds", "Time of an attempt, with its bind.", &self.attempt_durations),
            ("scheduler_scheduling_algorithm_duration_seconds", "Time to look for a node.", &self.algorithm_durations),
            ("scheduler_pod_scheduling_attempts", "Attempts that a bound pod needed.", &self.pod_attempts),
            ("scheduler_pod_scheduling_sli_duration_seconds", "Time that a bound pod was pending under this leader.", &self.pod_durations),
            ("scheduler_preemption_attempts", "Preemptions that found victims.", &self.preemptions),
            ("scheduler_preemption_victims", "Pods that a preemption deleted.", &self.victims),
        ]
    }
}
