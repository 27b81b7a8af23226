//! A pod that has not ended, and what history has of it since the change. Its versions are read only when an answer needs them.

use std::ops::Range;
use std::sync::Arc;

use eventstore::{Object, PODS, Time};
use serde_json::Value;
use types::conditions;
use types::json::{entries, items, text};

use super::{Gap, Search};
use crate::desired::contains;
use crate::history::Read;
use crate::version::Version;

pub(super) struct Pod<'a> {
    search: Search<'a>,
    pub stored: Arc<Object>,
    pub value: Value,
}

/// When a pod took values from another object.
pub(super) struct Start {
    /// From the last version of the pod that does not show it, to the first that does.
    pub revisions: Range<u64>,
    /// By the node's clock. None if that clock is ahead of the log's.
    pub not_before: Option<Time>,
}

impl Start {
    /// At the admission of a pod.
    pub fn at(revision: u64) -> Self {
        Self {
            revisions: revision..revision + 1,
            not_before: None,
        }
    }
}

impl<'a> Pod<'a> {
    /// The pods of a namespace that have been written since the change, and so may have started since.
    pub fn changed_in(search: Search<'a>, namespace: &str) -> Vec<Self> {
        let all = search.view.list(PODS, Some(namespace));
        all.filter_map(|stored| Self::of(search, stored)).collect()
    }

    /// None if it has ended, or has not been written since the change.
    pub fn of(search: Search<'a>, stored: &Arc<Object>) -> Option<Self> {
        if stored.is_terminating() || stored.revision() <= search.since {
            return None;
        }

        let value = stored.to_value();
        if matches!(text(&value["status"]["phase"]), "Succeeded" | "Failed") {
            return None;
        }
        Some(Self {
            search,
            stored: stored.clone(),
            value,
        })
    }

    pub fn gap(&self) -> Gap {
        Gap::Cut {
            pod: self.stored.key.clone(),
        }
    }

    /// Since the change, newest first.
    fn versions(&self) -> impl Iterator<Item = Read<Version>> {
        let Search { reader, since, .. } = self.search;
        reader.lineage(&self.stored.key, self.stored.revision(), since)
    }

    /// Whether it was created after the change. It takes one read.
    pub fn is_newer(&self) -> Read<bool> {
        let Search { reader, since, .. } = self.search;
        let then = reader.object(&self.stored.key, since)?;
        Ok(then.is_none_or(|it| it.uid() != self.stored.uid()))
    }

    /// The revision of its creation. None if it is older than the change, or the walk is cut.
    pub fn creation(&self) -> Read<Option<u64>> {
        let Search { reader, since, .. } = self.search;
        if !self.is_newer()? {
            return Ok(None);
        }

        // Only a StatefulSet uses a name again.
        let first = reader.first_change(&self.stored.key, since)?;
        if let Some(first) = first.filter(|it| it.record.uid == self.stored.uid()) {
            return Ok(Some(first.record.revision));
        }

        for version in self.versions() {
            let record = version?.record;
            if record.before == 0 {
                return Ok(Some(record.revision));
            }
        }
        Ok(None)
    }

    pub fn is_ready(&self) -> bool {
        is_ready(&self.value)
    }

    pub fn is_waiting_or_crashing(&self) -> bool {
        let fails = |it: &Value| {
            it["state"]["waiting"].is_object() || it["restartCount"].as_i64() > Some(0)
        };
        self.value["status"]["phase"] == "Pending" || self.container_statuses().any(fails)
    }

    /// False only if every version since its creation was read, and none was ready.
    pub fn may_have_been_ready(&self) -> Read<bool> {
        for version in self.versions() {
            let record = version?.record;
            let then = self.search.reader.object(&record.key, record.revision)?;
            if then.is_none_or(|it| is_ready(&it.to_value())) {
                return Ok(true);
            }
            if record.before == 0 {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub fn container_statuses(&self) -> impl Iterator<Item = &Value> {
        container_statuses(&self.value)
    }

    /// The start of a container's present run. None if it does not run and has not completed, because its next start reads the values
    /// again, or if it started before the change.
    pub fn start_of(&self, status: &Value) -> Read<Option<Start>> {
        let Search { reader, since, .. } = self.search;
        let state = &status["state"];
        let completed = Some(&state["terminated"]).filter(|it| it["exitCode"] == 0);
        let Some(started) = completed.unwrap_or(&state["running"])["startedAt"].as_str() else {
            return Ok(None);
        };

        let has_run = |earlier: Arc<Object>| {
            let is_same = |it: &Value| {
                it["name"] == status["name"]
                    && entries(&it["state"]).any(|(_, run)| run["startedAt"] == started)
            };
            earlier.uid() == self.stored.uid()
                && contains(&earlier, started)
                && container_statuses(&earlier.to_value()).any(is_same)
        };
        if reader.object(&self.stored.key, since)?.is_some_and(has_run) {
            return Ok(None);
        }

        for version in self.versions() {
            let Version { event, record } = version?;
            let without_run = match record.before {
                0 => record.revision - 1,
                before if !reader.object(&record.key, before)?.is_some_and(has_run) => before,
                _ => continue,
            };
            return Ok(Some(Start {
                revisions: without_run..record.revision,
                not_before: Time::parse(started).filter(|it| *it <= event.time),
            }));
        }
        Ok(None)
    }
}

fn container_statuses(pod: &Value) -> impl Iterator<Item = &Value> {
    let lists = ["initContainerStatuses", "containerStatuses"].into_iter();
    lists.flat_map(|list| items(&pod["status"][list]))
}

fn is_ready(pod: &Value) -> bool {
    conditions::find(&pod["status"], "Ready").is_some_and(|it| it["status"] == "True")
}
