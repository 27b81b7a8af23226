//! The interface behind which each tool's fields are read.

use eventstore::{Key, Time};
use kinds::catalog::Catalog;
use serde_json::Value;
use types::json::text;

use crate::manager::Manager;
use crate::source::Source;

/// Reads another object of the same moment, such as an AppProject or a GitRepository.
pub type Lookup<'a> = &'a dyn Fn(&Key) -> Option<Value>;

pub(crate) trait Adapter: Sync {
    fn tool(&self) -> &'static str;

    /// The kind of the managers that have this resource. None for any other resource.
    fn kind(&self, resource: &str) -> Option<&'static str>;

    /// Whether this is the name of one of the tool's controllers, as a client or as a field manager.
    fn is_controller(&self, client: &str) -> bool;

    /// The managers that an object names. Anybody can write these. `label_keys` are the labels that an installation has chosen.
    fn names(&self, object: &Value, label_keys: &[String]) -> Vec<Name>;

    /// The objects in the manager's status.
    fn listed(&self, manager: &Manager) -> Vec<Listed>;

    /// The keys under which Helm may have records of the manager's release. `lists` knows these objects, and `listed` does not.
    fn records(&self, _manager: &Manager) -> Vec<Key> {
        Vec::new()
    }

    /// The other objects that say what it applies.
    fn inputs(&self, _manager: &Manager) -> Vec<Key> {
        Vec::new()
    }

    /// Whether the manager's status has the object.
    fn lists(&self, manager: &Manager, object: &Value) -> bool;

    /// Whether its source had the object when it last looked.
    fn wants(&self, manager: &Manager, object: &Value) -> bool;

    /// False if its objects are in another cluster.
    fn deploys_here(&self, manager: &Manager) -> bool;

    /// False if all that it applies follows from its own spec.
    fn has_source(&self, manager: &Manager) -> bool;

    fn is_syncing(&self, manager: &Manager) -> bool;

    /// Whether it has compared its present spec with the cluster, and has nothing to do.
    fn is_settled(&self, manager: &Manager) -> bool;

    /// The part of the spec that says what is applied, and where.
    fn target(&self, manager: &Manager) -> Value;

    /// What it is syncing, or tried last.
    fn attempted(&self, manager: &Manager, lookup: Lookup) -> Vec<Source>;

    /// What it last synced with success.
    fn synced(&self, manager: &Manager, lookup: Lookup) -> Vec<Source>;

    /// Why it might not sync by itself if the cluster deviated now. None: it will.
    fn pause(&self, manager: &Manager, lookup: Lookup, now: Time) -> Option<Pause>;

    /// The manager above a suspended one that will resume it.
    fn resumed_by(&self, _manager: &Manager, _lookup: Lookup) -> Option<Key> {
        None
    }

    /// Whether a sync removes the fields of this entry of `managedFields`, which is another client's.
    fn takes_over(&self, _manager: &Manager, _entry: &Value) -> bool {
        false
    }

    /// Whether a sync corrects this deviation of the object.
    fn corrects(&self, manager: &Manager, object: &Value, deviation: Deviation) -> bool;

    /// The fields of the object, as JSON pointers, whose differences the manager is told to ignore. A rule that is not understood gives none.
    fn ignored(&self, manager: &Manager, object: &Value) -> Vec<String>;

    /// Whether the manager's deletion takes the object along.
    fn takes_along(&self, manager: &Manager, object: &Value) -> bool;
}

/// A manager as an object names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name {
    /// An empty namespace stands for the one in which the tool is installed.
    pub key: Key,
    /// It is in a label that other programs set too, so it says nothing if no such manager exists.
    pub is_ambiguous: bool,
}

/// An object in a manager's status.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Listed {
    pub group: String,
    pub kind: String,
    pub namespace: String,
    pub name: String,
    /// False if the source no longer has it.
    pub is_wanted: bool,
}

impl Listed {
    /// Argo CD may give a cluster-scoped object its destination's namespace.
    pub fn is(&self, object: &Value) -> bool {
        let metadata = &object["metadata"];
        let namespace = text(&metadata["namespace"]);
        self.name == text(&metadata["name"])
            && self.kind == text(&object["kind"])
            && self.group == group_of(object)
            && (namespace.is_empty() || self.namespace == namespace)
    }

    /// None if its kind is not served.
    pub fn key(&self, catalog: &Catalog) -> Option<Key> {
        let mut kinds = catalog.stored();
        let kind = kinds.find(|it| it.kind == self.kind && it.group == self.group)?;
        let namespace = if kind.namespaced { &self.namespace } else { "" };
        Some(Key::new(kind.resource(), namespace, &self.name))
    }
}

/// How the cluster differs from a manager's source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Deviation {
    Changed,
    Missing,
    /// The object exists, and the source does not have it.
    Extra,
}

/// Why a manager does not correct a deviation now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pause {
    Suspended,
    /// It syncs only when somebody tells it to.
    Manual,
    SyncWindow,
    /// It did not apply its objects at its last attempt, is not syncing, and knows no newer revision. It may succeed at any time.
    LastAttemptFailed,
    /// It does not heal, and has synced all that it knows of.
    NextCommit,
}

impl Pause {
    /// Whether the manager would not even apply a new revision, or an edit of its spec.
    pub fn is_hold(self) -> bool {
        matches!(self, Self::Suspended | Self::Manual | Self::SyncWindow)
    }
}

pub(crate) fn group_of(object: &Value) -> &str {
    let version = text(&object["apiVersion"]);
    version.split_once('/').map_or("", |(group, _)| group)
}

pub(crate) fn annotation<'a>(object: &'a Value, name: &str) -> &'a str {
    text(&object["metadata"]["annotations"][name])
}

pub(crate) fn label<'a>(object: &'a Value, name: &str) -> &'a str {
    text(&object["metadata"]["labels"][name])
}
