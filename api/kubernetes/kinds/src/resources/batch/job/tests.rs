//! Jobs: the generated selector, validation, updates, status and restore.

use super::restore::JobRestore;
use super::*;
use crate::resources::cases::{Cases, patched};
use crate::resources::recorded::context;
use crate::resources::strategy::{self, update_status};
use crate::restore::RestoreHooks;
use crate::testing::template;

fn cases() -> Cases {
    Cases::new(&KIND, json!({"spec": {"template": template("Never")}}))
}

const COMPLETE: &str = r#"{"status": {"succeeded": 1, "startTime": "1970-01-01T00:00:10Z", "completionTime": "1970-01-01T00:00:15Z",
    "conditions": [{"type": "SuccessCriteriaMet", "status": "True"}, {"type": "Complete", "status": "True"}]}}"#;

#[test]
fn the_selector_is_generated_from_the_uid() {
    let job = cases().created("{}");
    assert_eq!(
        job["spec"]["selector"],
        json!({"matchLabels": {UID_LABEL: "u"}})
    );
    assert_eq!(job["metadata"]["labels"]["job-name"], "a");
    let labelled = cases().created(r#"{"metadata": {"labels": {"own": "1"}}}"#);
    assert_eq!(labelled["metadata"]["labels"], json!({"own": "1"}));
    let manual = cases().created(
        r#"{"spec": {"manualSelector": true, "selector": {"matchLabels": {"app": "a"}}}}"#,
    );
    assert_eq!(manual["metadata"]["labels"], json!({"app": "a"}));
}

#[test]
fn validation() {
    cases().check_creates(&[
        (r#"{"spec": {"selector": {"matchLabels": {"app": "a"}}}}"#, &["spec.selector: Invalid"]),
        (r#"{"spec": {"template": {"metadata": {"labels": {"job-name": "b"}}}}}"#, &["spec.template.metadata.labels[job-name]: Invalid"]),
        (r#"{"spec": {"backoffLimitPerIndex": 1, "managedBy": "me"}}"#, &["spec.managedBy: Invalid", "spec.backoffLimitPerIndex: Invalid value: 1: requires indexed"]),
        (r#"{"spec": {"completionMode": "Indexed", "parallelism": 2}}"#, &["spec.completions: Required"]),
        (r#"{"metadata": {"name": "a.b"}, "spec": {"completionMode": "Indexed"}}"#, &["metadata.name: Invalid"]),
        (r#"{"spec": {"completionMode": "Indexed", "completions": 100001, "backoffLimitPerIndex": 0}}"#, &["spec.maxFailedIndexes: Required"]),
        (r#"{"spec": {"podFailurePolicy": {"rules": [{"action": "FailIndex"}]}}}"#, &["spec.podFailurePolicy.rules[0].action: Invalid", "spec.podFailurePolicy.rules[0]: Invalid value: specifying one of"]),
        (r#"{"spec": {"podFailurePolicy": {"rules": [{"action": "Count", "onExitCodes": {"operator": "In", "values": [2, 0]}}]}}}"#, &["spec.podFailurePolicy.rules[0].onExitCodes.values[1]: Invalid", "spec.podFailurePolicy.rules[0].onExitCodes.values: Invalid value: [2,0]: must be ordered"]),
        (r#"{"spec": {"completionMode": "Indexed", "completions": 9, "successPolicy": {"rules": [{"succeededIndexes": "0,2-4", "succeededCount": 4}]}}}"#, &[]),
        (r#"{"spec": {"completionMode": "Indexed", "completions": 9, "successPolicy": {"rules": [{"succeededIndexes": "0,2-4", "succeededCount": 5}, {"succeededIndexes": "9"}]}}}"#, &["spec.successPolicy.rules[0].succeededCount: Invalid value: 5: must be less than or equal to 4", "spec.successPolicy.rules[1].succeededIndexes: Invalid value: \"9\": error parsing succeededIndexes: too large"]),
    ]);
}

#[test]
fn only_an_idle_job_may_change_its_placement_and_resources() {
    let cases = cases();
    let moved = r#"{"spec": {"template": {"spec": {"nodeSelector": {"a": "b"}, "containers": [{"name": "c", "image": "i:1", "resources": {"limits": {"cpu": "1"}}}]}}}}"#;
    cases.check_updates(
        strategy::update,
        &cases.created("{}"),
        &[
            (r#"{"spec": {"parallelism": 5, "suspend": true}}"#, &[]),
            (
                r#"{"spec": {"completions": 5}}"#,
                &["spec.completions: Invalid value: 5: field is immutable"],
            ),
            (moved, &["spec.template: Invalid"]),
            (
                r#"{"spec": {"template": {"metadata": {"labels": {"job-name": "b"}}}}}"#,
                &["spec.template: Invalid"],
            ),
        ],
    );
    let suspended = cases.created(r#"{"spec": {"suspend": true, "completionMode": "Indexed"}}"#);
    cases.check_updates(
        strategy::update,
        &suspended,
        &[
            (moved, &[]),
            (
                r#"{"spec": {"template": {"spec": {"hostname": "h"}}}}"#,
                &["spec.template.spec: Invalid"],
            ),
            (r#"{"spec": {"completions": 5, "parallelism": 5}}"#, &[]),
            (
                r#"{"spec": {"completions": 5}}"#,
                &["spec.completions: Invalid value: 5: can only be modified in tandem"],
            ),
        ],
    );
}

#[test]
fn a_status_must_be_consistent_and_stay_finished() {
    let cases = cases();
    let new = cases.created(
        r#"{"spec": {"completionMode": "Indexed", "completions": 9, "backoffLimitPerIndex": 1}}"#,
    );
    cases.check_updates(update_status, &new, &[
        (r#"{"status": {"active": 1, "ready": 2}}"#, &["status.ready: Invalid"]),
        (r#"{"status": {"conditions": [{"type": "Failed", "status": "True"}]}}"#, &["status.conditions: Invalid value: cannot set Failed=True condition without", "status.startTime: Required"]),
        (r#"{"status": {"completedIndexes": "0,2-4", "failedIndexes": "1,5"}}"#, &[]),
        (r#"{"status": {"completedIndexes": "0,2-4", "failedIndexes": "1,3-6"}}"#, &["status.failedIndexes: Invalid value: \"1,3-6\": failedIndexes and completedIndexes overlap at index: 3"]),
        (r#"{"status": {"completedIndexes": "3,1"}}"#, &["status.completedIndexes: Invalid"]),
    ]);
    let complete = cases.updated(update_status, &new, COMPLETE);
    assert!(cases.cells(&complete).starts_with("a|Complete|1/9|5s|"));
    cases.check_updates(update_status, &complete, &[
        (r#"{"status": {"succeeded": 0, "active": 1}}"#, &["status.succeeded: Invalid", "status.active: Invalid"]),
        (r#"{"status": {"conditions": [{"type": "SuccessCriteriaMet", "status": "True"}], "completionTime": null}}"#, &["status.conditions: Invalid value: cannot disable the terminal Complete=True"]),
    ]);
}

#[test]
fn a_restored_job_selects_by_its_present_uid() {
    let past = cases().created("{}");
    let replacement = cases().created(r#"{"metadata": {"uid": "other"}}"#);
    let mut recreated = patched(&past, r#"{"metadata": {"uid": "other"}}"#);
    let mut rolled_back = recreated.clone();
    JobRestore.prepare_recreate(&mut recreated);
    strategy::create(&cases().kind, &mut recreated, &context()).unwrap();
    JobRestore.keep_assigned(&replacement, &mut rolled_back);
    assert_eq!([recreated, rolled_back], [replacement.clone(), replacement]);
}
