//! Decides which objects a new cluster starts with: those of the moment, byte for byte, with the exceptions in this package's files.
//!
//! The result is the difference from the old cluster's last state. An object that no exception concerns is never parsed.

mod attachments;
mod disks;
mod finished_work;
mod hidden;
mod locks;
mod managers;
mod revoked;
mod running;
pub mod timers;
mod volume_data;
mod workloads;

use eventstore::{Body, Change, Key, Mutation, Object, View};
pub use hidden::never_goes_back;
pub use managers::{ManagerNote, Syncs};
use past::desired::contains;
use past::owners::controller;
use past::{Cut, Reader};
use restore_rules::credentials;
use restore_rules::live_state::LiveState;
pub use restore_rules::revoked::OpenSecret;
use restore_rules::verdict::warnings::unknown_live_kind;
pub use revoked::RevokedBinding;
use serde::Serialize;
use serde_json::Value;
use std::sync::Arc;
use types::error::StatusError;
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
    /// The tokens that a person revoked after the moment, and which stay invalid.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub revoked_tokens: Vec<Note<String>>,
    /// The bindings that a person revoked after the moment, and which return.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub revoked_bindings: Vec<RevokedBinding>,
    /// The other credentials that were deleted or replaced after the moment. They are valid again.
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
    /// The disks and snapshots that changed after the moment.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changed_disks: Vec<Note>,
    /// Why the administrators' declarations of live state were not used.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ignored: Vec<String>,
    /// The workloads that lose ready pods before others are ready.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub interrupted: Vec<Note<String>>,
    /// The workloads whose kept pods their controllers will not replace.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub not_rolling: Vec<Note<String>>,
    /// The removed pods that keep a grace period of more than 30 s.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub slow_to_stop: Vec<Note<String>>,
    /// The removed pods that write to an NFS path, for which no pod on another node waits.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub nfs_writers: Vec<Note<String>>,
    /// The built-in volumes whose nodes are left out. Their data is only there.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub on_lost_nodes: Vec<Note<String>>,
    /// The nodes for whose reports new stateful pods on other nodes wait.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub awaited_nodes: Vec<String>,
    /// The objects that changed so often after the moment that only their newest changes were examined.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub partly_read: Vec<String>,
    /// The fields of ClusterSettings that changed after the moment, and about which the operator had to choose.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changed_settings: Vec<Note<String>>,
    /// The managers of Argo CD and Flux that would move the cluster forward again.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub managers: Vec<ManagerNote>,
    /// The number of built-in volumes that have data, which the backup does not hold. Absent without any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volumes_without_backup: Option<usize>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Note<Text = &'static str> {
    /// `RESOURCE/NAMESPACE/NAME`
    pub object: String,
    pub what: Text,
}

/// One change of the old cluster's last state.
pub enum Step {
    /// With the object's uid, creation time and deletion stamps.
    Put(Arc<Object>),
    Remove(Arc<Object>),
}

/// Every object as of one revision.
pub type PastObjects = std::collections::BTreeMap<Key, Arc<Object>>;
/// Makes the plan's Secrets fit the keys of the given state.
pub type FitSecrets<'a> = &'a dyn Fn(&mut Plan, &View) -> Result<(), StatusError>;

/// What the caller does with the keys of the Secrets.
#[derive(Clone, Copy)]
pub struct Secrets<'a> {
    pub open: OpenSecret<'a>,
    pub fit: FitSecrets<'a>,
}

/// Which pods of controllers the new cluster has.
#[derive(Clone, Copy)]
pub enum Pods {
    /// It has no Nodes either.
    None,
    OfMoment,
    /// Those that are ready at the end of the backup, where that is possible.
    Running,
}

pub struct Plan<'a> {
    /// The new cluster's objects.
    pub objects: PastObjects,
    /// The old cluster's last state.
    end: &'a View,
    pub notes: Notes,
}

/// `reader` has the loaded backup, and `then` its objects as of revision `at`. `latest` also has the records from beyond its end.
pub fn from_backup(
    reader: &Reader,
    at: u64,
    then: PastObjects,
    latest: &View,
    pods: Pods,
    secrets: Secrets,
) -> Result<(Vec<Step>, Notes), StatusError> {
    let end = reader.view();
    let mut plan = Plan::new(then, &end);
    hidden::select(&mut plan, latest, hidden::Servers::New);
    plan.keep_what_cannot_go_back(reader, at, latest, pods, secrets)?;
    if matches!(pods, Pods::None) {
        workloads::remove(&mut plan)?;
    }
    plan.finish()
}

