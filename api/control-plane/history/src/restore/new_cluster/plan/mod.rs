//! Decides which objects a new cluster starts with: those of the moment, byte for byte, with the exceptions in this folder's files.
//!
//! The result is the difference from the old cluster's last state. An object that no exception concerns is never parsed.

mod attachments;
mod finished_work;
pub(super) mod hidden;
mod locks;
mod secrets;
pub(super) mod timers;
mod volume_data;
mod workloads;

use super::past::PastObjects;
use super::{RestoreOptions, failed};
use crate::archive::ArchiveError;
use crate::restore::credentials;
use crate::restore::desired::contains;
use crate::secret_keys::SecretKeys;
use eventstore::{Body, Change, Key, Mutation, Object, View};
use eventstore_disk::Store;
use serde::Serialize;
use serde_json::Value;
use std::sync::Arc;
use types::json::{items, text};
use uuid::Uuid;

const NODES: &str = "nodes";
const PODS: &str = "pods";
const ATTACHMENTS: &str = "storage.k8s.io/volumeattachments";

/// What the operator must know about the result.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Notes {
    /// The PersistentVolumes whose claims the new cluster lacks or is deleting. Their reclaim policy is Retain.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub retained_volumes: Vec<String>,
    /// The Secrets whose version of that moment is shredded, and which are as the backup's end has them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub newer_secrets: Vec<String>,
    /// The Secrets that cannot be decrypted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing_secrets: Vec<String>,
    /// The credentials that were deleted or replaced after the moment, and are valid again.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub credentials: Vec<Note>,
    /// The objects that follow the end of the backup, in whole or in part.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub not_rolled_back: Vec<Note>,
    /// The resources whose history was pruned before it was backed up. None of their objects comes back.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing_resources: Vec<String>,
    /// The later revisions that could not be read. A revocation or a replaced key among them is undone.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unreadable: Vec<String>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Note {
    /// `RESOURCE/NAMESPACE/NAME`
    pub object: String,
    pub what: &'static str,
}

/// One change of the old cluster's last state.
pub(super) enum Step {
    /// With the object's uid, creation time and deletion stamps.
    Put(Arc<Object>),
    Remove(Arc<Object>),
}

struct Plan<'a> {
    /// The new cluster's objects.
    objects: PastObjects,
    /// The old cluster's last state.
    end: &'a View,
    notes: Notes,
}

/// `store` has the loaded backup, and `then` its objects as of revision `at`. `latest` also has the records from beyond its end.
pub(super) fn from_backup(
    store: &Store,
    at: u64,
    then: PastObjects,
    latest: &View,
    asked: &RestoreOptions,
) -> Result<(Vec<Step>, Notes), ArchiveError> {
    let end = store.view();
    let mut plan = Plan::new(then, &end);
    hidden::select(&mut plan, latest, hidden::Servers::New);
    plan.keep_what_cannot_go_back(store, at, latest, &asked.secrets)?;
    if !asked.keep_workloads {
        workloads::remove(&mut plan)?;
    }
    plan.finish()
}

/// The same for an earlier moment of a surviving server's history.
pub(super) fn from_own_past(
    store: &Store,
    at: u64,
    keys: &SecretKeys,
) -> Result<(Vec<Step>, Notes), ArchiveError> {
    let end = store.view();
    let mut plan = Plan::new(super::past::as_of(store, at)?, &end);
    // Resources with a shorter retention stay as they are.
    end.objects()
        .filter(|it| end.retention.horizon_of(&it.key.resource) > at)
        .for_each(|it| plan.put(it));
    hidden::select(&mut plan, &end, hidden::Servers::Surviving);
    plan.keep_what_cannot_go_back(store, at, &end, keys)?;
    plan.finish()
}

/// The same for a surviving server's state. The moment is its end, so no stamp changes, and proposals can carry the changes.
pub(crate) fn from_disk(end: &View) -> Result<(Vec<Change>, Notes), ArchiveError> {
    let mut plan = Plan::new(super::past::of_view(end), end);
    hidden::select(&mut plan, end, hidden::Servers::Surviving);
    let (steps, notes) = plan.finish()?;
    let changes = steps.iter().map(|step| {
        let (Step::Put(object) | Step::Remove(object)) = step;
        let what = match step {
            Step::Put(_) => Mutation::Put {
                body: object.body(),
                delete_grace_s: None,
            },
            Step::Remove(_) => Mutation::Remove,
        };
        let key = object.key.clone();
        Change { key, what }
    });
    Ok((changes.collect(), notes))
}

impl<'a> Plan<'a> {
    fn new(objects: PastObjects, end: &'a View) -> Self {
        let notes = Notes::default();
        Self {
            objects,
            end,
            notes,
        }
    }

