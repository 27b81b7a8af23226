//! A Job's new pod: the template with the tracking finalizer and, in an Indexed Job, with its index.

use super::pod::{FAILURES, Failure, IGNORED_FAILURES, INDEX, JobPod};
use super::run::Run;
use super::tracking;
use crate::controllers::owned_pods::{self, template};
use crate::runtime::Draft;
use serde_json::{Value, json};
use types::json::ensure_list;

const INDEX_VARIABLE: &str = "JOB_COMPLETION_INDEX";
/// The length of `JOB-INDEX` in a pod's name. The Job's name is cut to fit, so that the index stays.
const MAX_PREFIX: usize = 57;

/// `number` tells the pods of one decision apart. `failed` is the index's last pod, if failures are limited per index.
pub fn create(
    run: &Run,
    template: &Value,
    number: usize,
    index: Option<i64>,
    failed: Option<&JobPod>,
) -> Draft {
    let name = &run.job.object.key.name;
    let suffix = index.map_or_default(|index| format!("-{index}"));
    let prefix = String::from_iter(name.chars().take(MAX_PREFIX - suffix.len())) + &suffix;
    let key = template::free_name(run.world, run.job, &prefix, number);
    let mut pod = template::from_template(run.job, template, &key.name);
    tracking::set_finalizer(&mut pod, true);
    let Some(index) = index else {
        return owned_pods::create(run.job, &key, pod, format!("create a pod of {name}"));
    };
    pod["metadata"]["generateName"] = json!(format!("{prefix}-"));
    pod["spec"]["hostname"] = json!(format!("{name}-{index}"));
    add_index(&mut pod, index);
    if run.spec.backoff_limit_per_index.is_some() {
        add_failure_counts(&mut pod["metadata"]["annotations"], failed);
    }
    let verb = if failed.is_some() { "retry" } else { "start" };
    let intent = format!("{verb} index {index} of {name}");
    owned_pods::create(run.job, &key, pod, intent)
}

fn add_index(pod: &mut Value, index: i64) {
    for map in ["labels", "annotations"] {
        pod["metadata"][map][INDEX] = json!(index.to_string());
    }
    let field = json!({"apiVersion": "v1", "fieldPath": format!("metadata.labels['{INDEX}']")});
    for list in ["initContainers", "containers"] {
        let containers = pod["spec"].get_mut(list).and_then(Value::as_array_mut);
        for container in containers.into_iter().flatten() {
            let variables = ensure_list(&mut container["env"]);
            if variables.iter().all(|one| one["name"] != INDEX_VARIABLE) {
                variables.push(json!({"name": INDEX_VARIABLE, "valueFrom": {"fieldRef": field}}));
            }
        }
    }
}

fn add_failure_counts(annotations: &mut Value, failed: Option<&JobPod>) {
    let (counted, ignored) = failed.map_or((0, 0), |pod| {
        let is_ignored = pod.failure == Some(Failure::Ignore);
        (
            pod.earlier(FAILURES) + i64::from(!is_ignored),
            pod.earlier(IGNORED_FAILURES) + i64::from(is_ignored),
        )
    });
    annotations[FAILURES] = json!(counted.to_string());
    if ignored > 0 {
        annotations[IGNORED_FAILURES] = json!(ignored.to_string());
    }
}
