//! Why the undo of a change may not be enough.

use protocol::{ChangeType, FieldChange};

use crate::candidates::Candidate;
use crate::graph::{Relation, facts};
use crate::health::pods;
use crate::object::Decoded;
use crate::rank::Lead;
use crate::resources::{CONFIG_MAPS, NODES, SECRETS, STATEFUL_SETS, VOLUMES, has_pod_spec};
use crate::scene::Scene;
use crate::stage::Stage;
use crate::walk::Hop;
use crate::{inverse, status};

const MAX_PROGRAMS: usize = 2;

pub fn of(scene: Scene, hop: &Hop, lead: &Lead) -> Vec<String> {
    let candidate = &lead.candidate;
    let mut caveats = Vec::new();
    let failing = hop.fault.as_ref().and_then(|it| it.pod.as_ref());
    let why = lead.changes().find_map(|it| why_pods_stay(scene, hop, it));
    if let Some((why, pod)) = why.zip(failing) {
        caveats.push(format!(
            "{why}; after the undo, replace the failing pods, such as {}",
            pod.key()
        ));
    }
    for program in repeaters(scene, lead).iter().take(MAX_PROGRAMS) {
        let last = scene
            .reader
            .changes(program.key(), 0, candidate.event.first - 1)
            .find(past::Version::is_edit);
        let last = last.map(|it| {
            format!(
                "; its own last change was revision {}, by {}",
                it.event.last,
                it.user().unwrap_or_default()
            )
        });
        caveats.push(format!(
            "{} runs under the account that made this change, and may repeat it{}",
            program.key(),
            last.unwrap_or_default()
        ));
    }
    if erased_data(candidate) {
        caveats.push("the volume's policy was Delete, so its data is probably gone, and no undo brings that back".to_owned());
    }
    if deleted_dead_node(candidate) {
        caveats.push("the node was already not ready, and an undo brings back neither its machine nor its disk".to_owned());
    } else if deleted_node(candidate) {
        caveats.push(
            "an undo brings back only the Node object, so it helps only if the machine still runs"
                .to_owned(),
        );
    }
    if candidate.change == ChangeType::Updated && inverse::has_conflict(scene, &candidate.objects) {
        caveats.push(
            "a field that it set has changed again, so its undo stops at a conflict".to_owned(),
        );
    }
    caveats
}

pub fn erased_data(candidate: &Candidate) -> bool {
    candidate.key().resource == VOLUMES
        && candidate.change == ChangeType::Deleted
        && candidate.objects.before.as_ref().is_some_and(|it| {
            let volume = it.to_value();
            volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete"
                && volume["status"]["phase"] != "Bound"
        })
}

fn deleted_node(candidate: &Candidate) -> bool {
    candidate.key().resource == NODES && candidate.change == ChangeType::Deleted
}

/// Whether the change deleted a Node that was not ready. A machine that returns registers its Node again by itself.
pub fn deleted_dead_node(candidate: &Candidate) -> bool {
    let before = candidate.objects.before.as_ref();
    deleted_node(candidate)
        && before.is_some_and(|it| status::holds(&it.to_value()["status"], "Ready").is_none())
}

/// The workloads that still run under the account which made the change. A manager's own fields say whether it repeats one.
pub fn repeaters(scene: Scene, lead: &Lead) -> Vec<Decoded> {
    if lead.managed.is_some() {
        return Vec::new();
    }

    let mut writers = facts::writers(scene, &lead.candidate.version);
    writers.retain(|it| {
        scene
            .get(it.key())
            .is_some_and(|now| !status::is_at_rest(&now))
    });
    writers
}

/// Why the failing pods would outlast the undo.
pub fn why_pods_stay(scene: Scene, hop: &Hop, candidate: &Candidate) -> Option<&'static str> {
    let fault = hop
        .fault
        .as_ref()
        .filter(|_| !candidate.dependency.is_remote)?;
    let (pod, resource) = (fault.pod.as_ref()?, &*candidate.key().resource);
    let keeps_pods = |it: &Decoded| {
        let strategy = &it["spec"]["updateStrategy"]["type"];
        (it.resource() == STATEFUL_SETS && *strategy != "Recreate")
            || pods::is_batch(it)
            || *strategy == "OnDelete"
    };
    let is_template = |it: &FieldChange| it.path.contains(".template.");
    let sets_template = !has_pod_spec(resource) || candidate.lines.iter().any(is_template);
    let why = match () {
        () if candidate.dependency.relation == Some(Relation::MutatedBy)
            || resource == "limitranges" =>
        {
            "a pod keeps what admission gave it"
        }
        () if candidate.is_own()
            && candidate.change == ChangeType::Updated
            && sets_template
            && keeps_pods(&scene.top(pod)) =>
        {
            "its controller does not replace a failing pod for a new template"
        }
        () if [CONFIG_MAPS, SECRETS].contains(&resource)
            && fault.stage == Stage::Runtime
            && pods::started(pod).is_some()
            && pods::restarts(pod) == 0 =>
        {
            "a running program may not read its configuration again"
        }
        () => return None,
    };
    Some(why)
}
