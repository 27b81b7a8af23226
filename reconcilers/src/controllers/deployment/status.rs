//! A Deployment's status: the counts of its ReplicaSets, and the conditions Available, Progressing and ReplicaFailure.
//!
//! Only this controller writes it. Reasons and messages follow Kubernetes' pkg/controller/deployment/progress.go.

use super::Rollout;
use super::version::Version;
use crate::runtime::change::{unchanged, update_status};
use crate::runtime::{Decision, Draft, Waiting};
use crate::world::{CachedObject, rfc3339};
use eventstore::{Intent, Time};
use serde_json::{Value, json};
use types::conditions::{self, Condition};
use types::json::{ensure_map, set_unless_zero};

const TIMED_OUT: &str = "ProgressDeadlineExceeded";
const COMPLETE: &str = "NewReplicaSetAvailable";
const PAUSED: &str = "DeploymentPaused";

/// Takes note of a generation and does nothing more.
pub fn observe_only(cached: &CachedObject) -> Decision {
    let mut object = cached.object.to_value();
    if object["status"]["observedGeneration"].as_i64().unwrap_or(0) >= cached.meta.generation {
        return Decision::nothing();
    }
    ensure_map(&mut object["status"])
        .insert("observedGeneration".into(), json!(cached.meta.generation));
    let write = update_status(cached, object);
    Decision::propose(Draft {
        intent: Intent::Status,
        expectations: vec![unchanged(cached)],
        writes: vec![write],
    })
}

/// Paused and resumed are told as conditions, so that a pause does not run into the deadline.
pub fn pause_or_resume(rollout: &mut Rollout) {
    if rollout.progress_deadline_s().is_none() {
        return;
    }
    let reason = progressing(&rollout.object)
        .map(|condition| condition["reason"].as_str().unwrap_or("").to_owned());
    let paused = reason.as_deref() == Some(PAUSED);
    match (rollout.paused(), paused) {
        _ if reason.as_deref() == Some(TIMED_OUT) => {}
        (true, false) => set(
            rollout,
            &Condition::new("Progressing", "Unknown", PAUSED, "Deployment is paused"),
        ),
        (false, true) => set(
            rollout,
            &Condition::new(
                "Progressing",
                "Unknown",
                "DeploymentResumed",
                "Deployment is resumed",
            ),
        ),
        (true, true) | (false, false) => {}
    }
}

/// A ReplicaSet of the template was there before.
pub fn found(rollout: &mut Rollout, name: &str) {
    if rollout.progress_deadline_s().is_some() && progressing(&rollout.object).is_none() {
        set(
            rollout,
            &Condition::new(
                "Progressing",
                "True",
                "FoundNewReplicaSet",
                format!("Found new replica set \"{name}\""),
            ),
        );
    }
}

/// A ReplicaSet of the template is made by this decision.
pub fn made(rollout: &mut Rollout, name: &str) {
    if rollout.progress_deadline_s().is_some() {
        set(
            rollout,
            &Condition::new(
                "Progressing",
                "True",
                "NewReplicaSetCreated",
                format!("Created new replica set \"{name}\""),
            ),
        );
    }
}

/// An earlier ReplicaSet gets the newest revision. One step may swap all pods, so the counts need not ever show that a rollout began.
///
/// Without a `Progressing` condition there is no deadline to restart, and [`found`] starts one.
pub fn rolled_back(rollout: &mut Rollout, name: &str) {
    let current = progressing(&rollout.object).cloned();
    if current.is_some() && rollout.progress_deadline_s().is_some() && !rollout.paused() {
        let message = format!("ReplicaSet \"{name}\" is progressing.");
        progress(rollout, current.as_ref(), message);
    }
}

/// The numbers, and whether enough is available.
pub fn count(rollout: &mut Rollout) {
    let sum = |of: fn(&Version) -> i64| rollout.all().map(of).sum::<i64>();
    let replicas = sum(Version::status_replicas);
    let ready = sum(|version| version.status.ready_replicas.unwrap_or(0).into());
    let available = sum(Version::status_available);
    let asked = sum(|version| version.size);
    let terminating = sum(|version| version.status.terminating_replicas.unwrap_or(0).into());
    let updated = rollout.new.as_ref().map_or(0, Version::status_replicas);
    let generation = rollout.cached.meta.generation;
    let status = ensure_map(&mut rollout.object["status"]);
    set_unless_zero(status, "observedGeneration", generation);
    set_unless_zero(status, "replicas", replicas);
    set_unless_zero(status, "updatedReplicas", updated);
    set_unless_zero(status, "readyReplicas", ready);
    set_unless_zero(status, "availableReplicas", available);
    set_unless_zero(status, "unavailableReplicas", (asked - available).max(0));
    status.insert("terminatingReplicas".into(), json!(terminating));
    let condition = if available >= rollout.budget.least_available() {
        Condition::new(
            "Available",
            "True",
            "MinimumReplicasAvailable",
            "Deployment has minimum availability.",
        )
    } else {
        Condition::new(
            "Available",
            "False",
            "MinimumReplicasUnavailable",
            "Deployment does not have minimum availability.",
        )
    };
    set(rollout, &condition);
}

