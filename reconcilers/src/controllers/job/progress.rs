//! How far a Job has come, with the pods that are not counted yet, and whether that decides its success or failure.

use super::indexes::IndexSet;
use super::pod::{FAILURES, Failure, IGNORED_FAILURES, JobPod};
use super::run::Run;
use eventstore::Time;
use std::collections::{BTreeMap, BTreeSet};
use types::k8s_openapi::api::batch::v1::SuccessPolicyRule;

pub const SUCCESS_CRITERIA_MET: &str = "SuccessCriteriaMet";
pub const FAILURE_TARGET: &str = "FailureTarget";

pub struct Progress<'a> {
    pub succeeded: i64,
    failed: i64,
    /// The counters as they are stored.
    pub stored_succeeded: i64,
    pub stored_failed: i64,
    pub completed_indexes: IndexSet,
    /// None without `backoffLimitPerIndex`.
    pub failed_indexes: Option<IndexSet>,
    /// The last failed pod of each index that waits for a retry. It keeps its finalizer until then, because it holds the failure count.
    pub retries: BTreeMap<i64, &'a JobPod<'a>>,
}

/// How a Job ends. It gets an interim condition at once, and the terminal one when all of its pods have ended.
pub struct Verdict {
    pub is_success: bool,
    pub reason: String,
    pub message: String,
}

impl Verdict {
    fn new(is_success: bool, reason: &str, message: &str) -> Self {
        Self {
            is_success,
            reason: reason.to_owned(),
            message: message.to_owned(),
        }
    }

    pub fn completions_reached() -> Self {
        let message = "Reached expected number of succeeded pods";
        Self::new(true, "CompletionsReached", message)
    }
}

impl<'a> Progress<'a> {
    pub fn of(run: &'a Run<'a>) -> Self {
        let (stored_succeeded, stored_failed) = stored_counters(run);
        let tracked = || run.valid_pods().filter(|pod| pod.is_tracked);
        let successes = || tracked().filter(|pod| pod.has_succeeded());
        let failures = tracked().filter_map(|pod| pod.failure.as_ref());
        let failures = failures.filter(|failure| **failure != Failure::Ignore);
        let mut progress = Self {
            succeeded: stored_succeeded + successes().count() as i64,
            failed: stored_failed + failures.count() as i64,
            stored_succeeded,
            stored_failed,
            completed_indexes: IndexSet::default(),
            failed_indexes: None,
            retries: BTreeMap::new(),
        };
        let Some(completions) = run.completions().filter(|_| run.is_indexed()) else {
            return progress;
        };
        // An index keeps its first result, even if a second pod had it too.
        let failed = IndexSet::parse(run.status.failed_indexes.as_deref(), completions);
        let succeeded = successes().filter_map(|pod| pod.index);
        let completed = IndexSet::parse(run.status.completed_indexes.as_deref(), completions)
            .with(succeeded.filter(|index| !failed.contains(*index)));
        if let Some(limit) = run.spec.backoff_limit_per_index {
            let exhausted = tracked().filter(|pod| fails_index(pod, limit.into()));
            let exhausted = exhausted.filter_map(|pod| pod.index);
            let failed = failed.with(exhausted.filter(|index| !completed.contains(*index)));
            progress.retries = retries(run, &completed.union(&failed));
            progress.failed_indexes = Some(failed);
        }
        progress.succeeded = completed.count();
        progress.completed_indexes = completed;
        progress
    }

    /// Whether no more pods need to succeed.
    pub fn has_enough(&self, run: &Run) -> bool {
        self.succeeded >= run.completions().unwrap_or(1)
    }

    /// The end that does not wait for the active pods, if there is one. The first one that was stored stands.
    pub fn verdict(&self, run: &Run, deadline: Option<Time>) -> Option<Verdict> {
        for (name, is_success) in [(SUCCESS_CRITERIA_MET, true), (FAILURE_TARGET, false)] {
            if let Some(stored) = run.condition(name) {
                let [reason, message] =
                    [&stored.reason, &stored.message].map(|text| text.as_deref().unwrap_or(""));
                return Some(Verdict::new(is_success, reason, message));
            }
        }
        if let Some((reason, message)) = self.failure(run, deadline) {
            return Some(Verdict::new(false, reason, message));
        }
        let rules = &run.spec.success_policy.as_ref()?.rules;
        let met = rules.iter().position(|rule| self.meets(run, rule))?;
        let message = format!("Matched rules at index {met}");
        Some(Verdict::new(true, "SuccessPolicy", &message))
    }

