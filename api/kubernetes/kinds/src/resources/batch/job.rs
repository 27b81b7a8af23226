//! Job: pods that run to completion. Unless it asks for a manual selector, a Job selects its pods by its own uid.

mod indexes;
mod policies;
mod restore;
mod status;
#[cfg(test)]
mod tests;
mod update;
pub(super) mod validation;

use crate::age;
use crate::kind::{Column, Context, Hooks, KindRow, Propagation, Subresource};
use crate::resources::core::pod::warnings;
use crate::resources::core::pod::workload::{self, CONTAINERS, IMAGES, count};
use crate::table::{AGE, NAME, column, containers_and_images, name, selector};
use serde_json::{Map, Value, json};
use types::json::{entries, map_at, object_at, set_default, set_default_zero, text};

pub static KIND: KindRow = KindRow {
    group: "batch",
    kind: "Job",
    plural: "jobs",
    singular: "job",
    categories: &["all"],
    subresources: &[Subresource::Status],
    schema: "io.k8s.api.batch.v1.Job",
    columns: COLUMNS,
    selectable: &["status.successful"],
    default_propagation: Propagation::Orphan,
    generation: true,
    hooks: Hooks {
        default,
        needs_uid: true,
        prepare_create,
        prepare_update,
        validate: validation::job,
        validate_create: validation::new_job,
        validate_update: update::validate,
        validate_status: status::validate,
        warnings: |old, new| {
            let of_spec = spec_warnings(old.map(|old| &old["spec"]), &new["spec"], "spec");
            [workload::name_warnings(old, new), of_spec].concat()
        },
        default_propagation_warning: Some(
            "child pods are preserved by default when jobs are deleted; set propagationPolicy=Background to remove them or set \
             propagationPolicy=Orphan to suppress this warning",
        ),
        cells,
        field: |job, path| {
            (path == "status.successful").then(|| count(&job["status"]["succeeded"]).to_string())
        },
        restore: &restore::JobRestore,
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

/// The label of a generated selector.
const UID_LABEL: &str = "batch.kubernetes.io/controller-uid";
/// The labels that a generated selector adds to the template, each with the field of the Job's metadata that it copies.
const GENERATED_LABELS: [(&str, &str); 4] = [
    ("controller-uid", "uid"),
    ("job-name", "name"),
    (UID_LABEL, "uid"),
    ("batch.kubernetes.io/job-name", "name"),
];

/// An Indexed Job with more completions than this has the lower limit on parallelism and failed indexes.
const MANY_COMPLETIONS: i64 = 100_000;
const LIMIT_WITH_MANY_COMPLETIONS: i64 = 10_000;

pub(super) const SELECTOR: Column = column(
    "Selector",
    "string",
    1,
    "selector is a label query over pods that should match the pod count. Normally, the system sets this field for you. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/labels/#label-selectors",
);
const COLUMNS: &[Column] = &[
    NAME,
    column("Status", "string", 0, "Status of the job."),
    column(
        "Completions",
        "string",
        0,
        "The number of pods which reached phase Succeeded. The value increases monotonically for a given spec. However, it may decrease in reaction to scale down of elastic indexed jobs.",
    ),
    column(
        "Duration",
        "string",
        0,
        "Time required to complete the job.",
    ),
    AGE,
    CONTAINERS,
    IMAGES,
    SELECTOR,
];

/// True if the Job has this condition with the status `True`.
fn is(job: &Value, condition: &str) -> bool {
    types::conditions::find(&job["status"], condition)
        .is_some_and(|found| found["status"] == "True")
}

fn is_finished(job: &Value) -> bool {
    is(job, "Complete") || is(job, "Failed")
}

fn is_indexed(spec: &Value) -> bool {
    spec["completionMode"] == "Indexed"
}

fn cells(job: &Value, now_ms: i64) -> Vec<Value> {
    let (spec, status) = (&job["spec"], &job["status"]);
    let holds = |state: &&str| match *state {
        "Terminating" => !job["metadata"]["deletionTimestamp"].is_null(),
        condition => is(job, condition),
    };
    let states = [
        "Complete",
        "Failed",
        "Terminating",
        "Suspended",
        "FailureTarget",
        "SuccessCriteriaMet",
    ];
    let state = states.into_iter().find(holds).unwrap_or("Running");
    let succeeded = count(&status["succeeded"]);
    let completions = match (spec["completions"].as_i64(), count(&spec["parallelism"])) {
        (Some(completions), _) => format!("{succeeded}/{completions}"),
        (None, parallelism @ 2..) => format!("{succeeded}/1 of {parallelism}"),
        (None, _) => format!("{succeeded}/1"),
    };
    let end_ms = age::millis(text(&status["completionTime"])).unwrap_or(now_ms);
    let duration =
        age::millis(text(&status["startTime"])).map(|start_ms| age::human(end_ms - start_ms));
    let mut cells = vec![
        name(job),
        json!(state),
        json!(completions),
        json!(duration.unwrap_or_default()),
        crate::table::age(job, now_ms),
    ];
    cells.extend(containers_and_images(&spec["template"]));
    cells.push(selector(&spec["selector"]));
    cells
}

fn default(job: &mut Value) {
    let Some(spec) = object_at(job, "spec") else {
        return;
    };
    let has = |field: &str| spec.get(field).is_some_and(|value| !value.is_null());
    let backoff_limit = if has("backoffLimitPerIndex") {
        i32::MAX
    } else {
        6
    };
    let replacement = if has("podFailurePolicy") {
        "Failed"
    } else {
        "TerminatingOrFailed"
    };
    if !has("parallelism") {
        set_default(spec, "completions", 1);
    }
    set_default(spec, "parallelism", 1);
    set_default(spec, "backoffLimit", backoff_limit);
    set_default(spec, "completionMode", "NonIndexed");
    set_default(spec, "suspend", false);
    set_default(spec, "podReplacementPolicy", replacement);
    set_default(spec, "manualSelector", false);
    default_nested(spec);
}

/// The defaults that a CronJob's template gets too.
pub(super) fn default_nested(spec: &mut Map<String, Value>) {
    workload::default_template(spec);
    let rules = spec
        .get_mut("podFailurePolicy")
        .and_then(|policy| policy.get_mut("rules")?.as_array_mut());
    let patterns = rules
        .into_iter()
        .flatten()
        .filter_map(|rule| rule.get_mut("onPodConditions")?.as_array_mut());
    for pattern in patterns.flatten().filter_map(Value::as_object_mut) {
        set_default_zero(pattern, "status", "True");
    }
}

fn prepare_create(job: &mut Value, _: &Context) {
    job["status"] = json!({});
    if job["spec"]["manualSelector"] != true {
        generate_selector(job);
    }
    default_labels(job);
}

fn prepare_update(old: &Value, new: &mut Value, context: &Context) {
    default_labels(new);
    workload::prepare_update(old, new, context);
}

/// Labels that the client has set stay, and validation refuses them if they are wrong.
fn generate_selector(job: &mut Value) -> Option<()> {
    let values =
        GENERATED_LABELS.map(|(label, field)| (label, text(&job["metadata"][field]).to_owned()));
    let uid = text(&job["metadata"]["uid"]).to_owned();
    let spec = object_at(job, "spec")?;
    set_default(
        map_at(map_at(spec, "selector")?, "matchLabels")?,
        UID_LABEL,
        uid,
    );
    let labels = map_at(map_at(map_at(spec, "template")?, "metadata")?, "labels")?;
    for (label, value) in values {
        set_default(labels, label, value);
    }
    labels.sort_keys();
    Some(())
}

/// A Job without labels has those of its template, the generated ones included.
fn default_labels(job: &mut Value) {
    let labels = &job["spec"]["template"]["metadata"]["labels"];
    if labels.is_object() && entries(&job["metadata"]["labels"]).next().is_none() {
        job["metadata"]["labels"] = labels.clone();
    }
}

pub(super) fn spec_warnings(old: Option<&Value>, spec: &Value, path: &str) -> Vec<String> {
    let mut all = Vec::new();
    if old != Some(spec)
        && is_indexed(spec)
        && count(&spec["completions"]) > MANY_COMPLETIONS
        && count(&spec["parallelism"]) > LIMIT_WITH_MANY_COMPLETIONS
    {
        all.push(format!(
            "{path}: In Indexed Jobs with a number of completions higher than 10^5 and a parallelism higher than 10^4, Kubernetes might \
             not be able to track completedIndexes when a big number of indexes fail"
        ));
    }
    let old = old.map(|old| &old["template"]);
    all.extend(warnings::of_template(
        old,
        &spec["template"],
        &format!("{path}.template"),
    ));
    all
}
