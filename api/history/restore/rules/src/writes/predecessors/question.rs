//! The one question about a workload's write: will it start a pod beside another that writes to the same storage?

use std::path::Path;

use admission::write::Overlay;
use eventstore::Key;
use kinds::kind::Kind;
use past::set_claims::STATEFUL_SETS;
use past::{Read, retained};
use serde_json::Value;
use types::json::{entries, items};
use types::pod::storage::Storage;

use super::pods::WritingPod;
use super::workload::{
    CRON_JOBS, DEPLOYMENTS, REPLICATION_CONTROLLERS, Workload, has_pod_spec, is_paused, starts_pods,
};
use crate::inputs::Inputs;
use crate::volumes::CLAIMS;

/// A write after which a workload starts a pod.
pub struct Start {
    /// As it is written.
    pub workload: Workload,
    /// The version that the write replaces. None if that is absent, being deleted, or wants no pods.
    pub running: Option<Value>,
    /// The same, if its pods write to lasting storage.
    writing: Option<Workload>,
}

/// What another pod on the same storage means for a [`Start`], from the mildest to the gravest.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Answer {
    /// No pod starts beside it, or the two are meant to run side by side.
    Safe,
    /// The same, unless its deletion begins before the write.
    SafeWhileRunning,
    /// It is being deleted.
    Wait,
    /// It is deleted once this other workload has the template that the plan gives it.
    WaitForRollout(Key),
    /// Nothing stops it.
    Ask,
}

impl Start {
    /// None if the write starts no pod that writes to lasting storage.
    pub fn of(kind: &Kind, key: &Key, planned: Value, live: Option<Value>) -> Option<Self> {
        let workload = Workload::of(kind, key, planned)?;
        let running = live.filter(|it| workload.is_custom() || starts_pods(key, it));
        let writing = running.clone().and_then(|it| Workload::of(kind, key, it));
        let start = Self {
            workload,
            running,
            writing,
        };
        (start.running.is_none() || start.replaces_pods()).then_some(start)
    }

    /// Whether the controller of a running workload answers the write with a new pod.
    fn replaces_pods(&self) -> bool {
        match &*self.workload.key.resource {
            DEPLOYMENTS if self.toggles_pause() => true,
            DEPLOYMENTS if is_paused(&self.workload.object) => false,
            DEPLOYMENTS => self.changes("template") || self.changes("strategy"),
            STATEFUL_SETS => self.changes("template") || self.changes("ordinals"),
            REPLICATION_CONTROLLERS => self.changes("selector"),
            CRON_JOBS => self.changes("jobTemplate"),
            _ => false,
        }
    }

    /// Whether a running workload gets another value in this field of its spec.
    pub fn changes(&self, field: &str) -> bool {
        let planned = &self.workload.object["spec"][field];
        let running = self.running.as_ref();
        running.is_some_and(|it| it["spec"][field] != *planned)
    }

    pub fn toggles_pause(&self) -> bool {
        let running = self.running.as_ref();
        running.is_some_and(|it| is_paused(it) != is_paused(&self.workload.object))
    }

    fn already_writes_to(&self, storage: &Storage) -> bool {
        let writing = self.writing.as_ref();
        writing.is_some_and(|it| it.writes_to(storage))
    }
}

impl Answer {
    /// For a pod that the workload has, or will adopt, in place of a new one.
    pub fn unless_deleted(pod: &WritingPod) -> Self {
        if pod.is_being_deleted {
            Self::Wait
        } else {
            Self::SafeWhileRunning
        }
    }
}

/// What the question depends on, besides the write and the pod.
#[derive(Clone, Copy)]
pub struct Question<'a> {
    pub inputs: &'a Inputs<'a>,
    /// The view with the plan's steps.
    pub after: &'a Overlay,
}

