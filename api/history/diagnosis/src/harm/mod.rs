//! For an undo or a restore: the losses that its result would cause. Those are fewer `ready_pods`, and new references to something missing.
//!
//! What the change created does not count, and neither does what returns. The sandbox's other new faults are only reported.

mod ready_pods;

use std::collections::BTreeSet;

use eventstore::Key;
use past::trial::{Findings, Harm, Trial};

use crate::forecast::{self, NewFault};
use crate::health::{Defect, defects};
use crate::object::Decoded;
use crate::records::Sandbox;
use crate::resources::{INGRESSES, SERVICES, WEBHOOKS, has_pod_spec};
use crate::scene::Scene;
use crate::stage::Stage;
use crate::{graph, status, survey};

/// The three states that a trial compares.
#[derive(Clone, Copy)]
struct Comparison<'a> {
    trial: &'a Trial,
    now: Scene<'a>,
    result: Scene<'a>,
    /// The sandbox that `result` shows.
    sandbox: &'a dyn Sandbox,
}

/// None if the sandbox reached a bound, or history could not be read.
pub fn of(scene: Scene, before: &dyn Sandbox, trial: &Trial) -> Option<Findings> {
    let mut after = before.fork();
    after.advance(&trial.objects, &[]).then_some(())?;
    let view = after.state();
    let comparison = Comparison {
        trial,
        now: scene,
        result: scene.with(&view),
        sandbox: &*after,
    };

    let written = BTreeSet::from_iter(trial.objects.iter().map(|(key, _)| key.clone()));
    let mut namespaces = BTreeSet::from_iter(written.iter().map(past::namespace_of));
    if namespaces.contains("") {
        namespaces = [""].into();
    }

    let losses = comparison.losses(&namespaces);
    if !scene.reader.has_time() {
        return None;
    }

    let others = forecast::new_faults(scene, [before, &*after], &namespaces, &written);
    if others.is_none() && losses.is_empty() {
        return None;
    }
    let mut others = others.unwrap_or_default();
    others.retain(|it| losses.iter().all(|loss| loss.key != it.key) && comparison.is_news(it));

    let harm = losses.into_iter().filter_map(|loss| {
        let is_gone = |key: &Key| comparison.result.lacks(key) && scene.lacks(key);
        Some(Harm {
            culprit: culprit([comparison.result, scene], &loss, &written)?,
            missing: loss.target.filter(is_gone),
            victim: loss.key,
            fault: loss.text,
        })
    });
    let findings = Findings {
        harm: harm.collect(),
        faults: others.into_iter().map(|it| (it.key, it.text)).collect(),
    };
    scene.reader.take_unseen().ok().map(|_| findings)
}

impl Comparison<'_> {
    fn losses(&self, namespaces: &BTreeSet<&str>) -> Vec<NewFault> {
        let mut losses = Vec::new();
        let mut services = Vec::new();
        for object in namespaces
            .iter()
            .flat_map(|it| survey::subjects(self.now, it))
        {
            let resource = object.resource();
            let future = self.result.get(object.key());
            let Some(future) = future.filter(|it| !it.stored.is_terminating()) else {
                continue;
            };

            let mut found = Vec::new();
            if resource == SERVICES {
                services.push(future);
                continue;
            }
            if has_pod_spec(resource) || resource == INGRESSES || WEBHOOKS.contains(&resource) {
                found = self.newly_missing(&object, &future);
            }
            if found.is_empty() && has_pod_spec(resource) {
                found.extend(self.loss_of_workload(&object, &future));
            }

            if !found.is_empty() && !self.is_made_by_change(&object) {
                losses.extend(found.into_iter().map(|it| fault(&object, it)));
            }
        }

        for service in services {
            let Some(loss) = self.loss_of_service(&service) else {
                continue;
            };
            // A Service would only repeat the loss of its workload.
            let workloads = graph::selectors::workloads(self.result, &service);
            let is_repeated = workloads
                .iter()
                .any(|it| losses.iter().any(|loss| loss.key == *it.key()));
            if !is_repeated && !self.is_made_by_change(&service) {
                losses.push(fault(&service, loss));
            }
        }
        losses
    }

    /// What the object lacks neither now, nor lacked while it was in use before the change.
    fn newly_missing(&self, object: &Decoded, future: &Decoded) -> Vec<Defect> {
        if status::is_at_rest(future) {
            return Vec::new();
        }
        let mut missing = defects::missing(self.result, future);
        if missing.is_empty() {
            return missing;
        }

        let mut known = defects::missing(self.now, object);
        if let Some(was) = self
            .earlier(object.key())
            .filter(|it| !status::is_at_rest(it))
        {
            known.extend(defects::missing(self.now.earlier(self.trial.since), &was));
        }
        missing.retain(|it| !known.contains(it));
        missing.dedup();
        missing
    }

    /// Whether an object that exists now would get a fault that it did not have before the change.
    fn is_news(&self, fault: &NewFault) -> bool {
        let Some(object) = self.now.get(&fault.key) else {
            return false;
        };
        let Some(was) = self.earlier(&fault.key) else {
            return !self.is_made_by_change(&object);
        };

        let known = defects::of(self.now.earlier(self.trial.since), &was, Stage::ALL);
        known.iter().all(|it| it.text != fault.text)
    }

    /// Before the change. Another cluster's objects have no such version.
    fn earlier(&self, key: &Key) -> Option<Decoded> {
        if self.trial.since == 0 {
            return None;
        }
        self.now.earlier(self.trial.since).get(key)
    }

    fn is_made_by_change(&self, object: &Decoded) -> bool {
        if self.earlier(object.key()).is_some() {
            return false;
        }
        let creation = self.now.reader.creation(object, self.now.at);
        creation.is_some_and(|it| (self.trial.has_created)(object.key(), it.event.last))
    }
}

fn fault(object: &Decoded, defect: Defect) -> NewFault {
    NewFault {
        key: object.key().clone(),
        text: defect.text,
        target: defect.target,
        supplier: None,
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
