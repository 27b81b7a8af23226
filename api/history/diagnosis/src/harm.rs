//! For an undo or a restore: what works now, was not broken before the change, and would fail. What the change created does not count.

use std::collections::BTreeSet;

use eventstore::Key;
use past::trial::{Harm, Trial};
use protocol::Health;

use crate::forecast::{self, NewFault};
use crate::graph;
use crate::health::{self, defects};
use crate::records::Sandbox;
use crate::resources::SERVICES;
use crate::scene::Scene;
use crate::stage::Stage;
use crate::walk::Hop;

/// None if the sandbox reached a bound, or history could not be read.
pub fn of(scene: Scene, before: &dyn Sandbox, trial: &Trial) -> Option<Vec<Harm>> {
    let mut after = before.fork();
    after.advance(&trial.objects, &[]).then_some(())?;
    let written = BTreeSet::from_iter(trial.objects.iter().map(|(key, _)| key.clone()));
    let mut namespaces = BTreeSet::from_iter(written.iter().map(past::namespace_of));
    if namespaces.contains("") {
        namespaces = [""].into();
    }
    let mut faults = forecast::new_faults(scene, [before, &*after], &namespaces, &written)?;
    faults.retain(|fault| counts(scene, trial, fault));
    let view = after.state();
    let result = scene.with(&view);
    // A Service would only repeat the fault of its workload.
    if faults.is_empty() {
        let services = namespaces.iter().flat_map(|it| result.list(SERVICES, it));
        faults.extend(services.filter_map(|service| {
            let (_, text) =
                health::symptom(result, &service).filter(|(health, _)| *health == Health::Down)?;
            let fault = NewFault {
                key: service.key().clone(),
                text,
                target: None,
                supplier: None,
            };
            counts(scene, trial, &fault).then_some(fault)
        }));
    }
    let harm = faults.into_iter().filter_map(|fault| {
        Some(Harm {
            culprit: culprit([result, scene], &fault, &written)?,
            missing: fault
                .target
                .filter(|it| result.lacks(it) && scene.lacks(it)),
            victim: fault.key,
            fault: fault.text,
        })
    });
    let harm = harm.collect();
    scene.reader.take_unseen().ok().map(|_| harm)
}

fn counts(scene: Scene, trial: &Trial, fault: &NewFault) -> bool {
    let Some(object) = scene.get(&fault.key) else {
        return false;
    };
    if Hop::of(scene, &fault.key).fault.is_some() {
        return false;
    }
    let earlier = scene.earlier(trial.since);
    match (trial.since > 0).then(|| earlier.get(&fault.key)).flatten() {
        Some(was) => {
            let known = defects::of(earlier, &was, Stage::ALL);
            health::reported(earlier, &was).is_none()
                && known.iter().all(|it| it.text != fault.text)
        }
        None => {
            let creation = scene.reader.creation(&object, scene.at);
            creation.is_none_or(|it| !(trial.has_created)(&fault.key, it.event.last))
        }
    }
}

/// The written object that is nearest to the fault, after or before the change.
fn culprit(scenes: [Scene; 2], fault: &NewFault, written: &BTreeSet<Key>) -> Option<Key> {
    let next = |key: &Key| {
        let edges = scenes
            .into_iter()
            .filter_map(|scene| Some(graph::edges(scene, &scene.get(key)?, Stage::ALL)));
        Vec::from_iter(edges.flatten().map(|edge| edge.to))
    };
    let near = next(&fault.key);
    let far = near.iter().flat_map(next);
    let mut keys = [fault.key.clone()]
        .into_iter()
        .chain(fault.target.clone())
        .chain(near.clone())
        .chain(far);
    keys.find(|key| written.contains(key))
        .or_else(|| written.first().cloned())
}
