//! The state of an object: as asked, in progress, at risk, failed or unknown. It refines `status::state` by pods, defects and history.

use eventstore::Time;
use protocol::HealthState::{self, AsAsked, AtRisk, Failed, InProgress, Unknown};
use serde_json::Value;
use types::conditions;
use types::json::text;
use types::simulated_pod::is_stuck;

use crate::graph::{self, selectors};
use crate::health::pods::{self, RECOVERY_MS};
use crate::health::{self, Fault, Source, defects};
use crate::object::Decoded;
use crate::onset::Onset;
use crate::resources::{ENDPOINTS, NODES, PODS, SERVICES, has_pod_spec};
use crate::scene::Scene;
use crate::stage::Stage;
use crate::status::{self, container_statuses, number};
use crate::walk::Hop;

/// What takes longer has failed. It is a Deployment's default `progressDeadlineSeconds`.
const DEADLINE_S: i64 = 600;
/// A restarted container has recovered once it has run twice as long as before, plus this.
const RECOVERED_MS: i64 = 10_000;
/// A pod that has become ready is an endpoint within this time.
const ENDPOINT_DELAY_MS: i64 = 5_000;

pub fn without_fault(scene: Scene, object: &Decoded) -> HealthState {
    if graph::is_custom(scene, object.resource()) && object["status"].is_null() {
        Unknown
    } else {
        status::state(object.resource(), object)
    }
}

pub fn with_fault(scene: Scene, object: &Decoded, fault: &Fault, onset: &Onset) -> HealthState {
    let state = by_source(scene, object, fault, onset);
    if state == Failed && has_ready_endpoint(scene, object) {
        return AtRisk;
    }
    state
}

fn has_ready_endpoint(scene: Scene, object: &Decoded) -> bool {
    object.resource() == SERVICES
        && health::reporter(scene, object).is_some_and(|it| status::ready_pods(ENDPOINTS, &it) > 0)
}

fn by_source(scene: Scene, object: &Decoded, fault: &Fault, onset: &Onset) -> HealthState {
    let resource = object.resource();
    let own = status::state(resource, object);
    match &fault.source {
        Source::Deletion => Failed,
        Source::Defect(defect) => {
            let has_own_status =
                has_pod_spec(resource) || resource == NODES || graph::is_custom(scene, resource);
            if defect.is_doubtful || has_own_status {
                HealthState::worst([own, AtRisk])
            } else {
                Failed
            }
        }
        Source::Status if health::is_idle(scene, object) => AsAsked,
        Source::Status if fault.is_blocked || own == Failed => Failed,
        Source::Status if resource == SERVICES => of_service(scene, object, onset),
        Source::Status if has_pod_spec(resource) => {
            HealthState::worst([own, of_pods(scene, object, fault, onset)])
        }
        Source::Status
            if own == InProgress
                && (is_overdue(scene, object, onset.time(scene))
                    || has_defect(scene, object, fault)) =>
        {
            Failed
        }
        Source::Status => own,
    }
}

fn is_overdue(scene: Scene, object: &Value, since: Time) -> bool {
    let deadline_s = object["spec"]["progressDeadlineSeconds"].as_i64();
    scene.time.since_ms(since) / 1_000 > deadline_s.unwrap_or(DEADLINE_S)
}

fn has_defect(scene: Scene, object: &Decoded, fault: &Fault) -> bool {
    let defects = defects::of(scene, object, fault.stage.alone());
    defects
        .iter()
        .any(|it| it.stage == fault.stage && !it.is_doubtful)
}

/// A Service that lacks endpoints is as well off as its workloads, unless their ready pods give it none.
fn of_service(scene: Scene, service: &Decoded, onset: &Onset) -> HealthState {
    if service["spec"]["selector"].is_null() {
        return Failed;
    }
    let workloads = selectors::workloads(scene, service);
    if workloads.is_empty() {
        return if onset.has_never_worked() {
            AtRisk
        } else {
            Failed
        };
    }
    if workloads.iter().all(|it| status::is_at_rest(it)) {
        return AsAsked;
    }

    let has_failed = |it: &Decoded| Hop::of(scene, it.key()).state == Failed;
    if is_dead(scene, service, &workloads) || workloads.iter().any(has_failed) {
        Failed
    } else {
        InProgress
    }
}

