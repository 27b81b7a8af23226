//! An unfinished Job with its pods: the input of one decision.

use super::failure_policy;
use super::pod::JobPod;
use crate::controllers::owned_pods::OwnedPod;
use crate::world::{CachedObject, PodPhase, World};
use eventstore::Time;
use std::sync::Arc;
use types::k8s_openapi::api::batch::v1::{JobCondition, JobSpec, JobStatus};

pub struct Run<'a> {
    pub world: &'a World,
    pub job: &'a CachedObject,
    pub spec: &'a JobSpec,
    /// As it is stored.
    pub status: &'a JobStatus,
    /// In the order of their last changes.
    pub pods: Vec<JobPod<'a>>,
    pub now: Time,
}

impl<'a> Run<'a> {
    pub fn new(
        world: &'a World,
        job: &'a CachedObject,
        spec: &'a JobSpec,
        status: &'a JobStatus,
        pods: &'a [Arc<CachedObject>],
        now: Time,
    ) -> Self {
        let mut run = Self {
            world,
            job,
            spec,
            status,
            pods: Vec::new(),
            now,
        };
        run.pods = OwnedPod::all(pods).map(|pod| run.classify(pod)).collect();
        run.pods.sort_by_key(|pod| pod.cached.object.revision());
        run
    }

    fn classify(&self, owned: OwnedPod<'a>) -> JobPod<'a> {
        let mut pod = JobPod::new(owned, self.completions().filter(|_| self.is_indexed()));
        let has_failed =
            pod.pod.phase == PodPhase::Failed || pod.is_terminating() && !self.awaits_termination();
        if pod.is_tracked && has_failed {
            pod.failure = Some(failure_policy::action(self.spec, &pod));
        }
        pod
    }

    /// None for a work queue, which is done when any pod has succeeded and all have ended.
    pub fn completions(&self) -> Option<i64> {
        self.spec.completions.map(i64::from)
    }

    pub fn is_indexed(&self) -> bool {
        self.spec.completion_mode.as_deref() == Some("Indexed")
    }

    pub fn is_suspended(&self) -> bool {
        self.spec.suspend == Some(true)
    }

    /// Whether a deleted pod is replaced only when it has ended, and not as soon as it is terminating.
    pub fn awaits_termination(&self) -> bool {
        self.spec.pod_replacement_policy.as_deref() == Some("Failed")
            || self.spec.pod_failure_policy.is_some()
    }

    pub fn may_create_pods(&self) -> bool {
        let job = &self.job.object;
        !job.is_terminating() && self.world.namespace_is_active(&job.key.namespace)
    }

    /// The pods that count: in an Indexed Job, only those with a valid index.
    pub fn valid_pods(&self) -> impl Iterator<Item = &JobPod<'a>> {
        self.pods.iter().filter(|pod| self.is_valid(pod))
    }

    pub fn is_valid(&self, pod: &JobPod) -> bool {
        pod.index.is_some() || !self.is_indexed()
    }

    /// The stored condition of this type, if it is True.
    pub fn condition(&self, name: &str) -> Option<&'a JobCondition> {
        let mut conditions = self.status.conditions.iter().flatten();
        conditions.find(|condition| condition.type_ == name && condition.status == "True")
    }

    /// When `activeDeadlineSeconds` ends. It does not run while the Job is suspended.
    pub fn deadline(&self, start: Option<Time>) -> Option<Time> {
        let seconds = self.spec.active_deadline_seconds?;
        let start = start.filter(|_| !self.is_suspended())?;
        // A start that this decision sets is not stored yet.
        let start = if start.s() == self.now.s() {
            start
        } else {
            self.world.rebase(start, self.job, self.now)
        };
        Some(start.plus_ms(seconds.saturating_mul(1000)))
    }
}
