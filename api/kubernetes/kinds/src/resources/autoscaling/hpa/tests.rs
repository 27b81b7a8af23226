//! HorizontalPodAutoscalers in both versions.

use super::*;
use crate::resources::cases::Cases;
use crate::resources::recorded::context;
use crate::resources::strategy::{begin_delete, create, update, update_status};

fn cases(version: &str) -> Cases {
    let spec = json!({"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "d"}, "maxReplicas": 4});
    Cases::of(
        KIND.to_kind().in_version(version).unwrap(),
        json!({"spec": spec}),
    )
}

/// Every kind of metric, with the CPU first, and a status.
fn rich() -> Value {
    let created = cases("v2").created(r#"{"spec": {"behavior": {"scaleDown": {"tolerance": "50m"}}, "metrics": [
        {"type": "Resource", "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}}},
        {"type": "External", "external": {"metric": {"name": "q", "selector": {"matchLabels": {"a": "b"}}}, "target": {"type": "AverageValue", "averageValue": "10"}}},
        {"type": "Pods", "pods": {"metric": {"name": "p"}, "target": {"type": "AverageValue", "averageValue": "1k"}}},
        {"type": "Object", "object": {"describedObject": {"kind": "Service", "name": "s"}, "metric": {"name": "o"}, "target": {"type": "AverageValue", "averageValue": "2"}}},
        {"type": "ContainerResource", "containerResource": {"name": "memory", "container": "c", "target": {"type": "Utilization", "averageUtilization": 60}}}]}}"#);
    cases("v2").updated(update_status, &created, r#"{"status": {"currentReplicas": 2, "conditions": [{"type": "AbleToScale", "status": "True"}],
        "currentMetrics": [{"type": "Resource", "resource": {"name": "cpu", "current": {"averageUtilization": 40}}}]}}"#)
}

