//! kube-controller-manager's stable metrics: of Jobs, CronJobs and evictions from nodes.

use super::{Counter, Described, Family, Histogram, Labels, doubling, labels};
use eventstore::Time;
use reconcilers::{CachedObject, Delta, RoundOutcome, Waiting, World, resource};
use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use types::conditions;
use types::json::text;
use types::write::Operation;

const JOB_CONTROLLER: &str = "job-controller";
const JOBS: &str = "batch/jobs";
const REASONS: [&str; 7] = [
    "BackoffLimitExceeded",
    "CompletionsReached",
    "DeadlineExceeded",
    "FailedIndexes",
    "MaxFailedIndexesExceeded",
    "PodFailurePolicy",
    "SuccessPolicy",
];

#[derive(Debug)]
pub(super) struct Controllers {
    syncs: Family<Labels, Counter>,
    sync_durations: Family<Labels, Histogram>,
    finished_pods: Family<Labels, Counter>,
    finished_jobs: Family<Labels, Counter>,
    creation_skew: Histogram,
    evictions: Family<Labels, Counter>,
}

/// Without its template, which may be large.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Job {
    spec: JobSpec,
    status: Value,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct JobSpec {
    completion_mode: String,
}

fn job(cached: &CachedObject) -> Job {
    serde_json::from_slice(&cached.object.bytes).unwrap_or_default()
}

impl Controllers {
    pub fn new() -> Self {
        Self {
            syncs: Family::default(),
            sync_durations: Family::new_with_constructor(|| doubling(0.004, 15)),
            finished_pods: Family::default(),
            finished_jobs: Family::default(),
            creation_skew: doubling(1.0, 10),
            evictions: Family::default(),
        }
    }

    pub fn decided(&self, outcome: &RoundOutcome, durations: &[Duration], world: &World) {
        let mut actions = BTreeMap::new();
        for decided in outcome
            .drafts
            .iter()
            .filter(|it| it.reconciler == JOB_CONTROLLER)
        {
            let writes = decided
                .draft
                .writes
                .iter()
                .filter(|(key, _)| key.resource == resource::PODS);
            actions.extend(writes.filter_map(|(_, operation)| match operation {
                Operation::Create(_) => Some((&decided.key, "pods_created")),
                Operation::Delete(_) => Some((&decided.key, "pods_deleted")),
                _ => None,
            }));
        }
        let is_failure = |why: &Waiting| {
            matches!(
                why,
                Waiting::Broken { .. } | Waiting::SetAside { .. } | Waiting::TooLarge { .. }
            )
        };
        let failed = BTreeSet::from_iter(
            outcome
                .waiting
                .iter()
                .filter(|it| it.0 == JOB_CONTROLLER && is_failure(&it.2))
                .map(|it| &it.1),
        );
        for ((_, key), took) in outcome
            .decided
            .iter()
            .zip(durations)
            .filter(|((name, _), _)| *name == JOB_CONTROLLER)
        {
            let Some(cached) = world.get(key) else {
                continue;
            };
            let labels = labels([
                ("action", actions.get(key).unwrap_or(&"tracking")),
                ("completion_mode", &job(cached).spec.completion_mode),
                (
                    "result",
                    if failed.contains(key) {
                        "error"
                    } else {
                        "success"
                    },
                ),
            ]);
            self.syncs.get_or_create(&labels).inc();
            self.sync_durations
                .get_or_create(&labels)
                .observe(took.as_secs_f64());
        }
    }

    pub fn folded(&self, reconciler: &str, delta: &Delta) {
        match (
            reconciler,
            &*delta.key.resource,
            &delta.before,
            &delta.after,
        ) {
            (JOB_CONTROLLER, JOBS, Some(before), Some(after)) => {
                self.job_changed(&job(before), &job(after))
            }
            ("cronjob-controller", JOBS, None, Some(job)) => {
                if let Some(due) = job
                    .meta
                    .annotation("batch.kubernetes.io/cronjob-scheduled-timestamp")
                    .and_then(Time::parse)
                {
                    self.creation_skew
                        .observe(job.object.stamps.created.since_ms(due) as f64 / 1e3);
                }
            }
            ("node-controller", resource::NODES, Some(before), Some(after))
                if evicting_taints(after) > evicting_taints(before) =>
            {
                let node = after.object.to_value();
                self.evictions
                    .get_or_create(&labels([(
                        "zone",
                        text(&node["metadata"]["labels"]["topology.kubernetes.io/zone"]),
                    )]))
                    .inc();
            }
            _ => {}
        }
    }

    fn job_changed(&self, before: &Job, after: &Job) {
        let mode = ("completion_mode", after.spec.completion_mode.as_str());
        for (result, condition) in [("succeeded", "Complete"), ("failed", "Failed")] {
            let [counted, now] =
                [before, after].map(|job| job.status[result].as_u64().unwrap_or(0));
            self.finished_pods
                .get_or_create(&labels([mode, ("result", result)]))
                .inc_by(now.saturating_sub(counted));
            if let [None, Some(end)] =
                [before, after].map(|job| conditions::find(&job.status, condition))
            {
                // It may be copied from a condition that a user wrote.
                let reason = REASONS
                    .into_iter()
                    .find(|known| end["reason"] == *known)
                    .unwrap_or_default();
                self.finished_jobs
                    .get_or_create(&labels([mode, ("reason", reason), ("result", result)]))
                    .inc();
            }
        }
    }

    #[rustfmt::skip]
    pub fn families(&self) -> [Described<'_>; 6] {
        [
            ("job_controller_job_syncs", "Decisions about Jobs.", &self.syncs),
            ("job_controller_job_sync_duration_seconds", "Time to decide a Job.", &self.sync_durations),
            ("job_controller_job_pods_finished", "Pods that their Jobs have counted as ended.", &self.finished_pods),
            ("job_controller_jobs_finished", "Jobs that have ended.", &self.finished_jobs),
            ("cronjob_controller_job_creation_skew_duration_seconds", "How late a CronJob's Job was created.", &self.creation_skew),
            ("node_collector_evictions", "Nodes that were tainted to evict their pods.", &self.evictions),
        ]
    }
}

fn evicting_taints(cached: &CachedObject) -> usize {
    cached
        .node()
        .iter()
        .flat_map(|node| &node.taints)
        .filter(|taint| &*taint.effect == "NoExecute")
        .count()
}
