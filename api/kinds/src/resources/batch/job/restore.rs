//! How a Job is restored: a re-created Job gets a selector for its new uid, and a finished Job does not run twice.

use super::{GENERATED_LABELS, is_finished};
use crate::resources::core::pod::workload::WorkloadRestore;
use crate::restore::{Dependents, RestoreHooks};
use serde_json::{Map, Value};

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

    fn has_completed(&self, job: &Value) -> bool {
        is_finished(job)
    }

    /// Its status counts the pods that have finished already.
    fn is_kept_with_workloads(&self) -> bool {
        true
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