    fn failure<'r>(&self, run: &'r Run, deadline: Option<Time>) -> Option<(&'static str, &'r str)> {
        for pod in &run.pods {
            if let Some(Failure::FailJob { message }) = &pod.failure {
                return Some(("PodFailurePolicy", message));
            }
        }
        let limit = i64::from(run.spec.backoff_limit.unwrap_or(6));
        let failed_indexes = self.failed_indexes.as_ref().map_or(0, IndexSet::count);
        let max_failed_indexes = run.spec.max_failed_indexes.map_or(i64::MAX, i64::from);
        if self.failed > limit || restarts(run) >= limit.max(1) {
            let message = "Job has reached the specified backoff limit";
            Some(("BackoffLimitExceeded", message))
        } else if deadline.is_some_and(|deadline| deadline <= run.now) {
            let message = "Job was active longer than specified deadline";
            Some(("DeadlineExceeded", message))
        } else if failed_indexes > max_failed_indexes {
            let message = "Job has exceeded the specified maximal number of failed indexes";
            Some(("MaxFailedIndexesExceeded", message))
        } else if failed_indexes > 0 && failed_indexes + self.succeeded >= run.completions()? {
            Some(("FailedIndexes", "Job has failed indexes"))
        } else {
            None
        }
    }

    fn meets(&self, run: &Run, rule: &SuccessPolicyRule) -> bool {
        let wanted = rule.succeeded_count.map_or(i64::MAX, i64::from);
        let (found, wanted) = match rule.succeeded_indexes.as_deref() {
            None => (self.succeeded, wanted),
            list => {
                let listed = IndexSet::parse(list, run.completions().unwrap_or(0));
                let found = listed.count_shared(&self.completed_indexes);
                (found, wanted.min(listed.count()))
            }
        };
        found >= wanted.max(1)
    }
}

/// `succeeded` and `failed`. A status that was copied from Kubernetes may list pods as uncounted; those that are not tracked any more
/// will not be seen again.
fn stored_counters(run: &Run) -> (i64, i64) {
    let uncounted = run.status.uncounted_terminated_pods.clone();
    let uncounted = uncounted.unwrap_or_default();
    let total = |counter: Option<i32>, uids: Option<Vec<String>>| {
        let is_tracked = |uid: &String| {
            let pod = uid.parse().ok().and_then(|uid| run.world.of_uid(uid));
            pod.is_some_and(|pod| super::tracking::is_tracked(pod))
        };
        let untracked = uids.iter().flatten().filter(|uid| !is_tracked(uid));
        i64::from(counter.unwrap_or(0)) + untracked.count() as i64
    };
    (
        total(run.status.succeeded, uncounted.succeeded),
        total(run.status.failed, uncounted.failed),
    )
}

fn fails_index(pod: &JobPod, limit: i64) -> bool {
    match pod.failure {
        None | Some(Failure::Ignore) => false,
        Some(Failure::FailIndex) => true,
        Some(Failure::Count | Failure::FailJob { .. }) => pod.earlier(FAILURES) >= limit,
    }
}

fn retries<'a>(run: &'a Run<'a>, settled: &IndexSet) -> BTreeMap<i64, &'a JobPod<'a>> {
    let mut retries: BTreeMap<i64, &JobPod> = BTreeMap::new();
    // Otherwise the finalizers would block the deletion of the namespace.
    if !run.may_create_pods() {
        return retries;
    }
    let active = run.pods.iter().filter(|pod| pod.is_active());
    let active: BTreeSet<i64> = active.filter_map(|pod| pod.index).collect();
    let attempt = |pod: &JobPod| pod.earlier(FAILURES) + pod.earlier(IGNORED_FAILURES);
    for pod in run.pods.iter().filter(|pod| pod.failure.is_some()) {
        let index = pod.index.filter(|index| !settled.contains(*index));
        if let Some(index) = index.filter(|index| !active.contains(index)) {
            let last = retries.entry(index).or_insert(pod);
            if attempt(pod) >= attempt(last) {
                *last = pod;
            }
        }
    }
    retries
}

/// With `restartPolicy: OnFailure`, how often the containers of the unfinished pods have been restarted.
fn restarts(run: &Run) -> i64 {
    let template = run.spec.template.spec.as_ref();
    let Some(template) = template.filter(|pod| pod.restart_policy.as_deref() == Some("OnFailure"))
    else {
        return 0;
    };
    // The view's count leaves out init containers.
    let has_init = template.init_containers.iter().flatten().next().is_some();
    let unfinished = run.pods.iter().filter(|pod| !pod.pod.finished());
    let restarted = unfinished.filter(|pod| has_init || pod.pod.restarts > 0);
    let count = |pod: &JobPod| {
        let details = pod.details();
        let counts = details.containers().map(|one| i64::from(one.restart_count));
        counts.sum::<i64>()
    };
    restarted.map(count).sum()
}
