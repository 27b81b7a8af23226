//! Decides what to advise for one root. An undo is advised only if a trial or a node's report supports it, and if a trial of the whole
//! undo breaks nothing.

use std::collections::BTreeSet;

use protocol::{ChangeType, HealthState, Repair, RepairKind, shell_quote};

use crate::candidates::Candidate;
use crate::graph::Relation;
use crate::health::{Source, defects, pods};
use crate::inverse::{self, Inverse};
use crate::managed::Managed;
use crate::managed::remedy::{self, Undo};
use crate::object::Decoded;
use crate::rank::{Finding, Lead};
use crate::reader::Reader;
use crate::repairs::{in_namespace, repair};
use crate::resources::{
    CLAIMS, DAEMON_SETS, DEPLOYMENTS, PODS, STATEFUL_SETS, VOLUMES, has_pod_spec,
};
use crate::scene::Scene;
use crate::verdict::Sandboxes;
use crate::walk::Hop;
use crate::{caveats, forecast, restarts, status};

const MAX_NAMED_PODS: usize = 20;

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
        Finding::Cures(at) => &path[at],
        _ => hop,
    };
    if lead.is_bystander || !candidate.event.actor.is_user() || victim.onset.has_never_worked() {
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
