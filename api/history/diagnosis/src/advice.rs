//! Decides what to advise for one root. An undo is advised only if a trial or a node's report supports it, and if a trial of the whole
//! undo breaks nothing.

use std::collections::BTreeSet;

use past::operation::HelmAction;
use protocol::{ChangeType, HealthState, Repair, RepairKind, shell_quote};

use crate::candidates::Candidate;
use crate::forecast::NewFault;
use crate::graph::Relation;
use crate::health::{Source, defects, pods};
use crate::inverse::{self, Inverse};
use crate::managed::remedy::{self, Undo};
use crate::managed::{Managed, deletions};
use crate::object::Decoded;
use crate::operations::{self, Whole};
use crate::rank::{Finding, Lead};
use crate::reader::Reader;
use crate::repairs::repair;
use crate::replaced_claims::Manner;
use crate::resources::{
    CLAIMS, DAEMON_SETS, DEPLOYMENTS, PODS, STATEFUL_SETS, VOLUMES, has_pod_spec,
};
use crate::scene::Scene;
use crate::verdict::Sandboxes;
use crate::walk::Hop;
use crate::{caveats, forecast, restarts, status};

const MAX_NAMED_PODS: usize = 20;
/// How often a command's undo is tried again with more of its writes.
const MAX_RETRIES: usize = 3;

/// Adds to a lead its manager, its caveats, and the advice if it comes first. Only with `may_try` can that be a tested undo.
pub fn add_to_lead(
    scene: Scene,
    path: &[Hop],
    lead: &mut Lead,
    may_try: bool,
    sandboxes: Sandboxes,
) {
    let managed = Managed::of_candidate(scene.reader, &lead.candidate);
    lead.managed = managed.as_ref().map(|it| it.report(scene.reader));
    if is_only_stuck(path, lead) {
        return;
    }
    if lead.finding == Finding::Replaced(Manner::SameName) {
        // The rest of its operation has been repeated since, so only the claim is to return.
        lead.whole = None;
        lead.repair = deletions::return_of_claim(scene, &lead.candidate, managed.as_ref());
        return;
    }
    if may_try {
        operations::read_command(scene, lead);
    }
    let Some(managed) = managed else {
        lead.repair = of_lead(scene, path, lead, may_try, sandboxes);
        return;
    };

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

/// Whether the change is a deletion whose only fault is that it has not finished. A claim waits because a pod still uses it.
fn is_only_stuck(path: &[Hop], lead: &Lead) -> bool {
    let is_terminating = |hop: &Hop| {
        let object = hop.object.as_ref();
        hop.key.resource != CLAIMS && object.is_some_and(|it| it.stored.is_terminating())
    };
    lead.candidate.change == ChangeType::Deleted && path[..=lead.hop].iter().all(is_terminating)
}

/// Whether it is ready, and its only symptom is an earlier restart.
pub fn has_recovered(hop: &Hop) -> bool {
    let is_reported = hop
        .fault
        .as_ref()
        .is_some_and(|it| it.source == Source::Status);
    is_reported && is_ready(hop)
}

/// A crash loop has moments in which all pods are ready, so the state counts too.
fn is_ready(hop: &Hop) -> bool {
    let Some(object) = &hop.object else {
        return false;
    };
    hop.state != HealthState::Failed
        && has_pod_spec(object.resource())
        && status::symptom(object.resource(), object).is_none()
        && !pods::is_batch(object)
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
        Finding::Cures(at) => at,
        _ => lead.hop,
    };
    let is_new = path[victim].onset.has_never_worked();
    if lead.is_bystander || !candidate.event.actor.is_user() || is_new {
        return None;
    }
    if let Some(restart) =
        restarts::for_variable(scene, hop, candidate).filter(|_| !lead.is_confirmed())
    {
        lead.caveats.clear();
        return Some(restart);
    }
    let is_futile = matches!(
        lead.finding,
        Finding::Remains | Finding::Exposed | Finding::Copied
    ) || !caveats::repeaters(scene, lead).is_empty()
        || caveats::erased_data(candidate)
        || caveats::deleted_dead_node(candidate);
    if is_futile || deletes_a_need(path, victim, lead) {
        return None;
    }

    // No sandbox knows a volume's data.
    let may_try = may_try && lead.is_confirmed() && !matches!(lead.finding, Finding::Replaced(_));
    let outcome = may_try.then(|| try_with_needed_writes(scene, path, victim, lead, sandboxes));
    let undo = operations::undo(scene, lead);
    let (kind, commands) = match outcome.flatten() {
        Some(Ok(())) => (RepairKind::Undo, with_new_pods(scene, hop, lead, &undo)),
        Some(Err(NewFault { key, text, .. })) => {
            lead.caveats
                .push(format!("its undo would break {key}: {text}"));
            return None;
        }
        None => (RepairKind::DryRun, vec![undo.command + " --dry-run"]),
    };

    if let Some(whole) = &undo.part_of {
        let caveat = format!("this is only a part of {whole}, because you may not undo all of it");
        lead.caveats.insert(0, caveat);
    }
    Some(Repair {
        also: undo.also,
        partial: undo.part_of.is_some(),
        ..repair(kind, String::new(), commands)
    })
}

