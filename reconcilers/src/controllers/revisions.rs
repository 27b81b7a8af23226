//! The ControllerRevisions of a StatefulSet or a DaemonSet: one for each pod template that it has had.
//!
//! A revision's `data` is the strategic merge patch that `kubectl rollout undo` sends. A template that comes back reuses its revision.

use super::claim::Ownership;
use super::fingerprint::{Fingerprint, template_of};
use crate::runtime::change::{self, absent, active_namespace, controller_reference, unchanged};
use crate::runtime::{Draft, Triggers};
use crate::world::{CachedObject, Delta, Index, World, resource};
use eventstore::{Intent, Key, Text};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use types::json::ensure_map;

/// How much of its owner's name a revision's name keeps.
const MAX_PREFIX: usize = 223;
/// How many names are tried in one decision. The next decision goes on from the last one.
const MAX_COLLISIONS: usize = 100;
/// How many old revisions one decision deletes.
const MAX_PRUNED: usize = 100;
const DEFAULT_HISTORY_LIMIT: i32 = 10;

/// Revisions by their controller and their template, so that a decision does not parse old templates.
const BY_TEMPLATE: Index = Index {
    resource: resource::CONTROLLER_REVISIONS,
    name: "template",
    keys: |revision| {
        let owner = revision.meta.controller();
        let owner = owner.filter(|owner| matches!(&*owner.kind, "StatefulSet" | "DaemonSet"));
        let key = |uid| fingerprint(revision).index_key(uid);
        Vec::from_iter(owner.and_then(|owner| owner.uid).map(key))
    },
};

/// How one kind keeps its revisions.
#[derive(Clone, Copy, Debug)]
pub struct Revisions {
    pub owners: &'static str,
    /// The revision's label that holds its hash.
    pub hash_label: &'static str,
    /// Whether pods refer to a revision by its name, and not by its hash.
    pub by_name: bool,
}

/// One owner's revisions. An id is what a pod's label holds: the revision's name or hash.
#[derive(Debug)]
pub struct History {
    /// (id, revision), lowest number first.
    revisions: Vec<(Text, Arc<CachedObject>)>,
    /// The id of the owner's template.
    pub latest: Text,
    /// All ids that stand for the owner's template.
    equal: BTreeSet<Text>,
    /// For `status.collisionCount`.
    pub collisions: Option<i64>,
    /// Creates the template's revision, or gives it the highest number.
    pub draft: Option<Draft>,
}

impl Revisions {
    pub fn ownership(self) -> Ownership {
        Ownership {
            owners: self.owners,
            dependents: resource::CONTROLLER_REVISIONS,
            adoptable: |revision| !revision.object.is_terminating(),
        }
    }

    pub fn indexes(self) -> Vec<Index> {
        [self.ownership().indexes(), vec![BY_TEMPLATE]].concat()
    }

    /// Adds the triggers on revisions.
    pub fn watch(self, triggers: Triggers) -> Triggers {
        let triggers = triggers.owns(resource::CONTROLLER_REVISIONS);
        triggers.watches(resource::CONTROLLER_REVISIONS, move |delta, world| {
            let mut keys = self.ownership().adopters(delta, world);
            keys.extend(self.namesake(delta, world));
            keys
        })
    }

    /// The owner that may be waiting for a revision's name to become free.
    fn namesake(self, delta: &Delta, world: &World) -> Option<Key> {
        let (name, _) = delta.key.name.rsplit_once('-')?;
        let key = Key::new(self.owners, delta.key.namespace.clone(), name);
        world.get(&key).is_some().then_some(key)
    }

    /// `object` is the JSON of `owner`, and `held` are the revisions that it has claimed.
    pub fn history(
        self,
        world: &World,
        owner: &CachedObject,
        object: &Value,
        mut held: Vec<Arc<CachedObject>>,
    ) -> History {
        held.sort_by_cached_key(|revision| number(revision));
        let template = Fingerprint::of(&template_of(object));
        let found = world.lookup(&BY_TEMPLATE, &template.index_key(owner.object.uid()));
        let found = BTreeSet::from_iter(found.map(|revision| &revision.object.key));
        let (equal, others): (Vec<_>, Vec<_>) = held
            .iter()
            .partition(|revision| found.contains(&revision.object.key));
        let next = others
            .last()
            .map_or(0, |last| number(last))
            .saturating_add(1);
        let stored_collisions = object["status"]["collisionCount"].as_i64();
        let (key, hash, collisions) = name_for(world, owner, template, stored_collisions);
        let own_id = if self.by_name {
            key.name.clone()
        } else {
            Text::from(&*hash)
        };
        let mut history = History {
            revisions: held.iter().map(|it| (self.id(it), it.clone())).collect(),
            latest: own_id.clone(),
            // Pods keep this id when their revision is deleted or replaced by a copy.
            equal: equal.iter().map(|it| self.id(it)).chain([own_id]).collect(),
            collisions: stored_collisions,
            draft: None,
        };
        if let Some(latest) = equal.last() {
            history.latest = self.id(latest);
            history.draft = (number(latest) < next).then(|| renumber(owner, latest, next));
        } else {
            history.collisions = collisions;
            let is_free = world.get(&key).is_none();
            history.draft = is_free.then(|| self.create(owner, object, &key, &hash, next));
        }
        history
    }

    fn id(self, revision: &CachedObject) -> Text {
        let hash = revision.meta.labels.get(self.hash_label);
        let hash = hash.filter(|_| !self.by_name);
        hash.unwrap_or(&revision.object.key.name).clone()
    }

