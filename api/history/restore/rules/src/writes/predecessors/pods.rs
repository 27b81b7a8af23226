//! Finds the pods that may be writing to lasting storage, with their owners, and tells which of them are being deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use admission::write::Overlay;
use eventstore::{Expectation, Expected, Key, Object, PODS};
use serde_json::Value;
use types::conditions;
use types::deletion::ORPHAN;
use types::json::{items, text};
use types::pod::Pod;
use types::pod::storage::Storage;

use super::super::observed::NODES;
use super::workload::{DAEMON_SETS, lasting_storage, stops_pods};
use crate::finalizers;
use crate::hold::{Hold, Shutdown};
use crate::inputs::Inputs;
use crate::step::{Action, Step};
use past::Moment;
use past::Read;
use past::owners::{self, MAX_ANCESTORS, Owner};

/// After a grace period, a node has this long to kill the pod and to report that.
const CONFIRMATION_MS: i64 = 10_000;

pub struct WritingPod {
    pub object: Arc<Object>,
    pub labels: Value,
    pub storage: Vec<Storage>,
    /// Its owner, that object's owner, and so on: at most `MAX_ANCESTORS`.
    pub ancestors: Vec<Rc<Ancestor>>,
    /// It is terminating, or will be although the plan is applied.
    pub is_being_deleted: bool,
    /// The last of its ancestors, or a pod without any, is being deleted or wants no pods.
    pub has_ended: bool,
}

pub struct Ancestor {
    pub key: Key,
    /// Its last version. Null if history has none.
    pub object: Value,
    /// Its version before the plan. None if it is gone.
    pub live: Option<Arc<Object>>,
    /// The garbage collector or a controller deletes the pods below it, although the plan is applied.
    deletes_pods: bool,
}

impl WritingPod {
    /// The last of its ancestors, or the pod itself.
    pub fn root(&self) -> &Key {
        self.ancestors.last().map_or(&self.object.key, |it| &it.key)
    }

    /// Whether the key is its own, or that of an ancestor.
    pub fn belongs_to(&self, key: &Key) -> bool {
        self.object.key == *key || self.ancestors.iter().any(|it| it.key == *key)
    }

    pub fn node(&self) -> Key {
        Key::new(NODES, "", self.object.node.clone())
    }

    pub fn hold(&self, inputs: &Inputs, workload: &Key, storage: &Storage) -> Hold {
        let node = self.node();
        Hold {
            workload: workload.clone(),
            pod: self.object.key.clone(),
            storage: storage.clone(),
            shutdown: self.shutdown(inputs, &node),
            node,
        }
    }

    /// For a pod that stays: these fail if its deletion, or that of an owner below `workload`, begins before the plan is applied.
    pub fn expectations(&self, workload: &Key) -> Vec<Expectation> {
        let below = self.ancestors.iter().take_while(|it| it.key != *workload);
        let owners = below
            .filter_map(|it| it.live.as_ref())
            .map(|owner| Expectation {
                key: owner.key.clone(),
                is: Expected::Revision(owner.revision()),
            });
        let own = Expectation {
            key: self.object.key.clone(),
            is: Expected::NotTerminating,
        };
        owners.chain([own]).collect()
    }

    fn shutdown(&self, inputs: &Inputs, node: &Key) -> Shutdown {
        let is_lost = match inputs.view.get(node) {
            Some(node) => conditions::find(&node.to_value()["status"], "Ready")
                .is_some_and(|ready| ready["status"] == "Unknown"),
            None => !inputs.is_unrecorded(node),
        };
        if is_lost {
            return Shutdown::NodeLost;
        }

        let Some(deletion) = self.object.stamps.deletion else {
            return Shutdown::NotBegun;
        };
        let overdue_at = deletion.at.plus_ms(CONFIRMATION_MS);
        if inputs.env.now >= overdue_at {
            return Shutdown::Overdue;
        }
        Shutdown::UnderWay { overdue_at }
    }
}

/// Reads each namespace and each owner once.
pub struct Finder<'a> {
    inputs: &'a Inputs<'a>,
    /// The view with the plan's steps.
    after: Overlay,
    /// What those steps delete. The overlay does not show that an object becomes terminating.
    deleted: BTreeSet<Key>,
    namespaces: BTreeMap<String, Rc<[WritingPod]>>,
    /// By key and uid.
    ancestors: BTreeMap<(Key, String), Rc<Ancestor>>,
}

impl<'a> Finder<'a> {
    pub fn new(inputs: &'a Inputs<'a>, after: Overlay, steps: &[Step]) -> Self {
        let deletions = steps.iter().filter(|step| step.action == Action::Delete);
        Self {
            inputs,
            after,
            deleted: deletions.map(|step| step.key.clone()).collect(),
            namespaces: BTreeMap::new(),
            ancestors: BTreeMap::new(),
        }
    }

