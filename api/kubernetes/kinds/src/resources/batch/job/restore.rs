//! How a Job is restored: a re-created Job gets a selector for its new uid, and keeps its progress, so that no finished work runs twice.

use super::{GENERATED_LABELS, is_finished};
use crate::resources::core::pod::workload::WorkloadRestore;
use crate::restore::{Dependents, RestoreHooks};
use serde_json::{Map, Value};
use types::json::entries;

/// The fields of an unfinished Job's status that do not depend on its pods' existence.
const PROGRESS: [&str; 5] = [
    "conditions",
    "succeeded",
    "failed",
    "completedIndexes",
    "failedIndexes",
];

/// The maps that may hold a generated label.
const LABEL_MAPS: [&str; 3] = [
    "/metadata/labels",
    "/spec/selector/matchLabels",
    "/spec/template/metadata/labels",
];

#[derive(Debug)]
pub(super) struct JobRestore;

impl RestoreHooks for JobRestore {
    /// Two Jobs created from one manifest differ only in these labels, which is not a change to restore.
    fn keep_assigned(&self, current: &Value, restored: &mut Value) {
        for_each_uid_label(restored, |labels, label| {
            labels.insert(label.to_owned(), current["metadata"]["uid"].clone());
        });
    }

    fn prepare_recreate(&self, job: &mut Value) {
        let has_default_labels =
            job["metadata"]["labels"] == job["spec"]["template"]["metadata"]["labels"];
        for_each_uid_label(job, |labels, label| {
            labels.shift_remove(label);
        });
        if has_default_labels {
            job["metadata"]["labels"] = Value::Null;
        }
    }

    fn dependents(&self, resource: &str) -> Dependents {
        WorkloadRestore.dependents(resource)
    }

    /// A finished Job stays finished. An unfinished one goes on with new pods and a new start time.
    fn carried_status(&self, past: &Value, last: &Value) -> Option<Value> {
        let is_same = last["metadata"]["uid"] == past["metadata"]["uid"];
        let job = if is_same { last } else { past };
        let fields = entries(&job["status"])
            .filter(|(field, _)| is_finished(job) || PROGRESS.contains(&field.as_str()))
            .map(|(field, value)| (field.clone(), value.clone()));
        Some(Value::Object(fields.collect()))
    }
}

fn for_each_uid_label(job: &mut Value, edit: impl Fn(&mut Map<String, Value>, &str)) {
    if job["spec"]["manualSelector"] == true {
        return;
    }
    for map in LABEL_MAPS {
        let Some(Value::Object(labels)) = job.pointer_mut(map) else {
            continue;
        };
        for (label, field) in GENERATED_LABELS {
            if field == "uid" && labels.contains_key(label) {
                edit(labels, label);
            }
        }
    }
}