/// The same for an earlier moment of a surviving server's history.
pub fn from_own_past(
    reader: &Reader,
    at: u64,
    then: PastObjects,
    secrets: Secrets,
) -> Result<(Vec<Step>, Notes), StatusError> {
    let end = reader.view();
    let mut plan = Plan::new(then, &end);
    // Resources whose versions of that moment were pruned stay as they are.
    for object in end
        .objects()
        .filter(|it| end.retention.horizon_of(&it.key.resource) > at)
    {
        plan.put(object);
        let is_routine = ["events", eventstore::LEASES].contains(&&*object.key.resource);
        if object.revision() > at && !is_routine {
            plan.not_rolled_back(&object.key, "its earlier versions were pruned");
        }
    }
    hidden::select(&mut plan, &end, hidden::Servers::Surviving);
    plan.keep_what_cannot_go_back(reader, at, &end, Pods::OfMoment, secrets)?;
    plan.finish()
}

/// The same for a surviving server's state. The moment is its end, so no stamp changes, and proposals can carry the changes.
pub fn from_disk(end: &View) -> Result<(Vec<Change>, Notes), StatusError> {
    let mut plan = Plan::new(
        end.objects()
            .map(|it| (it.key.clone(), it.clone()))
            .collect(),
        end,
    );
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
        reader: &Reader,
        at: u64,
        latest: &View,
        pods: Pods,
        secrets: Secrets,
    ) -> Result<(), StatusError> {
        // Nobody can correct an invalid table in a backup.
        let catalog = restore_rules::definitions::of_objects(
            self.end.list(types::definition::DEFINITIONS, None),
        );
        let table = LiveState::of(self.end, &catalog).unwrap_or_else(|error| {
            self.notes.ignored.push(error.message);
            LiveState::builtin()
        });
        let unknown = table
            .unknown
            .iter()
            .map(|it| format!("{}: {}", it.source, unknown_live_kind(&it.entry, &it.word)));
        self.notes.ignored.extend(unknown);

        let later = revoked::Later {
            reader,
            catalog: &catalog,
            table: &table,
            at,
            open: secrets.open,
        };
        revoked::keep(self, &later)?;
        finished_work::keep(self, reader, at)?;
        running::plan(self, pods, secrets.open)?;
        locks::keep(self, reader, &table, at)?;
        disks::keep(self, reader)?;
        attachments::keep(self)?;
        managers::list(self);

        for cut in reader.take_cuts() {
            if let Cut::EarlierVersions(key) = cut {
                self.notes.partly_read.push(key.to_string());
            }
        }
        (secrets.fit)(self, latest)
    }

    fn finish(mut self) -> Result<(Vec<Step>, Notes), StatusError> {
        for object in timers::RESOURCES
            .map(|resource| self.list(resource))
            .concat()
        {
            self.edit(&object.key, |value| timers::restart(&object.key, value))?;
        }
        volume_data::protect(&mut self)?;
        volume_data::count(&mut self);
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

        let Notes {
            credentials,
            revoked_tokens,
            ..
        } = &mut self.notes;
        credentials.retain(|it| revoked_tokens.iter().all(|token| token.object != it.object));
        Ok((steps, self.notes))
    }

    pub fn list(&self, resource: &str) -> Vec<Arc<Object>> {
        let from = self.objects.range(Key::new(resource, "", "")..);
        let within = from.take_while(|(key, _)| key.resource == resource);
        within.map(|(_, object)| object.clone()).collect()
    }

    fn list_in(&self, resource: &str, namespace: &str) -> Vec<Arc<Object>> {
        let from = self.objects.range(Key::new(resource, namespace, "")..);
        let within =
            from.take_while(|(key, _)| key.resource == resource && key.namespace == namespace);
        within.map(|(_, object)| object.clone()).collect()
    }

    /// The objects of a resource that changed or went after the moment.
    pub fn changed(&self, resource: &str) -> Vec<Arc<Object>> {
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

    pub fn put(&mut self, object: &Arc<Object>) {
        self.objects.insert(object.key.clone(), object.clone());
    }

    /// Changes an object's body, if the plan has the object. True if that made a difference.
    pub fn edit(
        &mut self,
        key: &Key,
        change: impl FnOnce(&mut Value),
    ) -> Result<bool, StatusError> {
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
            .map_err(|error| StatusError::internal(&format!("failed to recover {key}: {error}")))?;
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

fn has_ended(pod: &Value) -> bool {
    matches!(text(&pod["status"]["phase"]), "Succeeded" | "Failed")
}

fn is_running(pod: &Value) -> bool {
    !text(&pod["spec"]["nodeName"]).is_empty() && !has_ended(pod)
}
