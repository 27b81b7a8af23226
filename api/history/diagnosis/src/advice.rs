//! Decides what to advise for one root. An undo is advised only if a trial or a node's report supports it, and if a trial of the whole
//! undo breaks nothing.

use std::collections::BTreeSet;

use eventstore::Key;
use protocol::{ChangeType, HealthState, Repair, RepairKind, shell_quote};
use types::json::text;
use types::pod::references::{self, Place};

use crate::candidates::Candidate;
use crate::graph::Relation;
use crate::health::{Defect, defects, pods};
use crate::inverse::{self, Inverse};
use crate::managed::Managed;
use crate::managed::remedy::{self, Undo};
use crate::object::Decoded;
use crate::rank::{Finding, Lead};
use crate::reader::Reader;
use crate::repairs::{in_namespace, repair};
use crate::resources::{CLAIMS, DAEMON_SETS, DEPLOYMENTS, PODS, STATEFUL_SETS, VOLUMES};
use crate::scene::Scene;
use crate::stage::Stage;
use crate::verdict::Sandboxes;
use crate::walk::Hop;
use crate::{caveats, forecast, status};

const MAX_NAMED_PODS: usize = 20;

/// Adds to a lead its manager, its caveats, and the advice if it comes first. Only with `may_try` can that be a tested undo.
pub fn add_to_lead(
    scene: Scene,
    path: &[Hop],
    lead: &mut Lead,
    may_try: bool,
    sandboxes: Sandboxes,
) {
    let Some(managed) = Managed::of_candidate(scene.reader, &lead.candidate) else {
        lead.repair = of_lead(scene, path, lead, may_try, sandboxes);
        return;
    };
    lead.managed = Some(managed.report(scene.reader));

    let remedy = remedy::of(scene, &managed);
    let may_try = may_try && remedy.undo != Undo::Futile;
    lead.repair = of_lead(scene, path, lead, may_try, sandboxes);
    let kind = lead.repair.as_ref().map(|it| it.kind.clone());
    let is_innocent =
        lead.is_bystander || matches!(lead.finding, Finding::Exposed | Finding::Copied);
    if is_innocent || kind == Some(RepairKind::Restart) {
        return;
    }

    lead.git = remedy.git;
    lead.caveats.extend(remedy.caveat);
    match remedy.undo {
        Undo::Usual => {}
        Undo::Futile => lead.repair = None,
        // A trial covers only this write, and the undo of its origin takes back the manager's other writes too.
        Undo::Of(revision) => {
            let command = remedy::undo_command(revision);
            lead.repair = Some(if kind == Some(RepairKind::Undo) {
                repair(RepairKind::Undo, String::new(), [command])
            } else {
                repair(RepairKind::DryRun, String::new(), [command + " --dry-run"])
            });
        }
    }
}

/// The repair by the undo of the lead's own change. It adds the lead's caveats.
fn of_lead(
    scene: Scene,
    path: &[Hop],
    lead: &mut Lead,
    may_try: bool,
    sandboxes: Sandboxes,
) -> Option<Repair> {
    let hop = &path[lead.hop];
    lead.caveats = caveats::of(scene, hop, lead);
    let candidate = &lead.candidate;
    let victim = match lead.finding {
        Finding::Cures(at) => &path[at],
        _ => hop,
    };
    if lead.is_bystander || !candidate.event.actor.is_user() || victim.onset.has_never_worked() {
        return None;
    }
    if let Some(restart) = stale_variable(scene, hop, candidate).filter(|_| !lead.is_confirmed()) {
        lead.caveats.clear();
        return Some(restart);
    }
    let is_futile = matches!(
        lead.finding,
        Finding::Remains | Finding::Exposed | Finding::Copied
    ) || !caveats::repeaters(scene, lead).is_empty()
        || caveats::erased_data(candidate);
    if is_futile || deletes_a_need(path, lead) {
        return None;
    }
    let outcome =
        (may_try && lead.is_confirmed()).then(|| try_undo(scene, victim, candidate, sandboxes));
    let undo = undo_command(scene, candidate);
    match outcome.flatten() {
        Some(Ok(())) => {
            let commands = match caveats::why_pods_stay(scene, hop, candidate) {
                None => vec![undo],
                Some(_) if undo_can_restart(scene, hop, candidate) => vec![undo + " --restart"],
                Some(_) => [undo].into_iter().chain(replace_pods(scene, hop)).collect(),
            };
            Some(repair(RepairKind::Undo, String::new(), commands))
        }
        Some(Err(harm)) => {
            lead.caveats.push(harm);
            None
        }
        None => Some(repair(
            RepairKind::DryRun,
            String::new(),
            [undo + " --dry-run"],
        )),
    }
}

