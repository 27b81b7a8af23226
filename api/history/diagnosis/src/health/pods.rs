//! The fault of a workload or a pod: the refusal of its pods, or what the pod that is worst off reports.

use std::collections::BTreeSet;

use eventstore::{Key, Time};
use protocol::Health;
use serde_json::Value;
use types::conditions;
use types::json::text;
use types::simulated_pod::is_stuck;

use super::fault::{Fault, Run, Source};
use crate::object::{Decoded, containers};
use crate::resources::{CRON_JOBS, JOBS, PODS, REPLICA_SETS};
use crate::scene::Scene;
use crate::stage::Stage;
use crate::status::{self, container_statuses, holds, number, report};

/// A run ends a crash loop after as long as the back-off takes to be reset.
pub const RECOVERY_MS: i64 = 600_000;
const MAX_EARLIER_EXITS: usize = 3;
/// The versions that are searched for earlier exits, and for the record of a refusal.
const MAX_VERSIONS: usize = 32;

pub fn is_batch(workload: &Decoded) -> bool {
    [JOBS, CRON_JOBS].contains(&workload.resource())
}

pub fn fault(scene: Scene, workload: &Decoded) -> Option<Fault> {
    let own = status::symptom(workload.resource(), workload);
    if is_batch(workload)
        && own.is_none()
        && scene
            .creators(workload)
            .iter()
            .all(|job| status::is_at_rest(job))
    {
        return None;
    }
    if (own.is_some() || is_batch(workload))
        && workload.resource() != PODS
        && let Some((message, refused_by)) = refusal(scene, workload)
    {
        let fault = Fault::new(
            own.unwrap_or((Health::Down, "its pods are refused".to_owned())),
            Source::Status,
        );
        return Some(Fault {
            stage: Stage::Admission,
            reason: Some(message),
            refused_by,
            ..fault
        });
    }
    // The status of a Job does not tell that its pods cannot start, and a crash loop has moments in which all is ready.
    let Some(pod) = worst(scene, workload, own.is_some()) else {
        return own.map(|it| Fault::new(it, Source::Status));
    };
    let symptom = own.or_else(|| {
        let (_, text) = status::symptom(PODS, &pod).or_else(|| restarted(&pod))?;
        let is_everywhere = scene
            .pods(workload)
            .iter()
            .all(|it| trouble(it, true, scene.time).is_some());
        let health = if is_everywhere {
            Health::Down
        } else {
            Health::Degraded
        };
        Some((
            health,
            if workload.resource() == PODS {
                text
            } else {
                text.replacen("the pod", "one of its pods", 1)
            },
        ))
    })?;
    Some(examine(scene, &pod, Fault::new(symptom, Source::Status)))
}

/// For a pod that a user asks about, a restart is a symptom however old it is.
pub fn old_restart(scene: Scene, pod: &Decoded) -> Option<Fault> {
    Some(examine(
        scene,
        pod,
        Fault::new(restarted(pod)?, Source::Status),
    ))
}

fn restarted(pod: &Value) -> Option<status::Symptom> {
    match restarts(pod) {
        0 => None,
        1 => Some((Health::Degraded, "the pod has restarted once".to_owned())),
        count => Some((
            Health::Degraded,
            format!("the pod has restarted {count} times"),
        )),
    }
}

/// Only a ReplicaSet has a condition for it. An Event counts unless a pod was created afterwards.
fn refusal(scene: Scene, workload: &Decoded) -> Option<(String, Option<Key>)> {
    let refuser = |report: &Decoded| {
        scene
            .reader
            .changes(report.key(), 0, scene.at)
            .take(MAX_VERSIONS)
            .find_map(|it| it.event.cause.facts.read().refused_by)
    };
    let mut creators = scene.creators(workload);
    creators.sort_by_key(|it| it.stored.stamps.created);
    creators.iter().rev().find_map(|creator| {
        if let Some(failure) = holds(&creator["status"], "ReplicaFailure")
            .filter(|_| number(&creator["spec"]["replicas"]) > 0)
        {
            return Some((text(&failure["message"]).to_owned(), refuser(creator)));
        }
        let events = (creator.resource() != REPLICA_SETS).then(|| scene.events(creator))?;
        let event = events.iter().find(|it| it["reason"] == "FailedCreate")?;
        let created = scene
            .pods(workload)
            .last()
            .and_then(|pod| scene.reader.creation(pod, scene.at));
        created
            .is_none_or(|it| it.event.last < event.stored.revision())
            .then(|| (text(&event["message"]).to_owned(), refuser(event)))
    })
}