    fn create(
        self,
        owner: &CachedObject,
        object: &Value,
        key: &Key,
        hash: &str,
        number: i64,
    ) -> Draft {
        let mut template = object["spec"]["template"].clone();
        let mut labels = template["metadata"]["labels"].clone();
        ensure_map(&mut labels).insert(self.hash_label.into(), json!(hash));
        ensure_map(&mut template).insert("$patch".into(), json!("replace"));
        // kubectl compares these bytes with its own encoding to tell whether a rollback changes anything.
        template.sort_all_objects();
        let mut metadata = json!({
            "name": &*key.name, "namespace": &*key.namespace, "labels": labels, "ownerReferences": [controller_reference(owner)],
        });
        if let Some(annotations) = object["metadata"].get("annotations") {
            metadata["annotations"] = annotations.clone();
        }
        let revision = json!({
            "kind": "ControllerRevision", "apiVersion": "apps/v1", "metadata": metadata,
            "data": { "spec": { "template": template } }, "revision": number,
        });
        Draft {
            intent: Intent::Reconcile {
                what: format!("record the template as revision {number}").into(),
            },
            expectations: vec![
                absent(key),
                unchanged(owner),
                active_namespace(&key.namespace),
            ],
            writes: vec![change::create(key, revision)],
        }
    }
}

impl History {
    /// Whether a pod with this id has the owner's template.
    pub fn is_latest(&self, id: &str) -> bool {
        self.equal.contains(id)
    }

    pub fn contains(&self, id: &str) -> bool {
        self.revisions.iter().any(|(own, _)| own == id)
    }

    pub fn weight(&self, id: &str) -> usize {
        let found = self.revisions.iter().find(|(own, _)| own == id);
        found.map_or(0, |(_, revision)| revision.weight())
    }

    /// The pod template that a revision recorded.
    pub fn template(&self, id: &str) -> Option<Value> {
        let (_, revision) = self.revisions.iter().find(|(own, _)| own == id)?;
        let mut object = revision.object.to_value();
        Some(object.pointer_mut("/data/spec/template")?.take())
    }

    /// Deletes the oldest revisions, so that `limit` remain besides the latest and those in use. A negative limit keeps all.
    pub fn prune(&self, limit: Option<i32>, in_use: &BTreeSet<&str>) -> Vec<Draft> {
        let Ok(limit) = usize::try_from(limit.unwrap_or(DEFAULT_HISTORY_LIMIT)) else {
            return Vec::new();
        };
        let unused = self.revisions.iter().filter(|(id, revision)| {
            *id != self.latest && !in_use.contains(&**id) && !revision.object.is_terminating()
        });
        let excess = unused.clone().count().saturating_sub(limit);
        let delete = |(_, revision): &(Text, Arc<CachedObject>)| Draft {
            intent: Intent::Reconcile {
                what: format!(
                    "delete revision {}: over the history limit",
                    number(revision)
                )
                .into(),
            },
            expectations: vec![unchanged(revision)],
            writes: vec![change::delete(revision)],
        };
        unused.take(excess.min(MAX_PRUNED)).map(delete).collect()
    }
}

/// The key and hash of a template's revision, and the collision count that gives them.
///
/// A revision of the same template whose controller is gone is no collision: it is about to be collected, and its name is used again.
fn name_for(
    world: &World,
    owner: &CachedObject,
    template: Fingerprint,
    mut collisions: Option<i64>,
) -> (Key, String, Option<i64>) {
    let owner_key = &owner.object.key;
    let prefix: String = owner_key.name.chars().take(MAX_PREFIX).collect();
    let name = |collisions: Option<i64>| {
        let hash = template.label(collisions.filter(|count| *count > 0));
        let (namespace, name) = (owner_key.namespace.clone(), format!("{prefix}-{hash}"));
        let key = Key::new(resource::CONTROLLER_REVISIONS, namespace, name);
        (key, hash, collisions)
    };
    let collides = |taken: &Arc<CachedObject>| {
        let controller = world.controller_of(taken);
        controller.is_some_and(|other| other.object.key != *owner_key)
            || fingerprint(taken) != template
    };
    for _ in 0..MAX_COLLISIONS {
        if !world.get(&name(collisions).0).is_some_and(collides) {
            break;
        }
        collisions = Some(collisions.unwrap_or(0) + 1);
    }
    name(collisions)
}

fn renumber(owner: &CachedObject, revision: &CachedObject, next: i64) -> Draft {
    let mut object = revision.object.to_value();
    object["revision"] = json!(next);
    Draft {
        intent: Intent::Reconcile {
            what: format!("reuse revision {} as revision {next}", number(revision)).into(),
        },
        expectations: vec![unchanged(revision), unchanged(owner)],
        writes: vec![change::update(revision, object)],
    }
}

fn number(revision: &CachedObject) -> i64 {
    #[derive(Deserialize)]
    struct Numbered {
        revision: i64,
    }
    let numbered = revision.decode(|json| serde_json::from_slice::<Numbered>(json));
    numbered.map_or(0, |numbered| numbered.revision)
}

fn fingerprint(revision: &CachedObject) -> Fingerprint {
    let mut template = template_of(&revision.object.to_value()["data"]);
    if let Some(fields) = template.as_object_mut() {
        fields.shift_remove("$patch");
    }
    Fingerprint::of(&template)
}