/// Whether the rollout is complete, moves, or has stood still for too long. After `count`.
pub fn judge_progress(rollout: &mut Rollout) {
    copy_failure(rollout);
    let Some(deadline_s) = rollout.progress_deadline_s() else {
        conditions::remove(&mut rollout.object["status"], "Progressing");
        return;
    };
    let before = rollout.before["status"].clone();
    let status = rollout.object["status"].clone();
    let current = progressing(&rollout.object).cloned();
    let number = |status: &Value, field: &str| status[field].as_i64().unwrap_or(0);
    let reason = current
        .as_ref()
        .map_or("", |condition| condition["reason"].as_str().unwrap_or(""));
    if number(&status, "replicas") == number(&status, "updatedReplicas") && reason == COMPLETE {
        return;
    }
    let wanted = rollout.budget.replicas;
    let all_are = |field: &str| number(&status, field) == wanted;
    let old = |status: &Value| number(status, "replicas") - number(status, "updatedReplicas");
    let more = |field: &str| number(&status, field) > number(&before, field);
    let subject = match &rollout.new {
        Some(new) => format!("ReplicaSet \"{}\"", new.key.name),
        None => format!("Deployment \"{}\"", rollout.cached.object.key.name),
    };
    if all_are("updatedReplicas") && all_are("replicas") && all_are("availableReplicas") {
        set(
            rollout,
            &Condition::new(
                "Progressing",
                "True",
                COMPLETE,
                format!("{subject} has successfully progressed."),
            ),
        );
    } else if more("updatedReplicas")
        || more("readyReplicas")
        || more("availableReplicas")
        || old(&status) < old(&before)
    {
        progress(
            rollout,
            current.as_ref(),
            format!("{subject} is progressing."),
        );
    } else if timed_out(rollout, current.as_ref(), deadline_s) {
        set(
            rollout,
            &Condition::new(
                "Progressing",
                "False",
                TIMED_OUT,
                format!("{subject} has timed out progressing."),
            ),
        );
    }
}

/// It moved: the deadline runs anew from now.
fn progress(rollout: &mut Rollout, current: Option<&Value>, message: String) {
    let went_on = current
        .filter(|current| current["status"] == "True")
        .map(|current| current["lastTransitionTime"].clone());
    let now = json!(rollout.now.to_string());
    let condition = json!({
        "type": "Progressing", "status": "True", "lastUpdateTime": now, "lastTransitionTime": went_on.unwrap_or_else(|| now.clone()),
        "reason": "ReplicaSetUpdated", "message": message,
    });
    conditions::put(&mut rollout.object["status"], "Progressing", condition);
}

fn timed_out(rollout: &Rollout, current: Option<&Value>, deadline_s: i64) -> bool {
    let Some(current) = current else { return false };
    match current["reason"].as_str() {
        Some(COMPLETE) => false,
        Some(TIMED_OUT) => true,
        _ => deadline(rollout, current, deadline_s).is_some_and(|deadline| deadline < rollout.now),
    }
}

fn deadline(rollout: &Rollout, progressing: &Value, deadline_s: i64) -> Option<Time> {
    rfc3339(progressing.get("lastUpdateTime"))
        .map(|from| rollout.world.rebase(from, rollout.cached, rollout.now))
        .map(|from| from.plus_ms(deadline_s.saturating_mul(1000)))
}

/// What a ReplicaSet says of failing to make pods, the new one's first.
fn copy_failure(rollout: &mut Rollout) {
    let failure = rollout
        .all()
        .flat_map(|version| version.status.conditions.iter().flatten())
        .find(|condition| condition.type_.as_deref() == Some("ReplicaFailure"))
        .cloned();
    match failure {
        Some(failure) => {
            let reason = failure.reason.unwrap_or_default();
            let message = failure.message.unwrap_or_default();
            let status = if failure.status.as_deref() == Some("True") {
                "True"
            } else {
                "False"
            };
            set(
                rollout,
                &Condition::new("ReplicaFailure", status, &reason, message),
            );
        }
        None => {
            conditions::remove(&mut rollout.object["status"], "ReplicaFailure");
        }
    }
}

/// When the deadline is due, or a pod that is ready becomes available.
pub fn look_again(rollout: &Rollout) -> Option<Time> {
    let condition = progressing(&rollout.object)?;
    let runs = condition["status"] == "True" && condition["reason"] != COMPLETE
        || condition["reason"] == "DeploymentResumed";
    let deadline = rollout
        .progress_deadline_s()
        .filter(|_| runs && !rollout.paused());
    // Kubernetes, too, looks a second later, for times are written in whole seconds.
    deadline.and_then(|seconds| deadline_after(rollout, condition, seconds))
}

fn deadline_after(rollout: &Rollout, condition: &Value, seconds: i64) -> Option<Time> {
    deadline(rollout, condition, seconds).map(|at| at.plus_ms(1000))
}

/// Why it is not done, if it is not.
pub fn waits_for(rollout: &Rollout) -> Option<Waiting> {
    if progressing(&rollout.object).is_some_and(|condition| condition["reason"] == TIMED_OUT) {
        return Some(Waiting::DeadlineExceeded);
    }
    let available = rollout.object["status"]["availableReplicas"]
        .as_i64()
        .unwrap_or(0);
    let wanted = rollout.budget.replicas;
    (!rollout.complete()).then_some(Waiting::Pods { wanted, available })
}

fn progressing(object: &Value) -> Option<&Value> {
    conditions::find(&object["status"], "Progressing")
}

/// Sets a condition unless it has this status and reason already; its message and times then stay, as in Kubernetes.
fn set(rollout: &mut Rollout, condition: &Condition) {
    ensure_map(&mut rollout.object["status"]);
    let status = &mut rollout.object["status"];
    let before = conditions::find(status, condition.name);
    if before.is_some_and(|before| {
        before["status"] == condition.status && before["reason"] == condition.reason.as_str()
    }) {
        return;
    }
    conditions::set(
        status,
        condition,
        &json!({ "lastUpdateTime": rollout.now.to_string() }),
        rollout.now,
    );
}
