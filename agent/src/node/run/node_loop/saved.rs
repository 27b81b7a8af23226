//! The pods' half of the saved view, and the pods that a restarted agent resumes from it.
//!
//! It has the pods and their ConfigMaps, and never a Secret or a token. A pod stays in it until nothing of the pod is left, so that the
//! next agent still knows its claims, hooks and grace period.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use serde_json::Value;
use types::pod::Pod;
use types::pod::references::CONFIG_MAPS;
use types::pod::storage;

use super::NodeLoop;
use super::intake::has_ended;
use crate::journal::Journal;
use crate::pods::worker::Handle;
use crate::proto::Object;
use crate::session::ObjectKey;
use crate::session::objects::Objects;
use crate::storage::volumes::without_unused;

/// Each pod has one record of each of these resources, named after its uid.
const PODS: &str = "pods";
const ASSIGNMENTS: &str = "assignments";

#[derive(serde::Serialize, serde::Deserialize)]
struct Assignment {
    cluster_id: String,
    is_removed: bool,
}

pub(super) struct SavedPod {
    pub pod: Arc<Pod>,
    revision: u64,
}

pub(in crate::node::run) struct SavedPods {
    journal: Journal,
    assignments: BTreeMap<String, Assignment>,
    /// The uids of the pods that have a claim or a StatefulSet's identity.
    stateful: BTreeSet<String>,
    config_maps: BTreeSet<ObjectKey>,
    /// The pods of the previous run that no server has assigned since, by uid.
    pub(super) unconfirmed: BTreeMap<String, SavedPod>,
}

fn record(resource: &str, name: &str, json: Option<Vec<u8>>) -> Object {
    Object {
        resource: resource.to_owned(),
        name: name.to_owned(),
        json,
        ..Object::default()
    }
}

fn config_map(key: &ObjectKey, json: Option<Vec<u8>>) -> Object {
    Object {
        namespace: key.namespace.clone(),
        ..record(CONFIG_MAPS, &key.name, json)
    }
}

impl SavedPods {
    /// Adds the saved ConfigMaps to `objects`.
    pub fn open(path: PathBuf, objects: &Objects) -> Self {
        let mut saved = Self {
            journal: Journal::new(path),
            assignments: BTreeMap::new(),
            stateful: BTreeSet::new(),
            config_maps: BTreeSet::new(),
            unconfirmed: BTreeMap::new(),
        };
        let mut records = saved.journal.read().unwrap_or_default();
        records.retain(|record| saved.load(record, objects).is_ok());
        saved.journal.replace(&records);
        saved
    }

    fn load(&mut self, record: &Object, objects: &Objects) -> serde_json::Result<()> {
        let value: Value = serde_json::from_slice(record.json())?;
        let name = record.name.clone();
        match record.resource.as_str() {
            PODS => {
                let pod = Arc::new(without_unused(Pod::parse(&value)?));
                self.note_stateful(&name, &value);
                self.unconfirmed.insert(
                    name,
                    SavedPod {
                        pod,
                        revision: record.revision,
                    },
                );
            }
            ASSIGNMENTS => drop(
                self.assignments
                    .insert(name, serde_json::from_value(value)?),
            ),
            CONFIG_MAPS => {
                let key = ObjectKey {
                    resource: CONFIG_MAPS.to_owned(),
                    namespace: record.namespace.clone(),
                    name,
                };
                objects.set(key.clone(), Some(&value).filter(|it| !it.is_null()));
                self.config_maps.insert(key);
            }
            _ => {}
        }
        Ok(())
    }

    pub(super) fn has_failed(&self) -> bool {
        !self.journal.is_open()
    }

    /// A whole snapshot follows, so a journal that has failed can start over.
    pub(super) fn begin_session(&mut self) {
        if self.has_failed() {
            self.journal.begin();
        }
    }

    pub(super) fn assign(&mut self, uid: &str, pod: &Value, revision: u64, cluster_id: &str) {
        let assignment = Assignment {
            cluster_id: cluster_id.to_owned(),
            is_removed: false,
        };
        self.write(&[
            Object {
                revision,
                ..record(PODS, uid, serde_json::to_vec(pod).ok())
            },
            record(ASSIGNMENTS, uid, serde_json::to_vec(&assignment).ok()),
        ]);
        self.assignments.insert(uid.to_owned(), assignment);
        self.note_stateful(uid, pod);
        self.unconfirmed.remove(uid);
    }

    fn note_stateful(&mut self, uid: &str, pod: &Value) {
        if storage::is_stateful(pod) {
            self.stateful.insert(uid.to_owned());
        } else {
            self.stateful.remove(uid);
        }
    }

    pub(super) fn is_stateful(&self, uid: &str) -> bool {
        self.stateful.contains(uid)
    }

    /// The pod is never resumed from now on.
    pub(super) fn remove(&mut self, uid: &str) {
        if let Some(assignment) = self.assignments.get_mut(uid).filter(|it| !it.is_removed) {
            assignment.is_removed = true;
            let json = serde_json::to_vec(assignment).ok();
            self.write(&[record(ASSIGNMENTS, uid, json)]);
        }
    }

    /// The cluster that last assigned the pod.
    pub(super) fn cluster_of(&self, uid: &str) -> Option<&str> {
        Some(&self.assignments.get(uid)?.cluster_id)
    }

    pub(super) fn set_object(&mut self, key: &ObjectKey, object: Option<&Value>) {
        if key.resource == CONFIG_MAPS {
            self.config_maps.insert(key.clone());
            self.write(&[config_map(key, serde_json::to_vec(&object).ok())]);
        }
    }

    pub(super) fn retain_objects(&mut self, is_wanted: impl Fn(&ObjectKey) -> bool) {
        let unwanted = self.config_maps.extract_if(.., |key| !is_wanted(key));
        let records = Vec::from_iter(unwanted.map(|key| config_map(&key, None)));
        self.write(&records);
    }

    pub(super) fn retain_pods(&mut self, is_present: impl Fn(&str) -> bool) {
        self.unconfirmed.retain(|uid, _| is_present(uid));
        self.stateful.retain(|uid| is_present(uid));
        let gone = self.assignments.extract_if(.., |uid, _| !is_present(uid));
        let records =
            Vec::from_iter(gone.flat_map(|(uid, _)| {
                [PODS, ASSIGNMENTS].map(|resource| record(resource, &uid, None))
            }));
        self.write(&records);
    }

    fn write(&mut self, records: &[Object]) {
        if !records.is_empty() {
            self.journal.append(records);
            self.journal.commit();
        }
    }
}

impl NodeLoop {
    /// Gives a worker to each saved pod that still has its sandbox and was meant to go on running.
    pub(super) fn resume(&mut self) {
        let mut handles = Vec::new();
        for (uid, SavedPod { pod, revision }) in &self.saved.unconfirmed {
            let is_assigned = self
                .saved
                .assignments
                .get(uid)
                .is_some_and(|it| !it.is_removed);
            let has_sandbox = self.held.get(uid).is_some_and(|it| it.has_ready_sandbox);
            if is_assigned && has_sandbox && !pod.is_deleted() && !has_ended(pod) {
                handles.push(Handle::new(pod.clone(), *revision));
            }
        }
        if !handles.is_empty() {
            tracing::info!(pods = handles.len(), "resuming pods from the saved view");
        }
        for handle in handles {
            handle.set_resumed(true);
            self.start_worker(handle);
        }
    }
}
