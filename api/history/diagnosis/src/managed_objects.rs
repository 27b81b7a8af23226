//! Leads from a manager to what fails among the objects that its status lists.
//!
//! These are no edges of the graph. A manager does not depend on its objects, so it is no dependant of a release that changes one.

use std::cmp::Reverse;
use std::collections::{BTreeSet, VecDeque};

use eventstore::Key;
use gitops::{Manager, is_manager};
use protocol::{Diagnosis, HealthState, PathStep, UnseenReason};
use types::error::shortened;

use crate::graph::Relation;
use crate::resources::{JOBS, PODS, has_pod_spec};
use crate::scene::Scene;
use crate::walk::{Hop, MAX_BRANCHES, MAX_OBJECTS, Walk, Walker};
use crate::{case, health, surroundings};

/// The diagnosis of a manager is that of its worst object.
pub struct Contents {
    /// From the manager in question to the one that lists that object.
    pub managers: Vec<Hop>,
    /// It starts at that object.
    pub walk: Walk,
}

struct Failure {
    managers: Vec<Hop>,
    hop: Hop,
}

/// None if it is no manager, or if none of its objects fails.
pub fn of(scene: Scene, start: &Hop) -> Option<Contents> {
    let mut failures = failures(scene, start);
    // A nested manager's health and a Service's only repeat that of a workload.
    failures.sort_by_key(|it| {
        let resource = &it.hop.key.resource;
        let weight = (
            it.hop.state.severity(),
            has_pod_spec(resource),
            it.hop.is_down(),
        );
        (
            is_manager(resource),
            Reverse(weight),
            it.hop.onset.revision(scene),
        )
    });

    let mut failures = failures.into_iter();
    let Failure { managers, hop } = failures.next()?;
    let own = hop
        .object
        .as_ref()
        .map(|it| surroundings::own_keys(scene, it));
    let mut walk = Walker::new(scene).walk(hop);

    let hops = walk.path.iter().chain(walk.branches.iter().flatten());
    let mut shown = BTreeSet::from_iter(hops.chain(&managers).map(|it| it.key.clone()));
    shown.extend(own.into_iter().flatten());
    for mut other in failures {
        if shown.contains(&other.hop.key) {
            continue;
        }
        if walk.branches.len() >= MAX_BRANCHES {
            let what = format!("more failing objects of {}", start.key);
            scene.reader.miss(&UnseenReason::Limit, what);
            break;
        }

        shown.extend(other.managers.iter().map(|it| it.key.clone()));
        other.managers.push(other.hop);
        walk.branches.push(other.managers);
    }
    Some(Contents { managers, walk })
}

/// Makes the diagnosis of the object `first` that of the first of its `managers`.
pub fn put_in_front(managers: &[Hop], first: &Hop, diagnosis: &mut Diagnosis) {
    let Some(manager) = managers.first() else {
        return;
    };
    let without_report = |hop: &Hop| PathStep {
        pod: None,
        reason: None,
        run: None,
        ..case::step(hop)
    };
    if diagnosis.path.is_empty() {
        diagnosis.path.push(without_report(first));
    }
    diagnosis
        .path
        .splice(..0, managers.iter().map(without_report));

    diagnosis.state = HealthState::worst([manager.state.clone(), first.state.clone()]);
    let Some(own) = &manager.fault else {
        diagnosis.symptom = Some(format!(
            "an object that it manages has a fault: {}",
            first.key
        ));
        return;
    };
    let reason = own.reason.as_ref().map(|it| format!(" ({it})"));
    diagnosis.symptom = Some(shortened(own.symptom.clone() + &reason.unwrap_or_default()));
    diagnosis.since = manager.onset.point();
    diagnosis.since_or_earlier = manager.onset.or_earlier;
}

/// Also among the objects of the managers that it lists.
fn failures(scene: Scene, start: &Hop) -> Vec<Failure> {
    let mut found = Vec::new();
    let mut visited = BTreeSet::from([start.key.clone()]);
    let mut open = VecDeque::from([vec![start.clone()]]);
    while let Some(managers) = open.pop_front() {
        for key in managers.last().into_iter().flat_map(|it| listed(scene, it)) {
            if visited.len() >= MAX_OBJECTS || !scene.reader.has_time() {
                let what = format!("more objects of {}", start.key);
                scene.reader.miss(&UnseenReason::Limit, what);
                return found;
            }
            if !visited.insert(key.clone()) {
                continue;
            }

            let hop = Hop {
                relation: Some(Relation::Manages),
                ..Hop::of(scene, &key)
            };
            if is_manager(&key.resource) {
                open.push_back(managers.iter().chain([&hop]).cloned().collect());
            }
            if fails(scene, &hop) {
                let managers = managers.clone();
                found.push(Failure { managers, hop });
            }
        }
    }
    found
}

/// Workloads come first, because the bound may cut the list.
fn listed(scene: Scene, hop: &Hop) -> Vec<Key> {
    let manager = hop.object.as_ref().and_then(|it| Manager::new(&it.stored));
    // The objects of a manager with another destination may have namesakes in this cluster.
    let Some(manager) = manager.filter(Manager::deploys_here) else {
        return Vec::new();
    };

    let mut listed = manager.listed();
    listed.retain(|it| it.is_wanted);
    let catalog = scene.reader.records.catalog();
    let mut keys = Vec::from_iter(listed.iter().filter_map(|it| it.key(catalog)));
    keys.sort_by_key(|it| !has_pod_spec(&it.resource));
    keys
}

fn fails(scene: Scene, hop: &Hop) -> bool {
    if hop.fault.is_none() || !hop.state.is_unwell() {
        return false;
    }
    match &hop.object {
        Some(object) => !health::is_idle(scene, object),
        // A hook, or a Job with a time to live, is meant to go.
        None => ![JOBS, PODS].contains(&&*hop.key.resource),
    }
}
