//! DaemonSet: one pod on each matching node.

use crate::kind::{Column, Context, Hooks, KindRow, Subresource};
use crate::resources::checks::Findings;
use crate::resources::core::pod::workload::{self, CONTAINERS, IMAGES, WorkloadRestore, count};
use crate::restore::{Dependents, RestoreHooks};
use crate::table::{AGE, NAME, age, column, containers_and_images, labels, name, selector};
use serde_json::{Value, json};
use types::error::FieldError;
use types::json::{map_at, object_at, set_default, set_default_zero, text};

pub static KIND: KindRow = KindRow {
    group: "apps",
    kind: "DaemonSet",
    plural: "daemonsets",
    singular: "daemonset",
    short_names: &["ds"],
    categories: &["all"],
    subresources: &[Subresource::Status],
    schema: "io.k8s.api.apps.v1.DaemonSet",
    columns: COLUMNS,
    generation: true,
    hooks: Hooks {
        default,
        prepare_create,
        prepare_update,
        validate,
        validate_update: workload::validate_selector_update,
        validate_status,
        warnings: workload::template_warnings,
        cells,
        restore: &DaemonSetRestore,
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

/// The annotation that counts the changes of the template. The server maintains it.
const TEMPLATE_GENERATION: &str = "deprecated.daemonset.template.generation";

const COLUMNS: &[Column] = &[
    NAME,
    column(
        "Desired",
        "integer",
        0,
        "desiredNumberScheduled is the total number of nodes that should be running the daemon pod (including nodes correctly running the daemon pod). More info: https://kubernetes.io/docs/concepts/workloads/controllers/daemonset/",
    ),
    column(
        "Current",
        "integer",
        0,
        "currentNumberScheduled is the number of nodes that are running at least 1 daemon pod and are supposed to run the daemon pod. More info: https://kubernetes.io/docs/concepts/workloads/controllers/daemonset/",
    ),
    column(
        "Ready",
        "integer",
        0,
        "numberReady is the number of nodes that should be running the daemon pod and have one or more of the daemon pod running with a Ready Condition.",
    ),
    column(
        "Up-to-date",
        "integer",
        0,
        "updatedNumberScheduled is the total number of nodes that are running updated daemon pod.",
    ),
    column(
        "Available",
        "integer",
        0,
        "numberAvailable is the number of nodes that should be running the daemon pod and have one or more of the daemon pod running and available (ready for at least spec.minReadySeconds).",
    ),
    column(
        "Node Selector",
        "string",
        0,
        "nodeSelector is a selector which must be true for the pod to fit on a node. Selector which must match a node's labels for the pod to be scheduled on that node. More info: https://kubernetes.io/docs/concepts/configuration/assign-pod-node/",
    ),
    AGE,
    CONTAINERS,
    IMAGES,
    column(
        "Selector",
        "string",
        1,
        "selector is the label query to identify pods that are managed by the daemon set. Must match in order to be controlled. It must match the pod template's labels. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/labels/#label-selectors",
    ),
];

/// In the order of the columns.
const SHOWN_COUNTERS: [&str; 5] = [
    "desiredNumberScheduled",
    "currentNumberScheduled",
    "numberReady",
    "updatedNumberScheduled",
    "numberAvailable",
];

fn cells(object: &Value, now_ms: i64) -> Vec<Value> {
    let template = &object["spec"]["template"];
    let mut cells = vec![name(object)];
    cells.extend(SHOWN_COUNTERS.map(|field| json!(count(&object["status"][field]))));
    cells.extend([
        labels(&template["spec"]["nodeSelector"]),
        age(object, now_ms),
    ]);
    cells.extend(containers_and_images(template));
    cells.push(selector(&object["spec"]["selector"]));
    cells
}

fn default(object: &mut Value) {
    let Some(spec) = object_at(object, "spec") else {
        return;
    };
    if let Some(strategy) = map_at(spec, "updateStrategy") {
        set_default_zero(strategy, "type", "RollingUpdate");
        if strategy["type"] == "RollingUpdate"
            && let Some(rolling) = map_at(strategy, "rollingUpdate")
        {
            set_default(rolling, "maxUnavailable", 1);
            set_default(rolling, "maxSurge", 0);
        }
    }
    set_default(spec, "revisionHistoryLimit", 10);
    workload::default_template(spec);
}

fn template_generation(object: &Value) -> i64 {
    let annotation = text(&object["metadata"]["annotations"][TEMPLATE_GENERATION]);
    annotation.parse().unwrap_or(1).max(1)
}

fn set_template_generation(object: &mut Value, generation: i64) {
    if let Some(annotations) =
        object_at(object, "metadata").and_then(|metadata| map_at(metadata, "annotations"))
    {
        annotations.insert(TEMPLATE_GENERATION.into(), json!(generation.to_string()));
    }
}

fn prepare_create(object: &mut Value, _: &Context) {
    set_template_generation(object, template_generation(object));
    object["status"] = json!({"currentNumberScheduled": 0, "numberMisscheduled": 0, "desiredNumberScheduled": 0, "numberReady": 0});
}

fn prepare_update(old: &Value, new: &mut Value, context: &Context) {
    let changed = old["spec"]["template"] != new["spec"]["template"];
    set_template_generation(new, template_generation(old).saturating_add(changed.into()));
    workload::prepare_update(old, new, context);
}

fn validate(object: &Value) -> Vec<FieldError> {
    let spec = &object["spec"];
    let mut found = Findings::new();
    // A missing selector is reported as one that does not match.
    if !spec["selector"].is_null() {
        workload::validate_selector(&spec["selector"], "daemonset", &mut found);
    }
    workload::validate_template(
        &spec["selector"],
        &spec["template"],
        "DaemonSet",
        &mut found,
    );
    found.not_negative("spec.minReadySeconds", &spec["minReadySeconds"]);
    let strategy = &spec["updateStrategy"];
    match text(&strategy["type"]) {
        "OnDelete" => {}
        "RollingUpdate" => validate_rolling_update(&strategy["rollingUpdate"], &mut found),
        _ => found.not_supported(
            "spec.updateStrategy",
            strategy.clone(),
            &["RollingUpdate", "OnDelete"],
        ),
    }
    found.not_negative("spec.revisionHistoryLimit", &spec["revisionHistoryLimit"]);
    found.0
}

fn validate_rolling_update(rolling: &Value, found: &mut Findings) {
    let path = |field: &str| format!("spec.updateStrategy.rollingUpdate.{field}");
    let is_set = ["maxUnavailable", "maxSurge"].map(|field| {
        workload::validate_at_most_all(&rolling[field], &path(field), found);
        workload::validate_share(&rolling[field], &path(field), found).unwrap_or_default() != 0
    });
    match is_set {
        [true, true] => found.invalid(
            path("maxSurge"),
            rolling["maxSurge"].clone(),
            "may not be set when maxUnavailable is non-zero",
        ),
        [false, false] => found.required(path("maxUnavailable"), "cannot be 0 when maxSurge is 0"),
        _ => {}
    }
}

fn validate_status(old: &Value, new: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    workload::validate_counters(new, &SHOWN_COUNTERS, &mut found);
    workload::validate_counters(
        new,
        &[
            "numberMisscheduled",
            "numberUnavailable",
            "observedGeneration",
        ],
        &mut found,
    );
    workload::validate_collision_count(old, new, &mut found);
    found.0
}

/// Like any workload, but the template's generation is not rolled back.
#[derive(Debug)]
struct DaemonSetRestore;

impl RestoreHooks for DaemonSetRestore {
    fn keep_assigned(&self, current: &Value, restored: &mut Value) {
        set_template_generation(restored, template_generation(current));
    }

    fn dependents(&self, resource: &str) -> Dependents {
        WorkloadRestore.dependents(resource)
    }

    fn is_history(&self, owner: &Value, dependent: &Value, present: usize) -> bool {
        WorkloadRestore.is_history(owner, dependent, present)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::cases::Cases;
    use crate::resources::strategy::{update, update_status};
    use crate::testing::template;

    fn cases() -> Cases {
        Cases::new(
            &KIND,
            json!({"spec": {"selector": {"matchLabels": {"app": "a"}}, "template": template("Always")}}),
        )
    }

    #[test]
    fn only_template_changes_raise_the_template_generation() {
        let mut old = cases().created("{}");
        let scaled = cases().updated(
            update,
            &old,
            r#"{"metadata": {"annotations": null}, "spec": {"minReadySeconds": 1}}"#,
        );
        let rolled = cases().updated(
            update,
            &old,
            r#"{"spec": {"template": {"spec": {"hostname": "h"}}}}"#,
        );
        let annotation =
            |object: &Value| object["metadata"]["annotations"][TEMPLATE_GENERATION].clone();
        assert_eq!([&old, &scaled, &rolled].map(annotation), ["1", "1", "2"]);
        DaemonSetRestore.keep_assigned(&rolled, &mut old);
        assert_eq!(annotation(&old), "2");
    }

    #[test]
    fn validation() {
        let cases = cases();
        cases.check_creates(&[
            (
                r#"{"spec": {"selector": null}}"#,
                &["spec.template.metadata.labels: Invalid"],
            ),
            (
                r#"{"spec": {"updateStrategy": {"rollingUpdate": {"maxSurge": "10%"}}}}"#,
                &["spec.updateStrategy.rollingUpdate.maxSurge: Invalid"],
            ),
            (
                r#"{"spec": {"updateStrategy": {"rollingUpdate": {"maxUnavailable": 0}}}}"#,
                &["spec.updateStrategy.rollingUpdate.maxUnavailable: Required"],
            ),
            (
                r#"{"spec": {"updateStrategy": {"type": "Fast"}}}"#,
                &["spec.updateStrategy: Unsupported"],
            ),
        ]);
        let old = cases.created("{}");
        cases.check_updates(update, &old, &[(r#"{"spec": {"selector": {"matchExpressions": [{"key": "app", "operator": "Exists"}]}}}"#, &["spec.selector: Invalid"])]);
        cases.check_updates(
            update_status,
            &old,
            &[(
                r#"{"status": {"numberReady": -1}}"#,
                &["status.numberReady: Invalid"],
            )],
        );
    }
}