/// Whether ready pods match the Service and give it no endpoint, as when none has its target port.
fn is_dead(scene: Scene, service: &Decoded, workloads: &[Decoded]) -> bool {
    if has_ready_endpoint(scene, service) {
        return false;
    }

    let should_serve = |pod: Decoded| {
        let ready = status::holds(&pod["status"], "Ready");
        let since = ready.map(|it| {
            Time::parse(text(&it["lastTransitionTime"])).unwrap_or(pod.stored.stamps.created)
        });
        since.is_some_and(|it| scene.time.since_ms(it) >= ENDPOINT_DELAY_MS)
            && !pod.stored.is_terminating()
            && selectors::has_labels(&service["spec"]["selector"], &pod)
    };
    let mut pods = workloads.iter().flat_map(|it| scene.pods(it));
    pods.any(should_serve)
}

fn of_pods(scene: Scene, workload: &Decoded, fault: &Fault, onset: &Onset) -> HealthState {
    if matches!(fault.stage, Stage::Admission | Stage::Node)
        || (fault.stage == Stage::Start && has_defect(scene, workload, fault))
    {
        return Failed;
    }
    let was_ready = |pod: &Decoded| {
        let earlier = onset
            .good
            .and_then(|good| scene.earlier(good).get(pod.key()));
        earlier.is_some_and(|it| {
            it.stored.uid() == pod.stored.uid() && status::symptom(PODS, &it).is_none()
        })
    };
    let of_pod = |pod: &Decoded| {
        let phase = text(&pod["status"]["phase"]);
        let is_ready = status::symptom(PODS, pod).is_none();
        match () {
            () if phase == "Succeeded" => AsAsked,
            // Its controller replaces it, or counts it against a limit.
            () if phase == "Failed" || pod.stored.is_terminating() => AsAsked,
            () if is_ready => of_ready_pod(pod, scene.time),
            () if is_unschedulable(pod) || container_statuses(pod).any(is_stuck) => Failed,
            () if pods::restarts(pod) > 1 || was_ready(pod) => Failed,
            () if is_overdue(
                scene,
                workload,
                onset.dated.unwrap_or(pod.stored.stamps.created),
            ) =>
            {
                Failed
            }
            () => InProgress,
        }
    };
    HealthState::worst(scene.pods(workload).iter().map(of_pod))
}

fn is_unschedulable(pod: &Value) -> bool {
    conditions::find(&pod["status"], "PodScheduled")
        .is_some_and(|it| it["reason"] == "Unschedulable")
}

/// A crash loop has moments in which the pod is ready.
fn of_ready_pod(pod: &Value, now: Time) -> HealthState {
    let time = |run: &Value, field: &str| Time::parse(text(&run[field]));
    let of_container = |status: &Value| {
        let restarts = number(&status["restartCount"]);
        let started = time(&status["state"]["running"], "startedAt").filter(|_| restarts > 0)?;
        let last = &status["lastState"]["terminated"];
        let last_run = time(last, "finishedAt").zip(time(last, "startedAt"));
        let last_run_ms = last_run.map_or(0, |(end, start)| end.since_ms(start));
        let run_ms = now.since_ms(started);
        Some(match () {
            () if run_ms >= RECOVERY_MS => AsAsked,
            () if run_ms >= 2 * last_run_ms + RECOVERED_MS || last_run_ms >= RECOVERY_MS => AtRisk,
            () if restarts > 1 => Failed,
            () => InProgress,
        })
    };
    HealthState::worst(container_statuses(pod).filter_map(of_container))
}
