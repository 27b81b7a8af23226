//! Orders the writes of a Deployment whose rollout would newly start a pod beside its predecessor.
//!
//! The Deployment first gets everything but its strategy, and rolls with Recreate. The strategy follows once the old pods have stopped.
//! A restart deletes the ReplicaSet in the foreground instead, and the controller creates it again when its pods are gone.

use std::sync::Arc;

use admission::write::{Overlay, Write};
use eventstore::{Key, Object};
use kinds::kind::Kind;
use past::{Read, Version, owners};
use serde_json::{Value, json};
use types::pod::storage::Storage;
use types::write::Operation;

use super::super::Planner;
use super::super::observed::NODES;
use super::pods::WritingPod;
use super::question::{Answer, Question, Start};
use super::workload::{
    DEPLOYMENTS, REPLICA_SETS, Workload, is_paused, stops_pods, written_by_pods,
};
use crate::hold::{Hold, Shutdown};
use crate::inputs::Inputs;
use crate::step::Action;

/// How long a Deployment's strategy lets a new pod run beside the one that it replaces.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Overlap {
    Never,
    /// Without a surge, the new pod starts as soon as the old one's deletion has begun.
    WhileStopping,
    UntilReady,
}

impl Overlap {
    fn of(deployment: &Value) -> Self {
        let strategy = &deployment["spec"]["strategy"];
        let surge = &strategy["rollingUpdate"]["maxSurge"];
        if strategy["type"] == "Recreate" {
            Self::Never
        } else if *surge == 0 || *surge == "0%" {
            Self::WhileStopping
        } else {
            Self::UntilReady
        }
    }
}

