//! StatefulSet: numbered pods, each with its own volume claims.

use crate::kind::{Column, Context, Hooks, KindRow, NameRule, Subresource};
use crate::resources::checks::Findings;
use crate::resources::core::persistentvolumeclaim;
use crate::resources::core::pod::workload::{self, CONTAINERS, IMAGES, WorkloadRestore, count};
use crate::table::{AGE, NAME, age, column, containers_and_images, name};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use types::error::FieldError;
use types::json::{items, map_at, object_at, set_default, set_default_zero, text};
use types::names;

pub static KIND: KindRow = KindRow {
    group: "apps",
    kind: "StatefulSet",
    plural: "statefulsets",
    singular: "statefulset",
    short_names: &["sts"],
    categories: &["all"],
    subresources: &[Subresource::Scale, Subresource::Status],
    schema: "io.k8s.api.apps.v1.StatefulSet",
    name_rule: NameRule::Label,
    columns: COLUMNS,
    generation: true,
    hooks: Hooks {
        default,
        prepare_create,
        prepare_update: workload::prepare_update,
        validate,
        validate_update,
        validate_status,
        warnings,
        cells,
        restore: &WorkloadRestore,
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

const COLUMNS: &[Column] = &[
    NAME,
    column("Ready", "string", 0, "Number of the pod with ready state"),
    AGE,
    CONTAINERS,
    IMAGES,
];

const RETENTION: &str = "persistentVolumeClaimRetentionPolicy";
const IMMUTABLE: [&str; 4] = [
    "selector",
    "volumeClaimTemplates",
    "serviceName",
    "podManagementPolicy",
];

fn cells(object: &Value, now_ms: i64) -> Vec<Value> {
    let (ready, desired) = (
        count(&object["status"]["readyReplicas"]),
        count(&object["spec"]["replicas"]),
    );
    let [containers, images] = containers_and_images(&object["spec"]["template"]);
    vec![
        name(object),
        json!(format!("{ready}/{desired}")),
        age(object, now_ms),
        containers,
        images,
    ]
}

fn default(object: &mut Value) {
    let Some(spec) = object_at(object, "spec") else {
        return;
    };
    set_default(spec, "replicas", 1);
    set_default_zero(spec, "podManagementPolicy", "OrderedReady");
    if let Some(strategy) = map_at(spec, "updateStrategy") {
        default_strategy(strategy);
    }
    set_default(spec, "revisionHistoryLimit", 10);
    if let Some(retention) = map_at(spec, RETENTION) {
        set_default_zero(retention, "whenDeleted", "Retain");
        set_default_zero(retention, "whenScaled", "Retain");
    }
    let claims = spec
        .get_mut("volumeClaimTemplates")
        .and_then(Value::as_array_mut);
    for claim in claims
        .into_iter()
        .flatten()
        .filter(|claim| claim.is_object())
    {
        claim["kind"] = json!("PersistentVolumeClaim");
        claim["apiVersion"] = json!("v1");
        persistentvolumeclaim::default(claim);
    }
    workload::default_template(spec);
}

/// A strategy that names its type gets no `rollingUpdate`.
fn default_strategy(strategy: &mut Map<String, Value>) {
    if strategy
        .get("type")
        .is_none_or(|given| text(given).is_empty())
    {
        strategy.insert("type".into(), json!("RollingUpdate"));
        map_at(strategy, "rollingUpdate");
    }
    if strategy["type"] == "RollingUpdate"
        && let Some(Value::Object(rolling)) = strategy.get_mut("rollingUpdate")
    {
        set_default(rolling, "partition", 0);
        set_default(rolling, "maxUnavailable", 1);
    }
}

fn prepare_create(object: &mut Value, _: &Context) {
    object["status"] = json!({"replicas": 0, "availableReplicas": 0});
}

fn validate(object: &Value) -> Vec<FieldError> {
    let spec = &object["spec"];
    let mut found = Findings::new();
    let policy = text(&spec["podManagementPolicy"]);
    if !matches!(policy, "OrderedReady" | "Parallel") {
        found.invalid(
            "spec.podManagementPolicy",
            policy,
            "must be 'OrderedReady' or 'Parallel'",
        );
    }
    validate_strategy(&spec["updateStrategy"], &mut found);
    for when in ["whenDeleted", "whenScaled"] {
        found.one_of(
            format!("spec.{RETENTION}.{when}"),
            &spec[RETENTION][when],
            &["Retain", "Delete"],
        );
    }
    for (index, claim) in items(&spec["volumeClaimTemplates"]).iter().enumerate() {
        let path = format!("spec.volumeClaimTemplates[{index}].spec");
        persistentvolumeclaim::validate_spec(&claim["spec"], &path, &mut found);
    }
    found.not_negative("spec.replicas", &spec["replicas"]);
    found.not_negative("spec.minReadySeconds", &spec["minReadySeconds"]);
    found.not_negative("spec.ordinals.start", &spec["ordinals"]["start"]);
    let service = text(&spec["serviceName"]);
    if !service.is_empty() {
        found.all("spec.serviceName", service, names::label(service));
    }
    workload::validate_selector(&spec["selector"], "statefulset", &mut found);
    workload::validate_template(
        &spec["selector"],
        &effective_template(spec),
        "StatefulSet",
        &mut found,
    );
    found.0
}

fn validate_strategy(strategy: &Value, found: &mut Findings) {
    let (path, rolling) = ("spec.updateStrategy", &strategy["rollingUpdate"]);
    match text(&strategy["type"]) {
        "OnDelete" | "Recreate" if rolling.is_null() => {}
        "OnDelete" | "Recreate" => found.invalid(
            format!("{path}.rollingUpdate"),
            rolling.clone(),
            "only allowed for updateStrategy 'RollingUpdate'",
        ),
        "RollingUpdate" => {
            found.not_negative(
                format!("{path}.rollingUpdate.partition"),
                &rolling["partition"],
            );
            let path = format!("{path}.rollingUpdate.maxUnavailable");
            let limit = &rolling["maxUnavailable"];
            if workload::validate_share(limit, &path, found) == Some(0) {
                found.invalid(&path, limit.clone(), "cannot be 0");
            }
            workload::validate_at_most_all(limit, &path, found);
        }
        _ => found.invalid(
            path,
            strategy.clone(),
            "must be 'RollingUpdate', 'OnDelete', or 'Recreate'",
        ),
    }
}

/// The template as the controller uses it: it sets the host name and the subdomain, and each claim replaces the volume of its name.
fn effective_template(spec: &Value) -> Value {
    let mut template = spec["template"].clone();
    let claims = items(&spec["volumeClaimTemplates"]).iter();
    let claims: BTreeSet<&str> = claims
        .map(|claim| text(&claim["metadata"]["name"]))
        .collect();
    let claimed = claims
        .iter()
        .map(|name| json!({"name": name, "persistentVolumeClaim": {"claimName": name}}));
    let own = items(&spec["template"]["spec"]["volumes"]).iter();
    let own = own.filter(|volume| !claims.contains(text(&volume["name"])));
    if let Some(pod) = object_at(&mut template, "spec") {
        pod.shift_remove("hostname");
        pod.shift_remove("subdomain");
        pod.insert("volumes".into(), claimed.chain(own.cloned()).collect());
    }
    template
}

fn validate_update(old: &Value, new: &Value) -> Vec<FieldError> {
    let (old, new, mut found) = (&old["spec"], &new["spec"], Findings::new());
    for field in IMMUTABLE {
        found.declared_immutable(format!("spec.{field}"), &old[field], &new[field]);
    }
    found.0
}

fn validate_status(old: &Value, new: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    let subsets = [
        "readyReplicas",
        "currentReplicas",
        "updatedReplicas",
        "availableReplicas",
    ];
    workload::validate_counters(new, &["replicas", "observedGeneration"], &mut found);
    workload::validate_counters(new, &subsets, &mut found);
    workload::validate_at_most(new, &subsets, "status.replicas", &mut found);
    workload::validate_at_most(
        new,
        &["availableReplicas"],
        "status.readyReplicas",
        &mut found,
    );
    workload::validate_collision_count(old, new, &mut found);
    found.0
}

fn warnings(old: Option<&Value>, new: &Value) -> Vec<String> {
    let mut warnings = workload::template_warnings(old, new);
    warnings.extend(workload::replicas_warning(new));
    for (index, claim) in items(&new["spec"]["volumeClaimTemplates"])
        .iter()
        .enumerate()
    {
        let path = format!("spec.volumeClaimTemplates[{index}]");
        warnings.extend(persistentvolumeclaim::spec_warnings(&claim["spec"], &path));
    }
    if count(&new["spec"]["revisionHistoryLimit"]) < 0 {
        warnings.push("spec.revisionHistoryLimit: a negative value retains all historical revisions; a value >= 0 is recommended".into());
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::cases::Cases;
    use crate::resources::strategy::{update, update_status};
    use crate::testing::template;

    fn cases() -> Cases {
        let claim = json!({"metadata": {"name": "data"}, "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}});
        let mut template = template("Always");
        template["spec"]["containers"][0]["volumeMounts"] =
            json!([{"name": "data", "mountPath": "/data"}]);
        Cases::new(
            &KIND,
            json!({"spec": {"selector": {"matchLabels": {"app": "a"}}, "template": template, "volumeClaimTemplates": [claim]}}),
        )
    }

    #[test]
    fn defaults_warnings_and_cells() {
        let rolling = &cases().created("{}")["spec"]["updateStrategy"]["rollingUpdate"];
        assert_eq!(*rolling, json!({"partition": 0, "maxUnavailable": 1}));
        let recreated = cases().created(r#"{"spec": {"updateStrategy": {"type": "Recreate"}}}"#);
        assert_eq!(
            recreated["spec"]["updateStrategy"],
            json!({"type": "Recreate"})
        );
        let set = cases()
            .created(r#"{"spec": {"updateStrategy": {"rollingUpdate": {"maxUnavailable": 2}}}}"#);
        assert_eq!(
            set["spec"]["updateStrategy"],
            json!({"type": "RollingUpdate", "rollingUpdate": {"partition": 0, "maxUnavailable": 2}})
        );
        assert_eq!(
            set["spec"]["volumeClaimTemplates"][0]["status"]["phase"],
            "Pending"
        );
        assert_eq!(cases().cells(&set), "a|0/1|<unknown>|c|i:1");
        assert_eq!(
            cases()
                .warnings(r#"{"spec": {"revisionHistoryLimit": -1}}"#)
                .len(),
            1
        );
    }

    #[test]
    fn validation() {
        let cases = cases();
        cases.check_creates(&[
            (
                r#"{"metadata": {"name": "a.b"}}"#,
                &["metadata.name: Invalid value: \"a.b\": must not contain dots"],
            ),
            (
                r#"{"spec": {"podManagementPolicy": "Fast"}}"#,
                &["spec.podManagementPolicy: Invalid"],
            ),
            (
                r#"{"spec": {"updateStrategy": {"type": "OnDelete", "rollingUpdate": {}}}}"#,
                &["spec.updateStrategy.rollingUpdate: Invalid"],
            ),
            (
                r#"{"spec": {"updateStrategy": {"type": "Fast"}}}"#,
                &["spec.updateStrategy: Invalid"],
            ),
            (
                r#"{"spec": {"ordinals": {"start": -1}, "serviceName": "A"}}"#,
                &["spec.ordinals.start: Invalid", "spec.serviceName: Invalid"],
            ),
            (
                r#"{"spec": {"volumeClaimTemplates": null}}"#,
                &["spec.template.spec.containers[0].volumeMounts[0].name: Not found"],
            ),
        ]);
        let old = cases.created("{}");
        cases.check_updates(
            update,
            &old,
            &[
                (r#"{"spec": {"replicas": 3, "minReadySeconds": 5}}"#, &[]),
                (
                    r#"{"spec": {"serviceName": "b", "podManagementPolicy": "Parallel"}}"#,
                    &[
                        "spec.serviceName: Invalid value: null: field is immutable",
                        "spec.podManagementPolicy: Invalid value: null: field is immutable",
                    ],
                ),
                (
                    r#"{"spec": {"updateStrategy": {"type": "Recreate", "rollingUpdate": null}}}"#,
                    &[],
                ),
                (
                    r#"{"spec": {"updateStrategy": {"type": "Recreate"}}}"#,
                    &["spec.updateStrategy.rollingUpdate: Invalid"],
                ),
            ],
        );
        cases.check_updates(
            update_status,
            &old,
            &[(
                r#"{"status": {"readyReplicas": 1}}"#,
                &["status.readyReplicas: Invalid value: 1: cannot be greater"],
            )],
        );
    }
}
