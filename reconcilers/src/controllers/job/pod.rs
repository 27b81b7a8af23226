//! What the Job controller reads of a pod. Exit codes and times are decoded on demand, and only for the few pods that need it.

use super::tracking;
use crate::controllers::owned_pods::OwnedPod;
use crate::world::{CachedObject, Pod, PodPhase};
use eventstore::Time;
use serde::Deserialize;
use types::json::or_default;
use types::pod::PodCondition;

/// An annotation, and also a label.
pub const INDEX: &str = "batch.kubernetes.io/job-completion-index";
/// How many earlier pods of the same index have failed.
pub const FAILURES: &str = "batch.kubernetes.io/job-index-failure-count";
/// The same for failures that the pod failure policy ignored.
pub const IGNORED_FAILURES: &str = "batch.kubernetes.io/job-index-ignored-failure-count";

/// What a pod's failure means for its Job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    Count,
    Ignore,
    FailIndex,
    FailJob { message: String },
}

pub struct JobPod<'a> {
    pub cached: &'a CachedObject,
    pub pod: &'a Pod,
    /// Its completion index, if the Job is Indexed and has that index.
    pub index: Option<i64>,
    /// It has the tracking finalizer, so it is not counted yet.
    pub is_tracked: bool,
    /// Set for a tracked pod that counts as failed.
    pub failure: Option<Failure>,
}

impl<'a> JobPod<'a> {
    /// `indexes` is the number of indexes of an Indexed Job.
    pub fn new(OwnedPod { cached, pod }: OwnedPod<'a>, indexes: Option<i64>) -> Self {
        let index = indexes.and_then(|indexes| {
            let index = cached.meta.annotation(INDEX)?.parse().ok()?;
            (0..indexes).contains(&index).then_some(index)
        });
        Self {
            cached,
            pod,
            index,
            is_tracked: tracking::is_tracked(cached),
            failure: None,
        }
    }

    pub fn owned(&self) -> OwnedPod<'a> {
        let Self { cached, pod, .. } = *self;
        OwnedPod { cached, pod }
    }

    pub fn is_active(&self) -> bool {
        self.pod.active(self.cached)
    }

    /// Deleted, and not yet ended.
    pub fn is_terminating(&self) -> bool {
        self.cached.object.is_terminating() && !self.pod.finished()
    }

    pub fn has_succeeded(&self) -> bool {
        self.pod.phase == PodPhase::Succeeded
    }

    /// The value of `FAILURES` or `IGNORED_FAILURES`.
    pub fn earlier(&self, annotation: &str) -> i64 {
        let count = self.cached.meta.annotation(annotation);
        let count = count.and_then(|count| count.parse::<i32>().ok());
        count.unwrap_or(0).max(0).into()
    }

    /// A status that cannot be decoded is empty.
    pub fn details(&self) -> Details {
        #[derive(Deserialize)]
        struct WithStatus {
            status: Details,
        }
        let decoded = self.cached.decode(|json| serde_json::from_slice(json));
        decoded.map_or_else(|_| Details::default(), |pod: WithStatus| pod.status)
    }

    /// When its last container ended; failing that, when it became unready, was deleted, or was created.
    pub fn finish_time(&self) -> Time {
        let (details, stamps) = (self.details(), &self.cached.object.stamps);
        let ended = details
            .containers()
            .filter_map(|container| Time::parse(&container.state.terminated.as_ref()?.finished_at));
        let unready = || {
            let mut conditions = details.conditions.iter();
            let ready = conditions.find(|one| one.name == "Ready" && one.status == "False")?;
            Time::parse(ready.last_transition_time.as_ref()?)
        };
        let deleted = stamps
            .deletion
            .map(|deletion| deletion.at.plus_ms(deletion.grace_s.saturating_mul(-1000)));
        let ended = ended.max().filter(|_| self.pod.finished());
        ended.or_else(unready).or(deleted).unwrap_or(stamps.created)
    }
}

/// The part of a pod's status that the world's view leaves out.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Details {
    #[serde(deserialize_with = "or_default")]
    pub conditions: Vec<PodCondition>,
    #[serde(deserialize_with = "or_default")]
    container_statuses: Vec<Container>,
    #[serde(deserialize_with = "or_default")]
    init_container_statuses: Vec<Container>,
}

impl Details {
    /// Init containers come last.
    pub fn containers(&self) -> impl Iterator<Item = &Container> {
        let init = &self.init_container_statuses;
        self.container_statuses.iter().chain(init)
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Container {
    pub name: String,
    pub restart_count: i32,
    #[serde(deserialize_with = "or_default")]
    pub state: State,
}

#[derive(Default, Deserialize)]
pub struct State {
    pub terminated: Option<Terminated>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Terminated {
    pub exit_code: i32,
    #[serde(deserialize_with = "or_default")]
    finished_at: String,
}