impl Question<'_> {
    /// For a running Deployment and a pod of its own.
    pub fn beside_pod_of_rollout(self, start: &Start, pod: &WritingPod) -> Read<Answer> {
        let deployment = &start.workload;
        let overlap = Overlap::of(&deployment.object);
        if overlap != Overlap::Never && !self.overlaps_anew(deployment)? {
            return Ok(Answer::Safe);
        }

        // A paused Deployment without a pod scales a ReplicaSet up, even in the middle of Recreate.
        if is_paused(&deployment.object) {
            let was_recreate = start.running.as_ref().map(Overlap::of) == Some(Overlap::Never);
            return Ok(if was_recreate && pod.is_being_deleted {
                Answer::Wait
            } else {
                Answer::Safe
            });
        }

        let set = pod.ancestors.first();
        let set = set.filter(|it| it.key.resource == REPLICA_SETS);
        let is_outdated = set.is_some_and(|it| self.is_outdated(deployment, &it.object));
        Ok(if is_outdated && overlap != Overlap::Never {
            // `order_rollout` has made sure that Recreate is stopping it.
            Answer::Wait
        } else if !is_outdated && (start.changes("template") || start.toggles_pause()) {
            // Recreate waits only for the pods of other templates.
            Answer::unless_deleted(pod)
        } else {
            Answer::Safe
        })
    }

    /// A running Deployment does not get its strategy while a ReplicaSet may still start an outdated pod.
    pub fn hold_by_replica_set(self, start: &Start) -> Read<Option<Hold>> {
        let deployment = &start.workload;
        // No controller scales it down in a dry run.
        if self.inputs.request.dry_run || start.running.is_none() || !rolls(deployment) {
            return Ok(None);
        }

        let Some((set, storage)) = self.outdated_set_with_pods(deployment) else {
            return Ok(None);
        };
        Ok(self.overlaps_anew(deployment)?.then(|| Hold {
            workload: deployment.key.clone(),
            pod: set,
            node: Key::new(NODES, "", ""),
            storage,
            shutdown: Shutdown::NotScaledDown,
        }))
    }

    /// Whether the Deployment's strategy lets pods overlap longer than it did before, or before any remedy since the moment. If that
    /// history was pruned, it may.
    fn overlaps_anew(self, deployment: &Workload) -> Read<bool> {
        let Inputs { reader, view, .. } = *self.inputs;
        let key = &deployment.key;
        let overlap = Overlap::of(&deployment.object);
        let overlapped = |it: &Arc<Object>| Overlap::of(&it.to_value()) >= overlap;

        // The reader lacks the writes of a dry run, and the view lacks a deleted Deployment.
        let stored = match reader.view().get(key) {
            Some(stored) => Some(stored.clone()),
            None => reader.newest(key, u64::MAX, Version::is_alive)?,
        };
        if !view.get(key).is_none_or(overlapped) || !stored.as_ref().is_some_and(overlapped) {
            return Ok(true);
        }

        for version in reader.changes(key, self.inputs.since, u64::MAX) {
            let version = version?;
            if version.is_edit() && !version.is_restore() {
                break;
            }
            if version.is_restore() && version.record.before > 0 {
                let before = reader.object(key, version.record.before)?;
                if !before.as_ref().is_some_and(overlapped) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// A ReplicaSet of the Deployment, or one that it will adopt, which has another template on the same storage, and has or wants a pod.
    fn outdated_set_with_pods(self, deployment: &Workload) -> Option<(Key, Storage)> {
        let namespace = Some(&*deployment.key.namespace);
        let mut sets = self.inputs.view.list(REPLICA_SETS, namespace);
        sets.find_map(|stored| {
            let set = stored.to_value();
            let is_own = match owners::controller(&set) {
                Some(owner) => {
                    owner["kind"] == "Deployment" && owner["name"] == *deployment.key.name
                }
                None => deployment.selects_labels(&set["metadata"]["labels"]),
            };
            let is_active = is_own && !stored.is_terminating() && may_have_pods(&stored.key, &set);
            if !is_active || !self.is_outdated(deployment, &set) {
                return None;
            }

            let storage = self.shared_storage(deployment, &stored.key, &set)?;
            Some((stored.key.clone(), storage))
        })
    }

    fn is_outdated(self, deployment: &Workload, set: &Value) -> bool {
        // For a paused Deployment, the hook counts the current ReplicaSet as history too.
        let unpaused = json!({"spec": {"template": deployment.object["spec"]["template"]}});
        let kind = self.inputs.catalog.by_resource(DEPLOYMENTS);
        kind.is_some_and(|kind| kind.strategy.restore().is_history(&unpaused, set, 0))
    }

    /// A storage of the Deployment that takes one writer, and that the pods of `other` write to.
    fn shared_storage(self, deployment: &Workload, key: &Key, other: &Value) -> Option<Storage> {
        let mut storage = written_by_pods(key, other).into_iter().flatten();
        storage.find(|it| deployment.writes_to(it) && self.takes_one_writer(deployment, it))
    }
}

/// Whether it is a Deployment that replaces its pods by a rolling update.
fn rolls(workload: &Workload) -> bool {
    workload.key.resource == DEPLOYMENTS
        && !is_paused(&workload.object)
        && Overlap::of(&workload.object) != Overlap::Never
}

/// Until its controller has seen a scale to zero, a ReplicaSet may create a pod.
fn may_have_pods(key: &Key, set: &Value) -> bool {
    let status = &set["status"];
    !stops_pods(key, set)
        || status["replicas"].as_i64() > Some(0)
        || status["observedGeneration"].as_i64() < set["metadata"]["generation"].as_i64()
}

impl Planner<'_> {
    /// Gives `new` the strategy Recreate, if it is a Deployment whose own strategy would newly start a second writer.
    pub(in crate::writes) fn order_rollout(
        &self,
        kind: &Kind,
        key: &Key,
        live: Option<&Value>,
        new: &mut Value,
    ) -> Read<()> {
        if key.resource != DEPLOYMENTS || live.is_some_and(|it| stops_pods(key, it)) {
            return Ok(());
        }
        let start = Start::of(kind, key, new.clone(), live.cloned());
        let Some(start) = start.filter(|it| rolls(&it.workload)) else {
            return Ok(());
        };

        // Only the strategy is left, and that write waits.
        let is_recreating = live.map(Overlap::of) == Some(Overlap::Never)
            && !start.changes("template")
            && !start.toggles_pause();
        if is_recreating {
            return Ok(());
        }

        // The controller may start a pod of the live template at any time.
        let question = self.question();
        let deployment = &start.workload;
        let replaces_writer = start.changes("template")
            && live.is_some_and(|it| question.shared_storage(deployment, key, it).is_some());
        if (replaces_writer || question.outdated_set_with_pods(deployment).is_some())
            && question.overlaps_anew(deployment)?
        {
            new["spec"]["strategy"] = json!({"type": "Recreate"});
        }
        Ok(())
    }

    /// For an object that this run has written: gives a Deployment the strategy that `order_rollout` has left out.
    pub(in crate::writes) fn finish_rollout(
        &mut self,
        kind: &Kind,
        was: &Value,
        current: &Object,
    ) -> Read<()> {
        let key = &current.key;
        let has_step = self.plan.steps.last().is_some_and(|it| it.key == *key);
        if key.resource != DEPLOYMENTS || has_step || Overlap::of(was) == Overlap::Never {
            return Ok(());
        }
        let old = kind.from_storage(current.to_value())?;
        if Overlap::of(&old) != Overlap::Never || !self.has_written_recreate(key)? {
            return Ok(());
        }

        let mut new = old.clone();
        new["spec"]["strategy"] = was["spec"]["strategy"].clone();
        self.inputs.table.keep_fields(key, &old, &mut new);
        let write = Write::new(kind, key.clone(), Operation::Update(new));
        self.write_or_skip(Action::Update, write);
        Ok(())
    }

    /// False if somebody else has set that strategy since this run's write.
    fn has_written_recreate(&self, key: &Key) -> Read<bool> {
        if self.inputs.request.dry_run {
            return Ok(true);
        }
        let written = self
            .inputs
            .reader
            .newest(key, u64::MAX, Version::is_restore)?;
        Ok(written.is_some_and(|it| Overlap::of(&it.to_value()) == Overlap::Never))
    }
}

/// The pod's ReplicaSet, if a rollout of its workload would newly start a second writer.
pub fn set_to_replace(
    inputs: &Inputs,
    workload: &Object,
    pod: &Object,
) -> Read<Option<Arc<Object>>> {
    let key = &workload.key;
    let kind = inputs.catalog.by_resource(&key.resource);
    let deployment = kind.and_then(|kind| Workload::of(kind, key, workload.to_value()));
    let Some(deployment) = deployment.filter(rolls) else {
        return Ok(None);
    };

    let question = Question {
        inputs,
        after: &Overlay::new(inputs.view.clone()),
    };
    let value = pod.to_value();
    let shared = question.shared_storage(&deployment, &pod.key, &value);
    if shared.is_none() || !question.overlaps_anew(&deployment)? {
        return Ok(None);
    }

    let reference = owners::controller(&value);
    let set = reference.and_then(|it| owners::resolve(inputs.catalog, &value, it));
    Ok(set.and_then(|it| inputs.view.get(&it.key)).cloned())
}
