//! When an object's symptom began, and which pods worked before.

use super::scene::{Checked, Decoded, Scene};
use crate::health::rules::{self, PODS, container_statuses, number};
use crate::health::versions::Step;
use eventstore::{Key, Time};
use protocol::{Health, HealthSpan, Point};
use serde_json::Value;

/// A container without a probe is ready until it crashes. Its first run has worked if it lasted this long.
const FIRST_RUN_MS: i64 = 10_000;
/// A later run ends a crash loop after as long as the back-off takes to be reset.
pub(super) const RECOVERY_MS: i64 = 600_000;

#[derive(Default)]
pub(super) struct Onset {
    /// The first version with the symptom. None if it was healthy, or if that is pruned.
    pub first: Option<Step>,
    /// The version before. None if it has never worked, or if that is unknown.
    pub good: Option<Step>,
}

/// Searches back from revision `at`.
pub(super) fn of(scene: &Scene, key: &Key, at: u64) -> Checked<Onset> {
    let mut onset = Onset::default();
    scene.walk(key, at, &mut |step| {
        let is_good = step.symptom.is_none();
        *(if is_good {
            &mut onset.good
        } else {
            &mut onset.first
        }) = Some(step);
        !is_good
    })?;
    Ok(onset)
}

/// What a pod's versions tell.
#[derive(Default)]
pub(super) struct PodPast {
    /// Short runs between crashes count as part of the symptom.
    pub onset: Onset,
    /// The revision that created it, if that was reached.
    pub created: Option<u64>,
    /// The container's name and its state `terminated`, for each run that has ended; newest first.
    pub exits: Vec<(Value, Value)>,
    /// The first exit since the onset.
    pub first_exit: Option<u64>,
}

pub(super) fn of_pod(scene: &Scene, pod: &Decoded) -> Checked<PodPast> {
    let (mut past, mut end, mut ended_by_exit) = (PodPast::default(), None::<Time>, false);
    scene.walk(pod.key(), scene.at, &mut |step| {
        past.created = step.is_creation.then_some(step.event.last);
        let exits = container_statuses(&step.object).flat_map(|status| {
            ["state", "lastState"].map(|state| (&status["name"], &status[state]["terminated"]))
        });
        for (name, exit) in exits.filter(|(_, exit)| exit.is_object()) {
            if past
                .exits
                .iter()
                .all(|(_, known)| known["containerID"] != exit["containerID"])
            {
                past.exits.push((name.clone(), exit.clone()));
            }
        }
        let restarts = restarts(&step.object);
        // A quick restart may leave no version in which the pod is not ready.
        let is_bad = step.symptom.is_some() || (restarts > 0 && end.is_none());
        let needed_ms = if restarts > 0 {
            RECOVERY_MS
        } else {
            FIRST_RUN_MS
        };
        let is_short = ended_by_exit
            && end.is_some_and(|end| {
                end.since_ms(started(&step.object).unwrap_or(step.event.time)) < needed_ms
            });
        if past.onset.good.is_none() && (is_bad || is_short) {
            ended_by_exit |= has_exited(&step.object);
            past.first_exit = has_exited(&step.object)
                .then_some(step.event.last)
                .or(past.first_exit);
            end = Some(step.event.time);
            past.onset.first = Some(step);
        } else {
            past.onset.good.get_or_insert(step);
        }
        true
    })?;
    Ok(past)
}

pub(super) fn restarts(pod: &Value) -> i64 {
    container_statuses(pod)
        .map(|status| number(&status["restartCount"]))
        .sum()
}

fn has_exited(pod: &Value) -> bool {
    container_statuses(pod).any(|status| {
        status["lastState"]["terminated"].is_object()
            || number(&status["state"]["terminated"]["exitCode"]) != 0
    })
}

/// The latest start of a running container.
pub(super) fn started(pod: &Value) -> Option<Time> {
    container_statuses(pod)
        .filter_map(|status| Time::parse(status["state"]["running"]["startedAt"].as_str()?))
        .max()
}

/// The revision at which the containers had started that a pod was running at revision `at`.
pub(super) fn start_of_run(scene: &Scene, pod: &Key, at: u64) -> Checked<u64> {
    let (mut ids, mut start) = (None, 0);
    scene.walk(pod, at, &mut |step| {
        let own = Vec::from_iter(
            container_statuses(&step.object).map(|status| status["containerID"].clone()),
        );
        let is_same = *ids.get_or_insert_with(|| own.clone()) == own;
        start = if is_same { step.event.last } else { start };
        is_same
    })?;
    Ok(start)
}

/// A workload's pods that were ready at a revision, the one that started last at the end.
pub(super) fn working_pods(scene: &Scene, workload: &Decoded, at: u64) -> Checked<Vec<Decoded>> {
    let mut pods = scene.pods(workload, at)?;
    pods.retain(|pod| rules::symptom(PODS, &pod.value).is_none());
    pods.sort_by_key(|pod| (started(&pod.value), pod.stored.revision()));
    Ok(pods)
}

/// The last period in which a healthy object was not, apart from its first start.
pub(super) fn last_outage(scene: &Scene, key: &Key) -> Checked<Option<HealthSpan>> {
    let (mut outage, mut later) = (None::<HealthSpan>, None::<Point>);
    scene.walk(key, scene.at, &mut |step| {
        let (from, to) = (step.point(), later.replace(step.point()));
        match (step.symptom, &mut outage) {
            (None, found) => return found.is_none(),
            (Some(_), found) if step.is_creation => *found = None,
            (Some((health, symptom)), found @ None) => {
                *found = Some(HealthSpan {
                    health,
                    symptom,
                    from,
                    to,
                })
            }
            (Some((health, symptom)), Some(span)) => {
                span.from = from;
                if health == Health::Down {
                    (span.health, span.symptom) = (health, symptom);
                }
            }
        }
        true
    })?;
    Ok(outage)
}