    /// An empty name stands for all namespaces. More pods than a `Moment` lists are an error.
    pub fn in_namespace(&mut self, namespace: &str) -> Read<Rc<[WritingPod]>> {
        if let Some(known) = self.namespaces.get(namespace) {
            return Ok(known.clone());
        }

        let now = Moment::now(self.inputs.view.clone());
        let mut found = Vec::new();
        for pod in now.list(PODS, Some(namespace).filter(|name| !name.is_empty()))? {
            found.extend(self.writing_pod(pod)?);
        }

        let found: Rc<[WritingPod]> = found.into();
        self.namespaces.insert(namespace.to_owned(), found.clone());
        Ok(found)
    }

    fn writing_pod(&mut self, object: Arc<Object>) -> Read<Option<WritingPod>> {
        // A deletion by force says that the pod no longer runs, even if a finalizer keeps its object.
        let is_forced = object.stamps.deletion.is_some_and(|it| it.grace_s <= 0);
        if object.node.is_empty() || is_forced {
            return Ok(None);
        }
        // The plan may give it another owner.
        let planned = self.after.get(&object.key);
        let value = planned.unwrap_or(&object).to_value();
        if matches!(text(&value["status"]["phase"]), "Succeeded" | "Failed") {
            return Ok(None);
        }

        let storage = Pod::parse(&value).map_or_default(lasting_storage);
        if storage.is_empty() {
            return Ok(None);
        }
        let ancestors = self.ancestors_of(&value)?;
        if ancestors.iter().any(|it| it.key.resource == DAEMON_SETS) {
            return Ok(None);
        }

        let is_being_deleted = object.is_terminating()
            || self.deleted.contains(&object.key)
            || ancestors.iter().any(|it| it.deletes_pods);
        let root = ancestors.last();
        let has_ended = root.map_or(is_being_deleted, |it| it.deletes_pods);
        Ok(Some(WritingPod {
            labels: value["metadata"]["labels"].clone(),
            object,
            storage,
            ancestors,
            is_being_deleted,
            has_ended,
        }))
    }

    fn ancestors_of(&mut self, pod: &Value) -> Read<Vec<Rc<Ancestor>>> {
        let mut ancestors: Vec<Rc<Ancestor>> = Vec::new();
        while ancestors.len() < MAX_ANCESTORS {
            let dependent = ancestors.last().map_or(pod, |it| &it.object);
            match self.owner_of(dependent)? {
                Some(owner) => ancestors.push(owner),
                None => break,
            }
        }
        Ok(ancestors)
    }

    /// An owner that keeps the object if there is one, and preferably its controller. None also if the kind of an owner is not served,
    /// because the garbage collector then keeps the object.
    fn owner_of(&mut self, dependent: &Value) -> Read<Option<Rc<Ancestor>>> {
        let mut references = Vec::from_iter(items(&dependent["metadata"]["ownerReferences"]));
        references.sort_by_key(|reference| reference["controller"] != true);

        let mut first = None;
        for reference in references.into_iter().take(MAX_ANCESTORS) {
            let Some(owner) = owners::resolve(self.inputs.catalog, dependent, reference) else {
                return Ok(first.filter(|it: &Rc<Ancestor>| it.live.is_some()));
            };
            let ancestor = self.ancestor(&owner)?;
            if !ancestor.deletes_pods {
                return Ok(Some(ancestor));
            }
            first.get_or_insert(ancestor);
        }
        Ok(first)
    }

    fn ancestor(&mut self, owner: &Owner) -> Read<Rc<Ancestor>> {
        let id = (owner.key.clone(), owner.uid.to_owned());
        if let Some(known) = self.ancestors.get(&id) {
            return Ok(known.clone());
        }

        let key = &owner.key;
        let is_owner = |object: &&Arc<Object>| object.uid().to_string() == owner.uid;
        let live = self.inputs.view.get(key).filter(is_owner).cloned();
        let planned = self.after.get(key).filter(is_owner).cloned();
        let is_collected = match &planned {
            Some(planned) => {
                (planned.is_terminating() || self.deleted.contains(key))
                    && !finalizers::all(planned).contains(&ORPHAN.into())
            }
            None => !self.inputs.is_unrecorded(key),
        };
        // A controller may have acted on the live version before the plan changes it.
        let mut versions = live.iter().chain(&planned);
        let is_stopped = versions.any(|it| stops_pods(key, &it.to_value()));

        let last = match planned.or_else(|| live.clone()) {
            Some(last) => Some(last),
            None => self.inputs.reader.newest(key, u64::MAX, |version| {
                version.record.hash.is_some() && version.record.uid.to_string() == owner.uid
            })?,
        };
        let ancestor = Rc::new(Ancestor {
            key: key.clone(),
            object: last.map_or_default(|it| it.to_value()),
            live,
            deletes_pods: is_collected || is_stopped,
        });
        self.ancestors.insert(id, ancestor.clone());
        Ok(ancestor)
    }
}
