//! Why the undo of a change may not be enough.

use protocol::ChangeType;

use crate::candidates::Candidate;
use crate::graph::{Relation, facts};
use crate::health::pods;
use crate::object::Decoded;
use crate::resources::{CONFIG_MAPS, SECRETS, STATEFUL_SETS, VOLUMES};
use crate::scene::Scene;
use crate::stage::Stage;
use crate::walk::Hop;

const MAX_PROGRAMS: usize = 2;

pub fn of(scene: Scene, hop: &Hop, candidate: &Candidate) -> Vec<String> {
    let mut caveats = Vec::from_iter(replacement(scene, hop, candidate));
    for program in facts::writers(scene, &candidate.version)
        .iter()
        .filter(|it| scene.get(it.key()).is_some())
        .take(MAX_PROGRAMS)
    {
        let last = scene
            .reader
            .changes(program.key(), 0, candidate.event.first - 1)
            .find(restore_rules::Version::is_edit);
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
    if has_conflict(scene, candidate) == Some(true) {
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

fn has_conflict(scene: Scene, candidate: &Candidate) -> Option<bool> {
    let key = Some(candidate.key())
        .filter(|it| it.resource != SECRETS && candidate.change == ChangeType::Updated)?;
    let [before, after] = [
        candidate.objects.before.as_ref()?,
        candidate.objects.after.as_ref()?,
    ]
    .map(|it| it.to_value());
    let kind = scene.reader.records.catalog().by_resource(&key.resource);
    Some(
        !restore_rules::revert::revert(
            kind,
            &before,
            &after,
            &mut scene.get(key)?.stored.to_value(),
        )
        .is_empty(),
    )
}

fn replacement(scene: Scene, hop: &Hop, candidate: &Candidate) -> Option<String> {
    let fault = hop
        .fault
        .as_ref()
        .filter(|_| !candidate.dependency.is_remote)?;
    let (pod, resource) = (fault.pod.as_ref()?, &*candidate.key().resource);
    let keeps_pods = |it: &Decoded| {
        it.resource() == STATEFUL_SETS
            || pods::is_batch(it)
            || it["spec"]["updateStrategy"]["type"] == "OnDelete"
    };
    let why = match () {
        () if candidate.dependency.relation == Some(Relation::MutatedBy)
            || resource == "limitranges" =>
        {
            "a pod keeps what admission gave it"
        }
        () if candidate.is_own()
            && candidate.change == ChangeType::Updated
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
    Some(format!(
        "{why}; after the undo, replace the failing pods, such as {}",
        pod.key()
    ))
}