impl Question<'_> {
    /// The gravest answer for a storage that the workload shares with the pod. `pods` are all those of the namespace.
    pub fn answer<'p>(
        self,
        start: &Start,
        pod: &'p WritingPod,
        pods: &[WritingPod],
    ) -> Read<Option<(Answer, &'p Storage)>> {
        let workload = &start.workload;
        let mut gravest: Option<(Answer, &Storage)> = None;

        for storage in pod.storage.iter().filter(|it| workload.writes_to(it)) {
            let answer = if workload.is_custom() {
                self.beside_operators_pod(workload, pod, storage, pods)
            } else if !self.takes_one_writer(workload, storage)
                || workload.needs_name_of(&pod.object.key)
            {
                Answer::Safe
            } else if pod.belongs_to(&workload.key) || workload.adopts(pod) {
                self.beside_own_pod(start, pod)?
            } else {
                self.beside_other_pod(start, pod, storage)?
            };

            if gravest.as_ref().is_none_or(|(known, _)| *known < answer) {
                gravest = Some((answer, storage));
            }
        }
        Ok(gravest)
    }

    /// A workload of one replica has one writer, whatever its storage allows. With several replicas, the access mode decides.
    pub fn takes_one_writer(self, workload: &Workload, storage: &Storage) -> bool {
        workload.has_one_replica() || !self.is_read_write_many(&workload.key, storage)
    }

    /// `user` is an object in the claim's namespace.
    fn is_read_write_many(self, user: &Key, storage: &Storage) -> bool {
        let Storage::Claim(name) = storage else {
            return false;
        };
        let key = Key::new(CLAIMS, user.namespace.clone(), name.as_str());
        let claim = self.inputs.view.get(&key).or(self.after.get(&key));
        claim.is_some_and(|claim| {
            items(&claim.to_value()["spec"]["accessModes"]).contains(&"ReadWriteMany".into())
        })
    }

    /// A custom resource declares no replicas, so its pods on the storage are counted.
    fn beside_operators_pod(
        self,
        workload: &Workload,
        pod: &WritingPod,
        storage: &Storage,
        pods: &[WritingPod],
    ) -> Answer {
        let mut owners = pod.ancestors.iter();
        if !pod.belongs_to(&workload.key) || owners.any(|it| it.key.resource == STATEFUL_SETS) {
            return Answer::Safe;
        }

        let is_replica =
            |it: &&WritingPod| it.belongs_to(&workload.key) && it.storage.contains(storage);
        if self.is_read_write_many(&pod.object.key, storage)
            && pods.iter().filter(is_replica).nth(1).is_some()
        {
            return Answer::Safe;
        }
        Answer::unless_deleted(pod)
    }

    fn beside_own_pod(self, start: &Start, pod: &WritingPod) -> Read<Answer> {
        let workload = &start.workload;
        if start.running.is_none() {
            return Ok(Answer::unless_deleted(pod));
        }
        if workload.key.resource == DEPLOYMENTS {
            return self.beside_pod_of_rollout(start, pod);
        }

        // Otherwise the controller replaces the pod by its name, or when it has ended.
        let is_abandoned =
            start.changes("ordinals") || start.changes("selector") && !workload.selects(pod);
        Ok(if !is_abandoned || !workload.has_one_replica() {
            Answer::Safe
        } else if pod.is_being_deleted {
            Answer::Wait
        } else {
            Answer::Ask
        })
    }

    fn beside_other_pod(self, start: &Start, pod: &WritingPod, storage: &Storage) -> Read<Answer> {
        let workload = &start.workload;
        if start.already_writes_to(storage) {
            return Ok(Answer::Safe);
        }

        // Unrelated workloads often mount one path, or one claim for many writers.
        let is_exclusive_claim = matches!(storage, Storage::Claim(_))
            && !self.is_read_write_many(&workload.key, storage);
        let is_selected = workload.selects(pod);
        if pod.is_being_deleted && (is_selected || is_exclusive_claim && pod.has_ended) {
            return Ok(Answer::Wait);
        }

        if self.has_taken_over(pod, storage)? {
            if pod.has_ended {
                return Ok(Answer::Wait);
            }
            if (workload.has_one_replica() || is_exclusive_claim)
                && self.is_same_place(workload, pod, storage)
            {
                let leaving = self.workload_that_leaves(pod, storage);
                return Ok(leaving.map_or(Answer::Ask, Answer::WaitForRollout));
            }
        }
        Ok(if is_selected {
            Answer::SafeWhileRunning
        } else {
            Answer::Safe
        })
    }

    /// Whether the pod's workload did not write to the storage at the moment. If that history was pruned, it may not have.
    fn has_taken_over(self, pod: &WritingPod, storage: &Storage) -> Read<bool> {
        let key = pod.root();
        let Some(was) = retained(self.inputs.moment.alive(key))?.flatten() else {
            return Ok(true);
        };
        Ok(has_pod_spec(key) && !self.writes_to(key, was.to_value(), storage))
    }

    /// The pod's workload, if its rollout is about to replace the pod with one that does not write to the storage.
    fn workload_that_leaves(self, pod: &WritingPod, storage: &Storage) -> Option<Key> {
        let root = pod.ancestors.last()?;
        let rolls = matches!(&*root.key.resource, DEPLOYMENTS | STATEFUL_SETS)
            && !is_paused(&root.object)
            && root.object["spec"]["updateStrategy"]["type"] != "OnDelete";
        let leaves = rolls && !self.writes_to(&root.key, root.object.clone(), storage);
        leaves.then(|| root.key.clone())
    }

    fn writes_to(self, key: &Key, object: Value, storage: &Storage) -> bool {
        let kind = self.inputs.catalog.by_resource(&key.resource);
        let workload = kind.and_then(|kind| Workload::of(kind, key, object));
        workload.is_some_and(|it| it.writes_to(storage))
    }

    /// A host path is another directory on each node. A pod that mounts the host's root, as `kubectl debug` does, keeps no data there.
    fn is_same_place(self, workload: &Workload, pod: &WritingPod, storage: &Storage) -> bool {
        let Storage::HostPath(path) = storage else {
            return true;
        };
        if path == Path::new("/") {
            return false;
        }

        let spec = workload.pod_spec();
        if let Some(name) = spec["nodeName"].as_str() {
            return pod.object.node == name;
        }
        self.inputs.view.get(&pod.node()).is_none_or(|node| {
            let labels = &node.to_value()["metadata"]["labels"];
            entries(&spec["nodeSelector"]).all(|(name, value)| labels[name] == *value)
        })
    }
}
