//! A Job never runs past its completions: it creates no pod beyond them, and none for an index that is running or has succeeded.

use super::{Change, JOBS, Objects, PODS, Violation, controller, is_active, is_terminating};
use serde_json::Value;
use std::collections::BTreeMap;
use types::json::text;

const NAME: &str = "a Job stops at its completions";

#[derive(Default)]
pub(super) struct JobCompletions {
    /// For each Job's uid, the index of each pod that succeeded; null if it has none.
    succeeded: BTreeMap<String, Vec<Value>>,
}

impl JobCompletions {
    pub(super) fn check(&mut self, objects: &Objects, change: &Change) -> Result<(), Violation> {
        let Some((pod, uid)) = change
            .after
            .and_then(|pod| Some((pod, controller(pod, "Job")?)))
        else {
            return Ok(());
        };
        let succeeded = self.succeeded.entry(uid.to_owned()).or_default();
        if let Some(before) = change.before {
            // A pod that is deleted before it succeeds counts as failed.
            if is_active(before) && !is_terminating(pod) && pod["status"]["phase"] == "Succeeded" {
                succeeded.push(index(pod).clone());
            }
            return Ok(());
        }
        let namespace = &change.key.namespace;
        let pods = objects.list(PODS, namespace);
        let active = pods.filter(|pod| is_active(pod) && controller(pod, "Job") == Some(uid));
        let taken = Vec::from_iter(active.map(index).chain(succeeded.iter()));
        let mut jobs = objects.list(JOBS, namespace);
        let job = jobs.find(|job| text(&job["metadata"]["uid"]) == uid);
        let completions = job.and_then(|job| job["spec"]["completions"].as_u64());
        if completions.is_some_and(|completions| taken.len() as u64 > completions) {
            let detail = format!("makes {} pods that run or have succeeded", taken.len());
            return change.violates(NAME, &detail);
        }
        if !index(pod).is_null() && taken.iter().filter(|one| **one == index(pod)).count() > 1 {
            return change.violates(NAME, &format!("repeats the index {}", index(pod)));
        }
        Ok(())
    }
}

fn index(pod: &Value) -> &Value {
    &pod["metadata"]["annotations"]["batch.kubernetes.io/job-completion-index"]
}
