//! Which pods a running Job deletes and creates. The active pods and the successes never add up to more than `completions`.

use super::pod::JobPod;
use super::progress::Progress;
use super::run::Run;
use super::{NAME, backoff, template, tracking};
use crate::controllers::owned_pods::limit::Allowance;
use crate::controllers::owned_pods::{self, BURST, OwnedPod, rank};
use crate::runtime::Draft;
use crate::runtime::budget::{self, Budget};
use crate::runtime::change::unchanged;
use eventstore::{Key, Time};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub struct Scaling<'a> {
    pub drafts: Vec<Draft>,
    /// They lose their finalizers, because they have not failed.
    pub deleted: Vec<&'a JobPod<'a>>,
    pub created: i64,
    /// When the earliest back-off delay ends.
    pub retry_at: Option<Time>,
    pub allowance: Allowance,
}

impl<'a> Scaling<'a> {
    pub fn plan(run: &'a Run<'a>, progress: &Progress) -> Self {
        let active = Vec::from_iter(run.pods.iter().filter(|pod| pod.is_active()));
        let parallelism = i64::from(run.spec.parallelism.unwrap_or(1));
        let wanted = match run.completions() {
            _ if run.is_suspended() => 0,
            Some(completions) => (completions - progress.succeeded).min(parallelism).max(0),
            // The queue is empty, and the other workers finish their last items.
            None if progress.succeeded > 0 => active.len() as i64,
            None => parallelism,
        };
        let mut scaling = Self::default();
        scaling.delete(run, surplus(run, progress, &active, wanted as usize));
        // Which pods take a place. With the policy Failed, a deleted pod does so until it has ended.
        let deleted = BTreeSet::from_iter(scaling.deleted.iter().map(|pod| key(pod)));
        let occupying = Vec::from_iter(run.pods.iter().filter(|pod| {
            if deleted.contains(key(pod)) {
                run.awaits_termination() && tracking::outlasts_release(pod)
            } else {
                pod.is_active() || run.awaits_termination() && pod.is_terminating()
            }
        }));
        let missing = wanted - occupying.len() as i64;
        if missing > 0 && run.may_create_pods() {
            scaling.allowance = Allowance::new(
                active.iter().map(|pod| pod.owned()),
                missing,
                run.job.weight(),
            );
            scaling.create(run, progress, &occupying);
        }
        scaling
    }

    fn delete(&mut self, run: &Run, pods: Vec<&'a JobPod<'a>>) {
        let name = &run.job.object.key.name;
        let intent = if run.is_suspended() {
            format!("delete a pod of {name}, which is suspended")
        } else {
            format!("delete a surplus pod of {name}")
        };
        let delete = |pod: &&JobPod| owned_pods::delete(run.job, pod.cached, intent.clone());
        self.drafts = pods.iter().map(delete).collect();
        owned_pods::record_events(NAME, run.world, run.job, &mut self.drafts, run.now);
        for (draft, pod) in self.drafts.iter_mut().zip(&pods) {
            if pod.is_tracked {
                draft.writes.insert(0, tracking::untrack(pod.cached));
            }
        }
        self.deleted = pods;
    }

    fn create(&mut self, run: &Run, progress: &Progress, occupying: &[&JobPod]) {
        let count = self.allowance.pods;
        if progress.failed_indexes.is_none() && self.is_delayed(run, backoff::of_job(run)) {
            return;
        }
        let mut indexes = vec![None; count];
        if let Some(completions) = run.completions().filter(|_| run.is_indexed()) {
            let failed = progress.failed_indexes.clone().unwrap_or_default();
            let settled = progress.completed_indexes.union(&failed);
            let taken = settled.with(occupying.iter().filter_map(|pod| pod.index));
            indexes = taken.missing(completions).take(count).map(Some).collect();
        }
        let mut terminating: BTreeMap<Option<i64>, Vec<&JobPod>> = BTreeMap::new();
        for pod in &run.pods {
            if pod.failure.is_some() && pod.is_terminating() {
                terminating.entry(pod.index).or_default().push(pod);
            }
        }
        let job = run.job.object.to_value();
        let mut drafts = Vec::new();
        for (number, index) in indexes.into_iter().enumerate() {
            let failed = index.and_then(|index| progress.retries.get(&index).copied());
            if self.is_delayed(run, failed.map(|pod| backoff::of_index(run, pod))) {
                continue;
            }
            let mut draft = template::create(run, &job["spec"]["template"], number, index, failed);
            // Until it is counted as failed, the replaced pod may still succeed.
            let replaced = terminating.get_mut(&index).and_then(Vec::pop);
            let expected = replaced.map(|pod| unchanged(pod.cached));
            draft.expectations.extend(expected);
            drafts.push(draft);
        }
        owned_pods::record_events(NAME, run.world, run.job, &mut drafts, run.now);
        if let Some(last) = drafts.last_mut() {
            let limited = self.allowance.event(NAME, run.world, run.job, run.now);
            last.writes.extend(limited);
        }
        self.created = drafts.len() as i64;
        self.drafts.extend(drafts);
    }

    fn is_delayed(&mut self, run: &Run, until: Option<Time>) -> bool {
        let until = until.filter(|until| *until > run.now);
        self.retry_at = self.retry_at.into_iter().chain(until).min();
        until.is_some()
    }
}

fn key<'a>(pod: &JobPod<'a>) -> &'a Key {
    &pod.cached.object.key
}

/// The active pods to delete: those whose index is invalid, complete or taken by a better pod, and the worst ones above `wanted`.
fn surplus<'a>(
    run: &Run,
    progress: &Progress,
    active: &[&'a JobPod<'a>],
    wanted: usize,
) -> Vec<&'a JobPod<'a>> {
    let is_needed = |pod: &JobPod, seen: &mut BTreeSet<i64>| match pod.index {
        Some(index) => !progress.completed_indexes.contains(index) && seen.insert(index),
        None => !run.is_indexed(),
    };
    let mut seen = BTreeSet::new();
    if active.len() <= wanted && active.iter().all(|pod| is_needed(pod, &mut seen)) {
        return Vec::new();
    }
    let by_key = BTreeMap::from_iter(active.iter().map(|pod| (key(pod), *pod)));
    let mut ranked: Vec<OwnedPod> = active.iter().map(|pod| pod.owned()).collect();
    rank::sort_for_deletion(&mut ranked, &BTreeMap::new());
    let best_first = ranked.iter().rev();
    let best_first = best_first.filter_map(|pod| by_key.get(&pod.cached.object.key).copied());
    seen.clear();
    let (needed, mut surplus): (Vec<_>, Vec<_>) =
        best_first.partition(|pod| is_needed(pod, &mut seen));
    surplus.extend(needed.into_iter().skip(wanted).rev());
    surplus.truncate(BURST);
    let mut budget = Budget(budget::DECISION);
    surplus.retain(|pod| budget.admits(pod.cached.weight()));
    surplus
}