    fn keep_what_cannot_go_back(
        &mut self,
        store: &Store,
        at: u64,
        latest: &View,
        keys: &SecretKeys,
    ) -> Result<(), ArchiveError> {
        finished_work::keep(self, store, at)?;
        locks::keep(self, store, at)?;
        attachments::keep(self)?;
        secrets::make_readable(self, latest, keys)
    }

    fn finish(mut self) -> Result<(Vec<Step>, Notes), ArchiveError> {
        for object in timers::RESOURCES
            .map(|resource| self.list(resource))
            .concat()
        {
            self.edit(&object.key, |value| timers::restart(&object.key, value))?;
        }
        volume_data::protect(&mut self)?;
        // A watch must see the removal of an object whose name goes to another uid.
        let removed = self.end.objects().filter(|last| {
            let planned = self.objects.get(&last.key);
            planned.is_none_or(|planned| planned.uid() != last.uid())
        });
        let mut steps = Vec::from_iter(removed.cloned().map(Step::Remove));
        for object in self.objects.values() {
            if self.differs_from_end(object) {
                self.notes
                    .credentials
                    .extend(revived_credential(object, self.end));
                steps.push(Step::Put(object.clone()));
            }
        }
        Ok((steps, self.notes))
    }

    fn list(&self, resource: &str) -> Vec<Arc<Object>> {
        let from = self.objects.range(Key::new(resource, "", "")..);
        let within = from.take_while(|(key, _)| key.resource == resource);
        within.map(|(_, object)| object.clone()).collect()
    }

    /// The objects of a resource that changed or went after the moment.
    fn changed(&self, resource: &str) -> Vec<Arc<Object>> {
        let mut objects = self.list(resource);
        objects.retain(|object| self.differs_from_end(object));
        objects
    }

    fn differs_from_end(&self, object: &Object) -> bool {
        !self
            .end
            .get(&object.key)
            .is_some_and(|last| is_same(last, object))
    }

    /// Whether the plan has exactly this version.
    fn has(&self, object: &Object) -> bool {
        self.objects
            .get(&object.key)
            .is_some_and(|own| is_same(own, object))
    }

    fn put(&mut self, object: &Arc<Object>) {
        self.objects.insert(object.key.clone(), object.clone());
    }

    /// Changes an object's body, if the plan has the object. True if that made a difference.
    fn edit(&mut self, key: &Key, change: impl FnOnce(&mut Value)) -> Result<bool, ArchiveError> {
        let Some(object) = self.objects.get_mut(key) else {
            return Ok(false);
        };
        let before = object.to_value();
        let mut after = before.clone();
        change(&mut after);
        if after == before {
            return Ok(false);
        }
        let body = Body::cut(&after)
            .map_err(|error| failed(format_args!("failed to recover {key}: {error}")))?;
        *object = Arc::new(Object::stamp(
            key.clone(),
            &body,
            object.stamps,
            object.salt,
        ));
        Ok(true)
    }

    fn not_rolled_back(&mut self, key: &Key, what: &'static str) {
        let object = key.to_string();
        self.notes.not_rolled_back.push(Note { object, what });
    }
}

/// Equal but for the `resourceVersion`.
fn is_same(one: &Object, other: &Object) -> bool {
    let stamps = |object: &Object| (object.uid(), object.stamps.created, object.stamps.deletion);
    stamps(one) == stamps(other) && (one.hash == other.hash || one.body() == other.body())
}

fn revived_credential(object: &Object, end: &View) -> Option<Note> {
    if object.key.hidden() || object.is_terminating() {
        return None;
    }
    let last = end.get(&object.key);
    let last = last.filter(|last| last.uid() == object.uid() && !last.is_terminating());
    let (what, was_valid) = if object.key.resource == "serviceaccounts" {
        // A token names its account's uid.
        ("the unexpired tokens of a service account", last.is_some())
    } else {
        let value = object.to_value();
        let has_same_data = |last: &Arc<Object>| {
            let mut last = last.to_value();
            last["metadata"] = value["metadata"].clone();
            last == value
        };
        (
            credentials::describe(&object.key, &value)?,
            last.is_some_and(has_same_data),
        )
    };
    let object = object.key.to_string();
    (!was_valid).then_some(Note { object, what })
}

fn owners(object: &Value) -> Vec<Uuid> {
    let references = items(&object["metadata"]["ownerReferences"]).iter();
    references
        .filter_map(|owner| text(&owner["uid"]).parse().ok())
        .collect()
}

fn controller(object: &Value) -> Option<&Value> {
    let mut references = items(&object["metadata"]["ownerReferences"]).iter();
    references.find(|owner| owner["controller"] == true)
}

fn has_ended(pod: &Value) -> bool {
    matches!(text(&pod["status"]["phase"]), "Succeeded" | "Failed")
}

fn is_running(pod: &Value) -> bool {
    !text(&pod["spec"]["nodeName"]).is_empty() && !has_ended(pod)
}