/// The most telling first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Trouble {
    Stuck,
    Crashing,
    NotReady,
    Leaving,
}

pub fn worst(scene: Scene, workload: &Decoded, has_symptom: bool) -> Option<Decoded> {
    let pods = scene.pods_with(
        workload,
        if has_symptom || is_batch(workload) {
            ""
        } else {
            r#""lastState":{"terminated""#
        },
    );
    let troubled = pods
        .into_iter()
        .filter_map(|pod| Some((trouble(&pod, is_batch(workload), scene.time)?, pod)));
    troubled
        .filter(|(trouble, _)| has_symptom || *trouble <= Trouble::Crashing)
        .min_by_key(|(trouble, _)| *trouble)
        .map(|(_, pod)| pod)
}

fn trouble(pod: &Decoded, is_batch: bool, now: Time) -> Option<Trouble> {
    let (is_ready, has_failed) = (
        status::symptom(PODS, pod).is_none(),
        pod["status"]["phase"] == "Failed",
    );
    let never_ran =
        container_statuses(pod).any(|it| is_stuck(it) && it["lastState"]["terminated"].is_null());
    let has_restarted =
        restarts(pod) > 0 && started(pod).is_none_or(|start| now.since_ms(start) < RECOVERY_MS);
    match () {
        () if pod["status"]["phase"] == "Succeeded" => None,
        () if pod.stored.is_terminating() || (has_failed && !is_batch) => {
            (!is_ready).then_some(Trouble::Leaving)
        }
        () if has_failed || never_ran || pod["spec"]["nodeName"].is_null() => Some(Trouble::Stuck),
        () if has_restarted => Some(Trouble::Crashing),
        () => (!is_ready).then_some(Trouble::NotReady),
    }
}

pub fn restarts(pod: &Value) -> i64 {
    container_statuses(pod)
        .map(|it| number(&it["restartCount"]))
        .sum()
}

pub fn has_crashed(pod: &Value) -> bool {
    let has_failed = |status: &Value| number(&status["state"]["terminated"]["exitCode"]) != 0;
    restarts(pod) > 0 || container_statuses(pod).any(has_failed)
}

/// The latest start of a running container.
pub fn started(pod: &Value) -> Option<Time> {
    container_statuses(pod)
        .filter_map(|it| Time::parse(it["state"]["running"]["startedAt"].as_str()?))
        .max()
}

pub fn unscheduled(pod: &Value) -> String {
    conditions::find(&pod["status"], "PodScheduled").map_or("it has no node yet".to_owned(), report)
}

fn examine(scene: Scene, pod: &Decoded, mut fault: Fault) -> Fault {
    let (status, node) = (
        &pod["status"],
        Key::node_object(text(&pod["spec"]["nodeName"])),
    );
    // Most users may not read nodes, and most faults are not a node's.
    let is_lost = || {
        scene.reader.may_see(&node, scene.at)
            && scene
                .get(&node)
                .is_some_and(|it| holds(&it["status"], "Ready").is_none())
    };
    let (stage, reason) = match () {
        () if node.name.is_empty() => (Stage::Scheduling, unscheduled(pod)),
        () if status["phase"] != "Failed" && is_lost() => {
            (Stage::Node, format!("its node {} is not ready", node.name))
        }
        () if status["reason"].is_string() => (Stage::Runtime, report(status)),
        () if pod.stored.is_terminating() && restarts(pod) == 0 => {
            (Stage::Status, "it is being deleted".to_owned())
        }
        () => container(scene, pod, &mut fault),
    };
    Fault {
        stage,
        reason: Some(reason).filter(|it| !it.is_empty()),
        pod: Some(pod.clone()),
        ..fault
    }
}

