//! Validates a Job's status. The rules are strict because an external controller may write it (`spec.managedBy`).

use super::{indexes, is, is_finished, is_indexed};
use crate::resources::checks::{Findings, IMMUTABLE};
use crate::resources::core::pod::workload::{self, count};
use serde_json::Value;
use std::collections::BTreeSet;
use types::error::FieldError;
use types::json::{items, text};

const UNCOUNTED: &str = "uncountedTerminatedPods";
const MET: &str = "SuccessCriteriaMet";

pub(super) fn validate(old: &Value, new: &Value) -> Vec<FieldError> {
    let status = &new["status"];
    let mut found = Findings::new();
    workload::validate_counters(
        new,
        &["active", "succeeded", "failed", "ready", "terminating"],
        &mut found,
    );
    if count(&status["ready"]) > count(&status["active"]) {
        invalid(
            status,
            "ready",
            "cannot set more ready pods than active",
            &mut found,
        );
    }
    // An Indexed Job that is scaled down forgets the successes of the removed indexes.
    let is_elastic =
        is_indexed(&new["spec"]) && new["spec"]["completions"] == new["spec"]["parallelism"];
    for (field, may_decrease) in [("failed", false), ("succeeded", is_elastic)] {
        if !may_decrease && count(&status[field]) < count(&old["status"][field]) {
            found.invalid(
                format!("status.{field}"),
                count(&status[field]),
                format!("cannot decrease the {field} counter"),
            );
        }
    }
    uncounted(&status[UNCOUNTED], &mut found);
    conditions(old, new, &mut found);
    times(old, new, &mut found);
    if is_finished(new) {
        finished(new, &mut found);
    }
    // The spec may have shrunk since the lists were written, so they are checked only when they change.
    if ["completedIndexes", "failedIndexes"]
        .iter()
        .any(|list| old["status"][*list] != status[*list])
    {
        index_lists(&old["status"], new, &mut found);
    }
    found.0
}

fn invalid(status: &Value, field: &str, why: &str, found: &mut Findings) {
    found.invalid(format!("status.{field}"), status[field].clone(), why);
}

fn uncounted(pods: &Value, found: &mut Findings) {
    let mut seen = BTreeSet::new();
    for list in ["succeeded", "failed"] {
        for (index, uid) in items(&pods[list]).iter().map(text).enumerate() {
            let path = format!("status.{UNCOUNTED}.{list}[{index}]");
            if uid.is_empty() {
                found.invalid(path, uid, "must not be empty");
            } else if !seen.insert(uid) {
                found.duplicate(path, uid);
            }
        }
    }
}

fn conditions(old: &Value, new: &Value, found: &mut Findings) {
    let mut refuse = |why: String| found.invalid_without_value("status.conditions", why);
    for (one, other) in [
        ("Complete", "Failed"),
        ("Complete", "FailureTarget"),
        (MET, "Failed"),
        (MET, "FailureTarget"),
    ] {
        if is(new, one) && is(new, other) {
            refuse(format!("cannot set {one}=True and {other}=true conditions"));
        }
    }
    for (terminal, interim) in [("Failed", "FailureTarget"), ("Complete", MET)] {
        if is(new, terminal) && !is(new, interim) {
            refuse(format!(
                "cannot set {terminal}=True condition without the {interim}=true condition"
            ));
        }
    }
    if !new["spec"]["successPolicy"].is_null() && is(new, "Complete") && !is(new, MET) {
        refuse(format!(
            "cannot set Complete=True for Job with SuccessPolicy unless {MET}=True"
        ));
    }
    for condition in ["Failed", "Complete", "FailureTarget", MET] {
        if is(old, condition) && !is(new, condition) {
            let terminal = if condition == MET { "" } else { "terminal " };
            refuse(format!(
                "cannot disable the {terminal}{condition}=True condition"
            ));
        }
    }
}

fn times(old: &Value, new: &Value, found: &mut Findings) {
    let (before, status) = (&old["status"], &new["status"]);
    let (start, completion) = (
        status["startTime"].as_str(),
        status["completionTime"].as_str(),
    );
    match (completion, is(new, "Complete")) {
        (Some(_), false) => invalid(
            status,
            "completionTime",
            "cannot set completionTime when there is no Complete=True condition",
            found,
        ),
        (None, true) => found.required(
            "status.completionTime",
            "completionTime is required for Complete jobs",
        ),
        _ => {}
    }
    // Canonical times are in UTC, and so sort as text.
    if completion.is_some() && completion < start {
        invalid(
            status,
            "completionTime",
            "must be equal to or after `startTime`",
            found,
        );
    }
    if completion
        .zip(before["completionTime"].as_str())
        .is_some_and(|(new, old)| new != old)
    {
        invalid(status, "completionTime", IMMUTABLE, found);
    }
    let suspended = types::conditions::find(status, "Suspended");
    let is_resuming =
        is(old, "Suspended") && suspended.is_some_and(|condition| condition["status"] == "False");
    let has_moved = before["startTime"]
        .as_str()
        .is_some_and(|old| Some(old) != start);
    if has_moved && !is_resuming && new["spec"]["suspend"] != true {
        invalid(
            status,
            "startTime",
            "field is immutable for unsuspended job once set",
            found,
        );
    }
}

fn finished(job: &Value, found: &mut Findings) {
    let (spec, status) = (&job["spec"], &job["status"]);
    for field in ["active", "terminating"] {
        if count(&status[field]) > 0 {
            invalid(
                status,
                field,
                &format!("{field}>0 is invalid for finished job"),
                found,
            );
        }
    }
    let never_starts = spec["suspend"] == true && spec["completions"] == 0;
    if status["startTime"].is_null() && !never_starts {
        found.required("status.startTime", "startTime is required for finished job");
    }
    if ["succeeded", "failed"]
        .iter()
        .any(|list| !items(&status[UNCOUNTED][*list]).is_empty())
    {
        invalid(status, UNCOUNTED, "must be empty for finished job", found);
    }
}

fn index_lists(before: &Value, job: &Value, found: &mut Findings) {
    let (spec, status) = (&job["spec"], &job["status"]);
    let [completed, failed] = ["completedIndexes", "failedIndexes"].map(|list| {
        let parsed = indexes::parse(
            text(&status[list]),
            spec["completions"].as_i64().unwrap_or(i64::MAX),
        );
        if let Err(error) = &parsed
            && before[list] != status[list]
        {
            invalid(
                status,
                list,
                &format!("error parsing {list}: {error}"),
                found,
            );
        }
        parsed.unwrap_or_default()
    });
    if !is_indexed(spec) && !text(&status["completedIndexes"]).is_empty() {
        invalid(
            status,
            "completedIndexes",
            "cannot set non-empty completedIndexes when non-indexed completion mode",
            found,
        );
    }
    if spec["backoffLimitPerIndex"].is_null() && !status["failedIndexes"].is_null() {
        invalid(
            status,
            "failedIndexes",
            "cannot set non-null failedIndexes when backoffLimitPerIndex is null",
            found,
        );
    }
    if let Some(index) = indexes::first_shared(&completed, &failed) {
        invalid(
            status,
            "failedIndexes",
            &format!("failedIndexes and completedIndexes overlap at index: {index}"),
            found,
        );
    }
}
