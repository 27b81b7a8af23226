//! For a plan: the health after a change less the health before, and the fate of one replacement pod of each workload that it affects.

use std::collections::BTreeSet;
use std::sync::Arc;

use eventstore::{Key, View};

use crate::graph::{self, Relation};
use crate::health::{Defect, defects, pods};
use crate::object::Decoded;
use crate::records::Sandbox;
use crate::resources::{BUDGETS, ENDPOINTS, NODES, PODS, REPLICA_SETS, SERVICES, WORKLOADS};
use crate::scene::Scene;
use crate::stage::Stage;
use crate::status;
use crate::{reach, suppliers, survey, trial};

pub struct NewFault {
    pub key: Key,
    pub text: String,
    /// The other end of the edge that fails.
    pub target: Option<Key>,
    /// For a new object: the program that was not run, and may supply what it lacks.
    pub supplier: Option<String>,
}

/// The faults that a change would add. `written` has the objects of the change itself, and an empty namespace stands for the cluster.
/// None if a sandbox reached a bound.
pub fn new_faults(
    scene: Scene,
    sandboxes: [&dyn Sandbox; 2],
    namespaces: &BTreeSet<&str>,
    written: &BTreeSet<Key>,
) -> Option<Vec<NewFault>> {
    let views = sandboxes.map(Sandbox::state);
    let [before, after] = views.each_ref().map(|it| scene.with(it));
    let subjects = namespaces.iter().flat_map(|it| survey::subjects(after, it));
    let subjects = Vec::from_iter(subjects.filter(|it| it.resource() != NODES));
    let mut changed = differing(&views[0], &views[1], namespaces);
    changed.extend(written.iter().cloned());

    let mut found = Vec::new();
    let mut affected = Vec::new();
    for object in reach::within(before, after, &changed, subjects) {
        let new = added_faults(before, after, &object, written);
        let is_replaceable = WORKLOADS.contains(&object.resource())
            && !pods::is_batch(&object)
            && !status::is_at_rest(&object);
        if new.is_empty()
            && is_replaceable
            && before.get(object.key()).is_some_and(|old| {
                is_affected(before, &old, written) || is_affected(after, &object, written)
            })
        {
            affected.push(object.key().clone());
        }
        found.extend(new);
    }

    let failing = replacements(scene, sandboxes[1], &affected)?;
    let known = if failing.is_empty() {
        Vec::new()
    } else {
        replacements(scene, sandboxes[0], &affected)?
    };
    for (key, defect) in failing {
        if !known
            .iter()
            .any(|(own, it)| *own == key && it.is_like(&defect))
        {
            let fate = if defect.stage == Stage::Admission {
                "be refused"
            } else {
                "stay pending"
            };
            found.push(NewFault {
                key,
                text: format!("its next pod would {fate}: {}", defect.text),
                target: defect.target,
                supplier: None,
            });
        }
    }
    scene.reader.has_time().then_some(found)
}

/// The faults that an object has in `after`, and did not have in `before`. A new object's doubtful ones may be meant.
pub(crate) fn added_faults(
    before: Scene,
    after: Scene,
    object: &Decoded,
    written: &BTreeSet<Key>,
) -> Vec<NewFault> {
    let mut new = faults(after, object);
    if new.is_empty() {
        return Vec::new();
    }

    let known = before.get(object.key()).map(|old| faults(before, &old));
    new.retain(|it| {
        known
            .as_ref()
            .map_or(!it.is_doubtful, |known| !known.contains(it))
    });
    new.dedup();

    let new_fault = |defect: Defect| {
        let supplier = match &defect.target {
            _ if known.is_some() => None,
            Some(target) if after.lacks(target) && before.lacks(target) => {
                suppliers::of(after, target, written)
            }
            None if object.resource() == BUDGETS => suppliers::autoscaler(after, object),
            _ => None,
        };
        NewFault {
            key: object.key().clone(),
            text: defect.text,
            target: defect.target,
            supplier,
        }
    };
    new.into_iter().map(new_fault).collect()
}

/// What the controllers have changed too, such as a namespace's contents or a workload that lost a pod. A Service stands for its Endpoints.
fn differing(before: &View, after: &View, namespaces: &BTreeSet<&str>) -> BTreeSet<Key> {
    // Their owners show what matters of these.
    let is_detail = |resource: &str| {
        resource.starts_with('~')
            || [
                PODS,
                REPLICA_SETS,
                "events",
                "discovery.k8s.io/endpointslices",
            ]
            .contains(&resource)
    };

    let mut keys = BTreeSet::new();
    for (one, other) in [(before, after), (after, before)] {
        for resource in one.resources().filter(|it| !is_detail(it)) {
            let places = namespaces
                .iter()
                .map(|it| Some(*it).filter(|it| !it.is_empty()));
            let objects = places.flat_map(|namespace| one.list(resource, namespace));
            let changed =
                objects.filter(|it| other.get(&it.key).is_none_or(|twin| !Arc::ptr_eq(it, twin)));
            keys.extend(changed.map(|it| match &*it.key.resource {
                ENDPOINTS => Key::new(SERVICES, it.key.namespace.clone(), it.key.name.clone()),
                _ => it.key.clone(),
            }));
        }
    }
    keys
}

fn faults(scene: Scene, object: &Decoded) -> Vec<Defect> {
    let mut found = defects::of(scene, object, Stage::ALL);
    // A budget that only lacks healthy pods repeats what the plan says of those.
    if object.resource() == BUDGETS
        && status::symptom(BUDGETS, object).is_some()
        && status::number(&object["status"]["desiredHealthy"])
            >= status::number(&object["status"]["expectedPods"])
    {
        found.push(Defect::new(
            Stage::Status,
            "it allows no disruption, even with all its pods healthy".to_owned(),
        ));
    }
    found
}

/// Whether the change wrote the workload, or something that decides on its next pod.
fn is_affected(scene: Scene, workload: &Decoded, written: &BTreeSet<Key>) -> bool {
    let has_cluster_scope = written.iter().any(|it| it.namespace.is_empty());
    let stages: &[Stage] = if has_cluster_scope {
        &[Stage::Admission, Stage::Scheduling]
    } else {
        &[Stage::Admission]
    };
    let leads_there = |key: &Key| {
        scene.get(key).is_some_and(|it| {
            graph::edges(scene, &it, stages)
                .iter()
                .any(|it| written.contains(&it.to))
        })
    };
    written.contains(workload.key())
        || graph::edges(scene, workload, stages).iter().any(|it| {
            written.contains(&it.to)
                || (matches!(it.relation, Relation::GovernedBy | Relation::Uses)
                    && leads_there(&it.to))
        })
}

fn replacements(
    scene: Scene,
    sandbox: &dyn Sandbox,
    workloads: &[Key],
) -> Option<Vec<(Key, Defect)>> {
    let mut sandbox = sandbox.fork();
    let view = trial::replace_pods(scene, &mut *sandbox, workloads).then(|| sandbox.state())?;
    let scene = scene.with(&view);
    let defect = |key: &Key| {
        Some((
            key.clone(),
            trial::of_pods(scene, &*sandbox, &scene.get(key)?)
                .into_iter()
                .next()?,
        ))
    };
    Some(workloads.iter().filter_map(defect).collect())
}