/// A repair that needs no lead. Only a tested undo takes precedence.
pub fn of_root(scene: Scene, root: &Hop) -> Option<Repair> {
    let object = root.object.as_ref()?;
    let fault = root.fault.as_ref()?;
    if let Some(restart) = stale_pod(scene, root) {
        return Some(restart);
    }
    let mut defects = all_defects(scene, object);
    defects.retain(|it| !it.is_doubtful);
    if let Some(expired) = defects.iter().find(|it| it.since.is_some()) {
        let reason = format!("a valid certificate: {}", expired.text);
        return Some(repair(RepairKind::Supply, reason, []));
    }
    if !root.onset.has_never_worked() || root.state == HealthState::InProgress {
        return None;
    }
    let mut needs = Vec::from_iter(defects.into_iter().map(|it| it.text));
    needs.dedup();
    if needs.is_empty() {
        needs.push(
            fault
                .reason
                .clone()
                .unwrap_or_else(|| fault.symptom.clone()),
        );
    }
    let reason = format!("{} has never worked: {}", root.key, needs.join("; "));
    Some(repair(RepairKind::Supply, reason, []))
}

/// Whether time alone explains a fault.
pub fn has_expired(scene: Scene, hop: &Hop) -> bool {
    let object = hop.object.as_ref().filter(|_| hop.fault.is_some());
    object.is_some_and(|it| {
        all_defects(scene, it)
            .iter()
            .any(|defect| defect.since.is_some())
    })
}

/// Also of the stages at which the object does not fail. What the caller may not see of those is no gap in the answer.
fn all_defects(scene: Scene, object: &Decoded) -> Vec<Defect> {
    let reader = Reader::new(scene.reader.records);
    defects::of(scene.read_by(&reader), object, Stage::ALL)
}

fn undo_command(scene: Scene, candidate: &Candidate) -> String {
    let fields = candidate.only_fields().into_iter();
    let fields = String::from_iter(fields.map(|path| format!(" --field {}", shell_quote(&path))));
    let command = format!("reckon undo {}{fields}", candidate.event.last);
    in_namespace(scene, command, &candidate.key().namespace)
}

/// Whether the undo would delete an object of the path, or the dependency that the change created. What only restricts it may go.
fn deletes_a_need(path: &[Hop], lead: &Lead) -> bool {
    let is_needed = |relation: Option<Relation>| !relation.is_some_and(Relation::restricts);
    let candidate = &lead.candidate;
    let changes = candidate.event.happened.changes().iter();
    let mut created = changes.filter(|it| it.before == 0).map(|it| &it.key);
    let is_on_path = created.any(|key| {
        path.iter()
            .any(|hop| hop.key == *key && is_needed(hop.relation))
    });
    let relation = candidate.dependency.relation.or(path[lead.hop].relation);
    is_on_path || (candidate.change == ChangeType::Created && is_needed(relation))
}