fn container(scene: Scene, pod: &Decoded, fault: &mut Fault) -> (Stage, String) {
    let order = |it: &&Value| {
        (
            !is_stuck(it),
            it["ready"] == true,
            it["lastState"]["terminated"].is_null(),
        )
    };
    let status = container_statuses(pod)
        .min_by_key(order)
        .unwrap_or(&Value::Null);
    let (name, state, events) = (text(&status["name"]), &status["state"], scene.events(pod));
    let mut warnings = events
        .iter()
        .map(|it| &**it)
        .filter(|it| it["type"] == "Warning");
    if status.is_null()
        || state["waiting"]["reason"]
            .as_str()
            .is_some_and(|it| it != "CrashLoopBackOff")
    {
        let reported = warnings
            .find(|it| it["reason"] != "FailedScheduling" && !is_stuck(status))
            .unwrap_or(&state["waiting"]);
        let stage = if text(&reported["reason"]).contains("Image") {
            Stage::Image
        } else {
            Stage::Start
        };
        return (
            stage,
            match (name, report(reported)) {
                (_, message) if message.is_empty() => "its node has not reported on it".to_owned(),
                ("", message) => message,
                (_, message) => format!("container {name} has not started: {message}"),
            },
        );
    }
    let last_run = state
        .get("terminated")
        .or(status["lastState"].get("terminated"))
        .unwrap_or(&state["running"]);
    let probe = warnings
        .find(|it| {
            it["reason"] == "Unhealthy"
                && text(&it["lastTimestamp"]) >= text(&last_run["startedAt"])
        })
        .map(|it| text(&it["message"]).trim());
    let is_unready = probe.is_some_and(|it| it.starts_with("Readiness"))
        && state["running"].is_object()
        && status["ready"] != true;
    let exits = exits(scene, pod, name);
    let (mut reason, earlier) = match exits.split_first().filter(|_| !is_unready) {
        Some((last, earlier)) => (format!("container {name} exited with {last}"), earlier),
        None if status["ready"] == true => {
            return (
                Stage::Node,
                conditions::find(&pod["status"], "Ready").map_or_default(report),
            );
        }
        None => (
            format!("container {name} runs, and is not ready"),
            &exits[..],
        ),
    };
    reason.extend(
        earlier
            .iter()
            .take(MAX_EARLIER_EXITS)
            .map(|it| format!("; earlier with {it}")),
    );
    if last_run["reason"] == "OOMKilled" {
        let container = containers(pod).find(|it| it["name"] == name);
        reason += &match container.and_then(|it| it["resources"]["limits"]["memory"].as_str()) {
            Some(limit) => format!("; its memory limit is {limit}"),
            None => "; it has no memory limit of its own".to_owned(),
        };
    }
    reason.extend(probe.map(|it| format!("; {it}")));
    fault.run = Some(Run {
        pod: pod.stored.clone(),
        container: name.to_owned(),
        is_previous: earlier.len() < exits.len() && state["running"].is_object(),
    });
    fault.field = if last_run["reason"] == "OOMKilled" {
        Some("limits".to_owned())
    } else {
        probe
            .and_then(|it| it.split_once(" probe"))
            .map(|(kind, _)| format!("{}Probe", kind.to_lowercase()))
    };
    (Stage::Runtime, reason)
}

/// The distinct ways in which a container has ended, newest first.
fn exits(scene: Scene, pod: &Decoded, name: &str) -> Vec<String> {
    let versions = scene
        .reader
        .changes(pod.key(), 0, scene.at)
        .take(if restarts(pod) > 1 { MAX_VERSIONS } else { 0 });
    let earlier = versions
        .take_while(|it| it.record.uid == pod.stored.uid())
        .filter_map(|it| scene.reader.after(&it));
    let (mut exits, mut known) = (Vec::new(), BTreeSet::new());
    for version in [pod.clone()].into_iter().chain(earlier) {
        let ends = container_statuses(&version)
            .filter(|it| it["name"] == name)
            .flat_map(|it| ["state", "lastState"].map(|state| it[state].get("terminated")))
            .flatten();
        exits.extend(
            ends.map(|it| format!("code {} ({})", number(&it["exitCode"]), report(it)))
                .filter(|it| known.insert(it.clone())),
        );
    }
    exits
}