#[test]
fn a_v1_client_loses_nothing_that_it_does_not_change() {
    let (v1, stored) = (cases("v1"), rich());
    let shown = v1.kind.from_storage(stored.clone()).unwrap();
    assert_eq!(
        [
            &shown["spec"]["targetCPUUtilizationPercentage"],
            &shown["status"]["currentCPUUtilizationPercentage"]
        ],
        [50, 40]
    );
    assert_eq!(v1.updated(update, &shown, "{}"), shown);
    let written = |patch: &str| {
        let mut converted = v1
            .kind
            .to_storage(v1.updated(update, &shown, patch))
            .unwrap();
        v1.kind.strategy.keep_unconverted(&stored, &mut converted);
        converted
    };
    let mut expected = stored.clone();
    expected["spec"]["maxReplicas"] = json!(9);
    expected["metadata"]["generation"] = json!(2);
    assert_eq!(written(r#"{"spec": {"maxReplicas": 9}}"#), expected);
    let mut metrics = items(&stored["spec"]["metrics"])[1..].to_vec();
    metrics.push(cpu_target(70));
    assert_eq!(
        written(r#"{"spec": {"targetCPUUtilizationPercentage": 70}}"#)["spec"]["metrics"],
        json!(metrics)
    );
}

#[test]
fn both_versions_default_to_a_cpu_target_and_ignore_malformed_annotations() {
    let malformed = r#"{"metadata": {"annotations": {"autoscaling.alpha.kubernetes.io/metrics": "[{\"type\": 1, \"pods\": 2}]", "autoscaling.alpha.kubernetes.io/behavior": "{"}}}"#;
    for version in ["v1", "v2"] {
        let cases = cases(version);
        let created = cases.created(malformed);
        assert_eq!(
            cases.cells(&created),
            "a|Deployment/d|cpu: <unknown>/80%|1|4|0|<unknown>"
        );
        assert_eq!(
            types::json::entries(&created["metadata"]["annotations"]).count(),
            0
        );
    }
    assert!(
        cases("v2")
            .cells(&rich())
            .contains("|cpu: 40%/50%, <unknown>/10 (avg) + 3 more...|")
    );
}

#[test]
#[rustfmt::skip]
fn the_generation_counts_changes_of_the_spec_in_both_versions() {
    let label = r#"{"metadata": {"labels": {"a": "b"}}}"#;
    let maximum = r#"{"spec": {"maxReplicas": 9}}"#;
    let behavior = r#"{"metadata": {"annotations": {"autoscaling.alpha.kubernetes.io/behavior": null}}}"#;
    // The version, the stored generation, the patch, and the generation after it.
    for (version, before, patch, after) in [
        ("v2", Some(1), label, Some(1)),
        ("v2", Some(1), maximum, Some(2)),
        ("v1", Some(1), label, Some(1)),
        ("v1", Some(1), maximum, Some(2)),
        ("v1", Some(1), behavior, Some(2)),
        ("v2", None, label, None),
        ("v1", None, label, None),
        ("v2", None, maximum, Some(1)),
    ] {
        let (cases, mut stored) = (cases(version), rich());
        assert_eq!(cases.created("{}")["metadata"]["generation"], 1);
        if before.is_none() {
            object_at(&mut stored, "metadata").unwrap().shift_remove("generation");
        }

        let shown = cases.kind.from_storage(stored).unwrap();
        let mut new = cases.updated(update, &shown, patch);
        assert_eq!(new["metadata"]["generation"].as_i64(), after, "{version} {patch}");

        begin_delete(&cases.kind, &mut new);
        assert_eq!(new["metadata"]["generation"].as_i64(), after.map(|it| it + 1), "{version} {patch}");
    }
}

#[test]
fn no_generation_is_stored_during_an_upgrade() {
    let (kind, mut old) = (KIND.to_kind(), rich());
    let context = Context {
        level: VERSION_KUBERNETES_1_38 - 1,
        ..context()
    };
    old["metadata"] = json!({"name": "a", "namespace": "n"});
    create(&kind, &mut old, &context).unwrap();

    let mut new = old.clone();
    new["spec"]["maxReplicas"] = json!(9);
    update(&kind, &old, &mut new, &context).unwrap();
    assert_eq!(
        [old, new].map(|it| it["metadata"]["generation"].as_i64()),
        [None, None]
    );
}

#[test]
fn validation() {
    cases("v2").check_updates(
        update_status,
        &rich(),
        &[(
            r#"{"status": {"conditions": [{"type": "A", "status": "True", "observedGeneration": -1}]}}"#,
            &["status.conditions[0].observedGeneration: Invalid value: -1"],
        )],
    );
    cases("v1").check_creates(&[(
        r#"{"spec": {"targetCPUUtilizationPercentage": 0}}"#,
        &["spec.metrics[0].resource.target.averageUtilization: Invalid"],
    )]);
    cases("v2").check_creates(&[
        (r#"{"spec": {"maxReplicas": 0}}"#, &["spec.maxReplicas: Required value", "spec.maxReplicas: Invalid value: 0"]),
        (r#"{"spec": {"minReplicas": 5}}"#, &["spec.maxReplicas: Invalid value: 4: must be greater than or equal to `minReplicas`"]),
        (r#"{"spec": {"scaleTargetRef": {"apiVersion": "v1"}}}"#, &["spec.scaleTargetRef.apiVersion: Invalid"]),
        (r#"{"spec": {"scaleTargetRef": {"apiVersion": "v1", "kind": "ReplicationController"}}}"#, &[]),
        (r#"{"spec": {"metrics": [{"type": "Pods"}]}}"#, &["spec.metrics[0].pods: Required"]),
        (r#"{"spec": {"metrics": [{"type": "Resource", "resource": {"name": "cpu", "target": {"type": "Utilization"}}}]}}"#, &["spec.metrics[0].resource.target.averageUtilization: Required"]),
        (r#"{"spec": {"behavior": {"scaleUp": {"policies": [{"type": "Pods", "value": 1, "periodSeconds": 1801}]}}}}"#, &["spec.behavior.scaleUp.policies[0].periodSeconds: Invalid"]),
    ]);
}
