//! Replaces a pod of some workloads in a sandbox, and reads what is wrong there afterwards.

use eventstore::Key;

use crate::health::{self, Defect, defects, pods};
use crate::object::Decoded;
use crate::records::Sandbox;
use crate::resources::{BUDGETS, CLAIMS, NODES, PODS, SERVICES, has_pod_spec};
use crate::scene::Scene;
use crate::stage::Stage;
use crate::status;

/// Removes each workload's pods that are not ready, or its oldest one if it lacks none. A Job would count that as a failure, and nothing
/// replaces a bare pod, so their controllers only try again. False if the sandbox reached a bound.
pub fn replace_pods(scene: Scene, sandbox: &mut dyn Sandbox, keys: &[Key]) -> bool {
    let (view, mut removed, mut woken) = (sandbox.state(), Vec::new(), keys.to_vec());
    let scene = scene.with(&view);
    for workload in keys
        .iter()
        .filter(|it| has_pod_spec(&it.resource))
        .filter_map(|it| scene.get(it))
    {
        let all = scene.pods(&workload);
        let mut chosen = Vec::from_iter(
            all.iter()
                .filter(|it| it.stored.is_terminating() || status::symptom(PODS, it).is_some()),
        );
        // A stuck rollout would take the room of a removed pod, and hide its fault.
        if chosen.is_empty() && status::symptom(workload.resource(), &workload).is_none() {
            chosen.extend(all.first());
        }
        woken.extend(
            scene
                .creators(&workload)
                .iter()
                .chain(chosen.iter().copied())
                .map(|it| it.key().clone()),
        );
        if workload.resource() != PODS && !pods::is_batch(&workload) {
            removed.extend(chosen.iter().map(|it| (it.key().clone(), None)));
        }
    }
    sandbox.advance(&removed, &woken)
}

/// The refusal of a workload's pods, and the reason for which one has no node. `scene` shows the sandbox.
pub fn of_pods(scene: Scene, sandbox: &dyn Sandbox, workload: &Decoded) -> Vec<Defect> {
    let creators = scene.creators(workload);
    let refusals = sandbox.refusals().into_iter().filter(|it| {
        creators
            .iter()
            .chain([workload])
            .any(|own| *own.key() == it.owner)
    });
    let mut found = Vec::from_iter(refusals.map(|it| Defect {
        target: it.by,
        ..Defect::new(Stage::Admission, it.message)
    }));
    let pending = scene
        .pods(workload)
        .into_iter()
        .rfind(|it| it["spec"]["nodeName"].is_null());
    found.extend(pending.map(|it| Defect::new(Stage::Scheduling, pods::unscheduled(&it))));
    found
}

/// All that a sandbox can show. None if the object is gone or runs nothing, which is no cure.
pub fn defects(scene: Scene, sandbox: &dyn Sandbox, key: &Key) -> Option<Vec<Defect>> {
    let view = sandbox.state();
    let scene = scene.with(&view);
    let object = scene
        .get(key)
        .filter(|it| !it.stored.is_terminating() && !status::is_at_rest(it))?;
    let mut found = defects::of(scene, &object, Stage::ALL);
    if has_pod_spec(&key.resource) {
        found.extend(of_pods(scene, sandbox, &object));
    } else if [SERVICES, BUDGETS, NODES].contains(&object.resource())
        || (key.resource == CLAIMS && object["status"]["phase"] == "Lost")
    {
        found.extend(
            health::symptom(scene, &object).map(|(_, text)| Defect::new(Stage::Status, text)),
        );
    }
    Some(found)
}