/// The commands of an undo that also replaces the pods which would keep the fault.
fn with_new_pods(scene: Scene, hop: &Hop, lead: &Lead, undo: &operations::Undo) -> Vec<String> {
    let command = undo.command.clone();
    let mut changes = lead.changes();
    match changes.find(|it| caveats::why_pods_stay(scene, hop, it).is_some()) {
        None => vec![command],
        Some(change) if !undo.is_helms && undo_can_restart(scene, hop, change) => {
            vec![command + " --restart"]
        }
        Some(_) => Vec::from_iter([command].into_iter().chain(replace_pods(scene, hop))),
    }
}

/// A repair that needs no lead. Only a tested undo takes precedence.
pub fn of_root(scene: Scene, root: &Hop) -> Option<Repair> {
    let object = root.object.as_ref()?;
    let fault = root.fault.as_ref()?;
    if let Some(restart) = restarts::for_stale_pod(scene, root) {
        return Some(restart);
    }
    let mut defects = defects::of_all_stages(scene, object);
    defects.retain(|it| !it.is_doubtful);
    if let Some(expired) = defects.iter().find(|it| it.since.is_some()) {
        let reason = format!("a valid certificate: {}", expired.text);
        return Some(repair(RepairKind::Supply, reason, []));
    }
    if !root.onset.has_never_worked() || root.state == HealthState::InProgress || is_ready(root) {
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
        defects::of_all_stages(scene, it)
            .iter()
            .any(|defect| defect.since.is_some())
    })
}

/// Whether the undo would delete an object of the path, or the dependency that the change created. What only restricts it may go.
fn deletes_a_need(path: &[Hop], victim: usize, lead: &Lead) -> bool {
    if matches!(lead.finding, Finding::Replaced(_)) {
        return false;
    }

    let is_needed = |relation: Option<Relation>| !relation.is_some_and(Relation::restricts);
    let candidate = &lead.candidate;
    let has_created_one = |hops: &[Hop]| {
        let further = lead.further().iter().map(|it| &it.record);
        let records = candidate.event.happened.changes().iter().chain(further);
        let mut created = records.filter(|it| it.before == 0);
        created.any(|record| {
            hops.iter()
                .any(|hop| hop.key == record.key && is_needed(hop.relation))
        })
    };

    // The release's earlier version did without the dependencies that an upgrade has added.
    let helm = lead.whole.as_ref().and_then(Whole::helm);
    if helm.is_some_and(|it| it.action != HelmAction::Install) && !lead.further().is_empty() {
        return has_created_one(&path[..=victim]);
    }

    let relation = candidate.dependency.relation.or(path[lead.hop].relation);
    has_created_one(path) || (candidate.change == ChangeType::Created && is_needed(relation))
}

/// Like `try_undo`. It adds to the lead those writes of its command without which the undo would break the failing object.
fn try_with_needed_writes(
    scene: Scene,
    path: &[Hop],
    victim: usize,
    lead: &mut Lead,
    sandboxes: Sandboxes,
) -> Option<Result<(), NewFault>> {
    let mut outcome = try_undo(scene, &path[victim], lead, sandboxes);
    for _ in 0..MAX_RETRIES {
        let Some(Err(harm)) = &outcome else {
            break;
        };
        if !operations::take_needed(scene, path, lead, harm) {
            break;
        }
        outcome = try_undo(scene, &path[victim], lead, sandboxes);
    }
    outcome
}

/// The error is what the undo would break. None if a sandbox cannot tell.
fn try_undo(
    scene: Scene,
    victim: &Hop,
    lead: &Lead,
    sandboxes: Sandboxes,
) -> Option<Result<(), NewFault>> {
    // The inverse of a cascade has more objects than its event, and no sandbox knows a volume's data.
    let candidate = &lead.candidate;
    let writes = || std::iter::once(&candidate.version).chain(lead.further());
    let is_cascade = candidate.event.last != candidate.version.event.last;
    let has_deleted_data =
        writes().any(|it| !it.is_alive() && [CLAIMS, VOLUMES].contains(&&*it.record.key.resource));
    if is_cascade || has_deleted_data {
        return None;
    }

    let events = Vec::from_iter(writes().map(|it| &*it.event));
    let reader = Reader::new(scene.reader.records);
    let scene = scene.read_by(&reader);
    let Inverse {
        objects,
        has_conflict,
    } = inverse::of_events(scene, &events, &candidate.only_fields())?;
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
    Some(harm.into_iter().next().map_or(Ok(()), Err))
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
