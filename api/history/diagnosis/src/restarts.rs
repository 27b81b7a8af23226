//! Advises the restart of a pod that has an outdated value or template, unless its successor could not start.

use eventstore::Key;
use past::stale::{self, Remedy};
use protocol::{ChangeType, Repair, RepairKind};
use types::json::text;
use types::pod::references::{self, Place};

use crate::candidates::Candidate;
use crate::health::{defects, pods};
use crate::object::Decoded;
use crate::repairs::repair;
use crate::resources::{DAEMON_SETS, DEPLOYMENTS, STATEFUL_SETS};
use crate::scene::Scene;
use crate::stage::Stage;
use crate::walk::Hop;

/// A change cannot have reached a container that got its variables earlier. What has changed is the other side, such as a password.
pub fn for_variable(scene: Scene, hop: &Hop, candidate: &Candidate) -> Option<Repair> {
    let fault = hop.fault.as_ref().filter(|it| it.stage == Stage::Runtime)?;
    let pod = fault.pod.as_ref()?;
    let key = candidate.key();
    let mut sources = references::sources(pod, &pod.key().name);
    sources.retain(|it| pod.sibling(it.reference.resource, &it.reference.name) == *key);

    let is_variable = !sources.is_empty()
        && sources
            .iter()
            .all(|it| matches!(it.place, Place::Environment { .. }));
    let is_older = pods::started(pod).is_some_and(|start| start.s() < candidate.event.time.s());
    if candidate.change != ChangeType::Updated || !is_variable || !is_older {
        return None;
    }

    let workload = scene.top(pod);
    if next_pod_has_defect(scene, &workload) {
        return None;
    }
    let reason = format!(
        "{} started before {key} changed, and still has the old value in a variable",
        pod.key()
    );
    Some(repair(RepairKind::Restart, reason, rollout(workload.key())))
}

/// For a failing pod or Job that outlasts the rollback of its template, or the undo of a setting. Only the present has a use for the command.
pub fn for_stale_pod(scene: Scene, hop: &Hop) -> Option<Repair> {
    let fault = hop.fault.as_ref().filter(|_| hop.state.is_unwell())?;
    let workload = scene.top(hop.object.as_ref()?);
    let records = scene.reader.records;

    // What this search cuts only withholds advice, so it is no gap in the answer.
    let found = stale::after_rollback(
        &scene.reader.past.renewed(),
        records.catalog(),
        scene.view?,
        &workload.stored,
        fault.pod.as_ref().map(|it| &it.stored),
        &|key| records.sees(key),
    );
    let stale = scene.reader.retained(workload.key(), found)??;
    if next_pod_has_defect(scene, &workload) {
        return None;
    }

    let reason = if stale.source == *workload.key() {
        format!(
            "{} has a template that was taken back, and its {} does not replace it",
            stale.pod.key,
            text(&workload["kind"])
        )
    } else {
        format!(
            "{} still carries a change of {} that was undone",
            stale.pod.key, stale.source
        )
    };
    let command = match &stale.remedy {
        Remedy::Restart(workload) => rollout(&workload.key),
        Remedy::Replace { .. } | Remedy::None(_) => None,
    };
    let command = command.unwrap_or_else(|| stale.command.to_string());
    Some(repair(RepairKind::Restart, reason, [command]))
}

fn next_pod_has_defect(scene: Scene, workload: &Decoded) -> bool {
    let defects = defects::of_all_stages(scene, workload);
    defects
        .iter()
        .any(|it| !it.is_doubtful && it.stage < Stage::Runtime)
}

fn rollout(workload: &Key) -> Option<String> {
    let Key {
        resource,
        namespace,
        name,
    } = workload;
    let kind = resource.trim_start_matches("apps/").trim_end_matches('s');
    let rolls = [DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS].contains(&&**resource);
    rolls.then(|| format!("kubectl rollout restart {kind}/{name} -n {namespace}"))
}
