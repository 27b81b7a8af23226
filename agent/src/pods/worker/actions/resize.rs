//! Applies a pod's allocated resources to its cgroup, its running containers and its volumes in memory.

use chrono::TimeDelta;
use types::quantity::Quantity;

use super::{ActionRunner, Outcome};
use crate::pods::resize::{self, Applied};
use crate::pods::worker::pod_cgroup::{self, ResizeStep};
use crate::storage::volumes::memory::{self, SizeChange};

/// The wait after a resize has failed.
const RETRY_S: i64 = 10;

impl ActionRunner {
    /// `containers` has ids and names.
    pub(super) async fn resize(&mut self, containers: &[(String, String)]) -> Outcome {
        let applied = self.apply_resources(containers).await;
        let mut progress = self.memory.resize.in_progress.take().unwrap_or_default();
        let generation = progress.generation;
        let Err(error) = applied else {
            let message = resize::event_message("completed", &self.pod, generation, None);
            self.event("Normal", "ResizeCompleted", message, "");
            return Outcome::All;
        };
        if progress.error.is_none() {
            let message = resize::event_message("error", &self.pod, generation, Some(&error));
            self.event("Warning", "ResizeError", message, "");
        }
        progress.error = Some(error);
        progress.retry_at = self.context.now() + TimeDelta::seconds(RETRY_S);
        self.memory.resize.in_progress = Some(progress);
        Outcome::BackingOff
    }

    /// Volumes shrink before the memory limits change and grow afterwards, so that none is ever larger than the limit allows.
    async fn apply_resources(&mut self, containers: &[(String, String)]) -> Result<(), String> {
        self.check_memory_usage(containers).await?;

        let changes = memory::size_changes(&self.dirs, &self.context.downward(&self.pod, &[]));
        let changes = changes.map_err(|error| error.to_string())?;
        let (smaller, larger): (Vec<_>, Vec<_>) =
            changes.into_iter().partition(SizeChange::shrinks);

        self.resize_volumes(&smaller)?;
        self.resize_cgroups(containers).await?;
        self.resize_volumes(&larger)
    }

    fn resize_volumes(&self, changes: &[SizeChange]) -> Result<(), String> {
        let resized = changes.iter().try_for_each(|it| it.apply(&self.dirs));
        resized.map_err(|error| error.to_string())
    }

    async fn resize_cgroups(&mut self, containers: &[(String, String)]) -> Result<(), String> {
        let (context, pod) = (self.context.clone(), self.pod.clone());
        // As at a start, the pod's cgroup has no limits if an earlier release created it.
        let has_cgroup_limits = self.dirs.limits_marker().exists();
        if has_cgroup_limits {
            pod_cgroup::resize(&context, &pod, ResizeStep::BeforeContainers).await?;
        }
        for (id, name) in containers {
            let Some(spec) = pod.container(name) else {
                continue;
            };
            let resources = context.facts.resources.for_container(&pod, spec);
            let updated = context
                .runtime
                .update_container_resources(id, resources)
                .await;
            updated.map_err(|error| format!("failed to update container {name:?}: {error}"))?;
            self.memory
                .resize
                .applied
                .insert(id.clone(), Applied::of(&pod, spec));
        }
        if has_cgroup_limits {
            pod_cgroup::resize(&context, &pod, ResizeStep::AfterContainers).await?;
        }
        self.memory.resize.pod_applied = pod.spec.resources.clone();
        Ok(())
    }

    /// A memory limit does not fall below the present usage, which would invite the OOM killer.
    async fn check_memory_usage(&self, containers: &[(String, String)]) -> Result<(), String> {
        let state = &self.memory.resize;
        // The subject of the message, the container's id or none for the pod, and the limit.
        let mut lowered: Vec<(String, Option<&String>, i64)> = Vec::new();
        let old = state.pod_applied.limits.get("memory");
        if let Some(limit) = lowered_to(old, self.pod.spec.resources.limits.get("memory")) {
            lowered.push(("pod".to_owned(), None, limit));
        }
        for (id, name) in containers {
            let old = state
                .applied
                .get(id)
                .and_then(|applied| applied.limit("memory"));
            let spec = self.pod.container(name);
            let new = spec.and_then(|spec| spec.resources.limits.get("memory"));
            if let Some(limit) = lowered_to(old, new) {
                lowered.push((format!("container {name:?}"), Some(id), limit));
            }
        }
        if lowered.is_empty() {
            return Ok(());
        }
        let stats = self.context.runtime.container_stats().await;
        let stats = stats.map_err(|error| format!("unable to read memory usage: {error}"))?;
        let mut errors = Vec::new();
        for (subject, id, limit) in lowered {
            let own = stats
                .iter()
                .filter(|one| one.pod_uid == self.pod.metadata.uid);
            let counted = own.filter(|one| id.is_none_or(|id| one.id == *id));
            let usage: u64 = counted.map(|one| one.working_set_bytes).sum();
            if usage >= limit.unsigned_abs() {
                errors.push(format!("attempting to set {subject} memory limit ({limit}) below current usage ({usage})"));
            }
        }
        if errors.is_empty() {
            return Ok(());
        }
        Err(format!(
            "cannot decrease memory limits: {}",
            errors.join(", ")
        ))
    }
}

/// The new limit, if it is lower. A limit of 0 is none.
fn lowered_to(old: Option<&Quantity>, new: Option<&Quantity>) -> Option<i64> {
    let bytes = |limit: Option<&Quantity>| limit.map(Quantity::value).filter(|bytes| *bytes > 0);
    bytes(new).filter(|new| bytes(old).is_none_or(|old| *new < old))
}