/// The error says what the undo would break. None if a sandbox cannot tell.
fn try_undo(
    scene: Scene,
    victim: &Hop,
    candidate: &Candidate,
    sandboxes: Sandboxes,
) -> Option<Result<(), String>> {
    // The inverse of a cascade has more objects than its event, and no sandbox knows a volume's data.
    let is_cascade = candidate.event.last != candidate.version.event.last;
    if is_cascade
        || (candidate.change == ChangeType::Deleted
            && [CLAIMS, VOLUMES].contains(&&*candidate.key().resource))
    {
        return None;
    }
    let reader = Reader::new(scene.reader.records);
    let scene = scene.read_by(&reader);
    let Inverse {
        objects,
        has_conflict,
    } = inverse::of_event(scene, &candidate.event, &candidate.only_fields())?;
    if has_conflict {
        return None;
    }
    let before = sandboxes()?;
    let mut after = before.fork();
    after
        .advance(&objects, std::slice::from_ref(&victim.key))
        .then_some(())?;
    let written = BTreeSet::from_iter(objects.iter().map(|(key, _)| key.clone()));
    let mut namespaces = BTreeSet::from_iter(
        written
            .iter()
            .chain([&victim.key])
            .map(|key| &*key.namespace),
    );
    if namespaces.contains("") {
        namespaces = [""].into();
    }
    let harm = forecast::new_faults(scene, [&*before, &*after], &namespaces, &written)?;
    reader.take_unseen().ok()?;
    Some(match harm.first() {
        Some(harm) => Err(format!("its undo would break {}: {}", harm.key, harm.text)),
        None => Ok(()),
    })
}

/// Whether `undo --restart` replaces the failing pods. It does not know what a webhook gave them, and respects `OnDelete`.
fn undo_can_restart(scene: Scene, hop: &Hop, candidate: &Candidate) -> bool {
    let rolls = |workload: Decoded| {
        [DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS].contains(&workload.resource())
            && workload["spec"]["updateStrategy"]["type"] != "OnDelete"
    };
    candidate.dependency.relation != Some(Relation::MutatedBy)
        && hop.object.as_ref().is_some_and(|it| rolls(scene.top(it)))
}

/// Deletes the pods that are not ready, if a controller replaces them at no cost.
fn replace_pods(scene: Scene, hop: &Hop) -> Option<String> {
    let workload = scene.top(hop.object.as_ref()?);
    if workload.resource() == PODS || pods::is_batch(&workload) {
        return None;
    }
    let mut failing = scene.pods(&workload);
    failing.retain(|pod| status::symptom(PODS, pod).is_some() && !pod.stored.is_terminating());
    let names = Vec::from_iter(
        failing
            .iter()
            .take(MAX_NAMED_PODS)
            .map(|pod| shell_quote(&pod.key().name)),
    );
    let namespace = &workload.key().namespace;
    (!names.is_empty()).then(|| format!("kubectl delete pod -n {namespace} {}", names.join(" ")))
}

/// A change cannot have reached a container that got its variables earlier. What has changed is the other side, such as a password.
fn stale_variable(scene: Scene, hop: &Hop, candidate: &Candidate) -> Option<Repair> {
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
    let reason = format!(
        "{} started before {key} changed, and still has the old value in a variable",
        pod.key()
    );
    Some(repair(
        RepairKind::Restart,
        reason,
        restart(&scene.top(pod)),
    ))
}

fn restart(workload: &Decoded) -> Option<String> {
    let Key {
        resource,
        namespace,
        name,
    } = workload.key();
    let kind = resource.trim_start_matches("apps/").trim_end_matches('s');
    let rolls = [DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS].contains(&&**resource);
    rolls.then(|| format!("kubectl rollout restart {kind}/{name} -n {namespace}"))
}

/// A failing pod or Job that outlasts the rollback of its template. Only the present has a use for the command.
fn stale_pod(scene: Scene, hop: &Hop) -> Option<Repair> {
    let fault = hop.fault.as_ref().filter(|_| hop.state.is_unwell())?;
    let workload = scene.top(hop.object.as_ref()?);
    let records = scene.reader.records;

    // What this search cuts only withholds advice, so it is no gap in the answer.
    let found = past::stale::after_rollback(
        &scene.reader.past.renewed(),
        records.catalog(),
        scene.view?,
        &workload.stored,
        fault.pod.as_ref().map(|it| &it.stored),
        &|key| records.sees(key),
    );
    let stale = scene.reader.retained(workload.key(), found)??;

    let reason = format!(
        "{} has a template that was taken back, and its {} does not replace it",
        stale.pod.key,
        text(&workload["kind"])
    );
    Some(repair(
        RepairKind::Restart,
        reason,
        [stale.command.to_string()],
    ))
}
