//! The world: the cache of all objects that the reconcilers share, with its indexes.
//!
//! The maps are persistent, so a round reads a clone on its own thread while further events are folded. Building the world from a view
//! and folding every event give the same result. Indexes that are hot or shared are built in; controllers declare the others.

mod cached_object;
mod delta;
mod device_slice;
mod index;
mod json;
mod meta;
mod name_hash;
mod node;
mod node_images;
mod node_match;
mod node_readiness;
mod node_use;
mod placements;
mod pod;
mod pod_volumes;
mod readings;
pub mod resource;
pub mod selector_index;
pub mod set_aside;
mod topology;

pub use cached_object::{CachedObject, TypedView};
pub use delta::{Delta, WorldChange};
pub use device_slice::{Capacity, CounterSet, DeviceAmounts, DeviceSlice};
pub use index::Index;
pub use json::rfc3339;
pub use meta::{Meta, Owner};
pub use name_hash::name_hash;
pub use node::{ClaimSupport, Node, Taint};
pub use node_images::{ImageCounts, ImageId, NodeImages};
pub use node_match::term_holds;
pub use node_readiness::NodeReadiness;
pub use node_use::{NodeUse, PortUse, weight_of};
pub use placements::{NodeCount, Placements};
pub use pod::{HostPort, Pod, PodTemplate};
pub use pod_volumes::{DiskKind, InlineDisk, PODS_BY_CLAIM, PodClaim};
pub use topology::{PodSelector, PodTerm, TermKind, Topology};
pub use types::pod::{NodeTerm, PodPhase, PreferredTerm};
pub use types::resources::Resources;
pub use types::toleration::Toleration;

use eventstore::NODE_BINDS;
use eventstore::{Calendar, Event, EventKind, Key, Object, Session, Text, Time, View};
use imbl::{OrdMap, OrdSet};
use index::Indexes;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;
use uuid::Uuid;

/// The hidden resource of the reconcilers' configuration.
const CONFIG_RESOURCE: &str = eventstore::Hidden::Reconcilers.name();

#[derive(Clone, Debug, Default, PartialEq)]
pub struct World {
    /// Of the last event folded.
    pub revision: u64,
    /// The format level.
    pub level: u32,
    /// The steps of calendar time up to the revision.
    pub calendar: Arc<Calendar>,
    objects: OrdMap<Key, Arc<CachedObject>>,
    sessions: OrdMap<Text, Session>,
    by_uid: OrdMap<Uuid, Arc<CachedObject>>,
    /// (owner's uid, dependent), for every owner reference.
    dependents: OrdSet<(Uuid, Key)>,
    /// (node, pod): bound pods, finished ones too.
    bound: OrdSet<(Text, Key)>,
    /// What the pods bound to a node ask of it.
    uses: OrdMap<Text, Arc<NodeUse>>,
    placements: Placements,
    images: ImageCounts,
    /// The revision of a node's `~binds` key: see `binds_key`.
    binds: OrdMap<Text, u64>,
    /// The revision of `eventstore::restore_fence`.
    pub restore_fence: Option<u64>,
    /// The reconcilers' stored configuration: see `config_key`.
    config: Option<Arc<Object>>,
    /// By the uid of their autoscaler.
    readings: OrdMap<Uuid, Arc<Object>>,
    /// By the uid of their object.
    death_records: OrdMap<Uuid, set_aside::Record>,
    readiness: NodeReadiness,
    declared: Indexes,
}

impl World {
    /// The world at a view, with the declared indexes that it maintains from then on.
    pub fn from_view(view: &View, indexes: &[Index]) -> Self {
        let sessions = view.sessions();
        let sessions = sessions.map(|(node, session)| (node.clone(), session.clone()));
        let mut world = Self::without_objects(view.revision, view.level, sessions, indexes);
        world.calendar = Arc::new(view.settings.calendar.clone());
        view.objects().for_each(|object| world.load(object));
        world
    }

    /// The start of a world at a revision. `load` adds the objects that existed then.
    pub fn without_objects(
        revision: u64,
        level: u32,
        sessions: impl IntoIterator<Item = (Text, Session)>,
        indexes: &[Index],
    ) -> Self {
        Self {
            revision,
            level,
            sessions: sessions.into_iter().collect(),
            declared: Indexes::new(indexes),
            ..Self::default()
        }
    }

    /// Adds an object that existed at the world's revision.
    pub fn load(&mut self, object: &Arc<Object>) {
        if object.key.hidden() {
            self.set_hidden(&object.key, Some(object));
        } else {
            self.set(&object.key, Some(object));
        }
    }

    /// Removes an object that did not exist at the world's revision.
    pub fn unload(&mut self, key: &Key) {
        if key.hidden() {
            self.set_hidden(key, None);
        } else {
            self.set(key, None);
        }
    }

    /// Whether the world keeps anything of this resource's objects. It ignores most hidden resources.
    pub fn reads(resource: &str) -> bool {
        !resource.starts_with('~')
            || [
                NODE_BINDS,
                CONFIG_RESOURCE,
                readings::READINGS,
                set_aside::RESOURCE,
                eventstore::Hidden::Restores.name(),
            ]
            .contains(&resource)
    }

    /// The key of the reconcilers' configuration, which the leader writes before its first round.
    pub fn config_key() -> Key {
        Key::new(CONFIG_RESOURCE, "", "config")
    }

    /// The stored configuration, which `Config::read` decodes.
    pub fn config(&self) -> Option<&Arc<Object>> {
        self.config.as_ref()
    }

    /// Folds an event and returns its changes in order.
    pub fn fold(&mut self, event: &Event) -> Vec<WorldChange> {
        let changes = self.fold_state(event);
        for change in &changes {
            if let WorldChange::Session { node, .. } = change {
                self.update_readiness(node);
            }
        }
        changes
    }

    fn fold_state(&mut self, event: &Event) -> Vec<WorldChange> {
        self.revision = event.revision();
        let clock = self.calendar.clock_at(self.revision, event.envelope.time);
        match &event.envelope.happened {
            EventKind::Objects(_) => {
                let mut readings = Vec::new();
                for folded in event.objects.iter().filter(|folded| folded.key.hidden()) {
                    self.set_hidden(&folded.key, folded.after.as_ref());
                    readings.extend(self.reading_change(folded));
                }
                let objects = event.objects.iter().filter(|folded| !folded.key.hidden());
                let changes = objects.map(|folded| {
                    let (before, after) = self.set(&folded.key, folded.after.as_ref());
                    WorldChange::Object(Delta {
                        key: folded.key.clone(),
                        revision: folded.revision,
                        is_first: folded.revision == event.envelope.first,
                        before,
                        after,
                    })
                });
                changes.chain(readings).collect()
            }
            EventKind::SessionOpened { node, server } => {
                let session = Session {
                    server: server.clone(),
                    epoch: event.revision(),
                    opened: clock,
                    lost: None,
                };
                self.sessions.insert(node.clone(), session);
                vec![WorldChange::Session {
                    node: node.clone(),
                    revision: event.revision(),
                }]
            }
            EventKind::SessionLost { node, epoch } => {
                if let Some(session) = self
                    .sessions
                    .get_mut(node)
                    .filter(|session| session.epoch == *epoch)
                {
                    session.lost = Some(clock);
                }
                vec![WorldChange::Session {
                    node: node.clone(),
                    revision: event.revision(),
                }]
            }
            EventKind::Restored { .. } => {
                let ended = std::mem::take(&mut self.sessions).into_iter();
                let changes = ended.map(|(node, _)| WorldChange::Session {
                    node,
                    revision: event.revision(),
                });
                changes.collect()
            }
            EventKind::Bootstrapped { level, .. } | EventKind::VersionRaised { level } => {
                self.level = *level;
                Vec::new()
            }
            EventKind::ClockStepped { .. } => {
                Arc::make_mut(&mut self.calendar).fold(&event.envelope);
                Vec::new()
            }
            EventKind::Round(_)
            | EventKind::DigestedRound(..)
            | EventKind::Pruned(_)
            | EventKind::Held { .. }
            | EventKind::Released { .. }
            | EventKind::RetentionSet(_)
            | EventKind::RenewalsExpired { .. } => Vec::new(),
        }
    }

    /// A past time that `holder` stores, moved by the steps of the clock since. Every time-out that starts at a stored time needs this.
    pub fn rebase(&self, time: Time, holder: &CachedObject, now: Time) -> Time {
        self.calendar.rebase(time, &holder.object.stamps, now)
    }

    /// An object's creation time, moved like [`Self::rebase`].
    pub fn created(&self, cached: &CachedObject, now: Time) -> Time {
        self.rebase(cached.object.stamps.created, cached, now)
    }

    pub fn get(&self, key: &Key) -> Option<&Arc<CachedObject>> {
        self.objects.get(key)
    }

    /// All of a resource in the order of namespace, then name; of one namespace if one is named.
    pub fn list<'a>(
        &'a self,
        resource: &'a str,
        namespace: Option<&'a str>,
    ) -> impl Iterator<Item = &'a Arc<CachedObject>> + 'a {
        let from = Key::new(resource, namespace.unwrap_or(""), "");
        self.objects
            .range(from..)
            .take_while(move |(key, _)| {
                &*key.resource == resource
                    && namespace.is_none_or(|namespace| &*key.namespace == namespace)
            })
            .map(|(_, cached)| cached)
    }

    /// Every object, in the order of keys.
    pub fn objects(&self) -> impl Iterator<Item = &Arc<CachedObject>> {
        self.objects.values()
    }

    /// The objects whose keys follow this one, in order.
    pub fn objects_after(&self, key: Key) -> impl Iterator<Item = &Arc<CachedObject>> {
        let range = self.objects.range((Excluded(key), Unbounded));
        range.map(|(_, cached)| cached)
    }

    /// The object with this uid.
    pub fn of_uid(&self, uid: Uuid) -> Option<&Arc<CachedObject>> {
        self.by_uid.get(&uid)
    }

    /// The controlling owner of an object, if it exists and is cluster-scoped or in the object's namespace.
    pub fn controller_of(&self, dependent: &CachedObject) -> Option<&Arc<CachedObject>> {
        self.of_uid(dependent.meta.controller_uid()?)
            .filter(|owner| owner.may_own(dependent))
    }

    /// The objects that have this key in a declared index, in the order of their keys.
    ///
    /// # Panics
    /// If the world was built without the index.
    pub fn lookup<'a>(
        &'a self,
        index: &Index,
        index_key: &str,
    ) -> impl Iterator<Item = &'a Arc<CachedObject>> + use<'a> {
        let wanted = Text::from(index_key);
        self.declared
            .range(index, wanted.clone())
            .take_while(move |(index_key, _)| *index_key == wanted)
            .filter_map(|(_, key)| self.objects.get(key))
    }

    /// Like `lookup`, for every index key that starts with `prefix`. Yields (index key, object) in that order.
    pub fn lookup_prefix<'a>(
        &'a self,
        index: &Index,
        prefix: &str,
    ) -> impl Iterator<Item = (&'a Text, &'a Arc<CachedObject>)> + use<'a> {
        let prefix = Text::from(prefix);
        self.declared
            .range(index, prefix.clone())
            .take_while(move |(index_key, _)| index_key.starts_with(&*prefix))
            .filter_map(|(index_key, key)| Some((index_key, self.objects.get(key)?)))
    }

    /// Every object in a namespace, in the order of keys. Costs two seeks for each resource that has objects.
    pub fn in_namespace<'a>(
        &'a self,
        namespace: &'a str,
    ) -> impl Iterator<Item = &'a Arc<CachedObject>> + 'a {
        let resource_after = |resource: &str| {
            // No resource name contains NUL, so this key sorts between one resource and the next.
            let from = Key::new(format!("{resource}\0"), "", "");
            let (key, _) = self.objects.range(from..).next()?;
            Some(&*key.resource)
        };
        std::iter::successors(resource_after(""), move |resource| resource_after(resource))
            .flat_map(move |resource| self.list(resource, Some(namespace)))
    }

    pub fn session(&self, node: &str) -> Option<&Session> {
        self.sessions.get(node)
    }

    /// What names this uid as an owner.
    pub fn dependents(&self, owner: Uuid) -> impl Iterator<Item = &Arc<CachedObject>> {
        self.dependents
            .range((owner, Key::new("", "", ""))..)
            .take_while(move |(uid, _)| *uid == owner)
            .filter_map(|(_, key)| self.objects.get(key))
    }

    /// What has this uid as its controller, of one resource.
    pub fn controlled<'a>(
        &'a self,
        owner: Uuid,
        resource: &'a str,
    ) -> impl Iterator<Item = &'a Arc<CachedObject>> + 'a {
        self.dependents
            .range((owner, Key::new(resource, "", ""))..)
            .take_while(move |(uid, key)| *uid == owner && &*key.resource == resource)
            .filter_map(|(_, key)| self.objects.get(key))
            .filter(move |cached| cached.meta.controller_uid() == Some(owner))
    }

    /// The keys of the pods bound to a node.
    pub fn pod_keys_on(&self, node: &str) -> Vec<Key> {
        let pods = self.pods_on(node);
        pods.map(|(cached, _)| cached.object.key.clone()).collect()
    }

    /// The pods bound to a node.
    pub fn pods_on<'a>(
        &'a self,
        node: &'a str,
    ) -> impl Iterator<Item = (&'a Arc<CachedObject>, &'a Pod)> + 'a {
        self.bound
            .range((Text::from(node), Key::new("", "", ""))..)
            .take_while(move |(bound_to, _)| &**bound_to == node)
            .filter_map(|(_, key)| self.pod(key))
    }

    /// What the pods bound to a node ask of it; None when there are none.
    pub fn node_use(&self, node: &str) -> Option<&Arc<NodeUse>> {
        self.uses.get(node)
    }

    pub fn placements(&self) -> &Placements {
        &self.placements
    }

    pub fn images(&self) -> &ImageCounts {
        &self.images
    }

    pub fn pod(&self, key: &Key) -> Option<(&Arc<CachedObject>, &Pod)> {
        let cached = self.objects.get(key)?;
        match &cached.view {
            TypedView::Pod(pod) => Some((cached, pod)),
            _ => None,
        }
    }

    pub fn node(&self, name: &str) -> Option<(&Arc<CachedObject>, &Node)> {
        let cached = self.objects.get(&Key::new(resource::NODES, "", name))?;
        Some((cached, cached.node()?))
    }

    /// Every readable Node, in the order of names.
    pub fn nodes(&self) -> impl Iterator<Item = (&Arc<CachedObject>, &Node)> {
        self.list(resource::NODES, None)
            .filter_map(|cached| Some((cached, cached.node()?)))
    }

    pub fn readiness(&self) -> &NodeReadiness {
        &self.readiness
    }

    /// The key that every bind by others writes, for a node.
    pub fn binds_key(node: &str) -> Key {
        Key::new(NODE_BINDS, "", node)
    }

    /// Its revision; None when nobody but the scheduler ever bound a pod there.
    pub fn binds(&self, node: &str) -> Option<u64> {
        self.binds.get(node).copied()
    }

    /// Whether new objects may be made in a namespace.
    pub fn namespace_is_active(&self, name: &str) -> bool {
        self.objects
            .get(&Key::namespace_object(name))
            .is_some_and(|cached| !cached.object.is_terminating())
    }

    /// Puts or removes an object, and keeps every index in step. The typed views before and after.
    fn set(
        &mut self,
        key: &Key,
        object: Option<&Arc<Object>>,
    ) -> (Option<Arc<CachedObject>>, Option<Arc<CachedObject>>) {
        let before = self.objects.get(key).cloned();
        let after = object.map(|object| {
            if let Some(before) = &before {
                return Arc::new(before.read_next(object));
            }
            let mut after = CachedObject::read(object);
            // Generated names put an owner's dependents next to each other.
            let neighbors = [self.objects.get_prev(key), self.objects.get_next(key)];
            for (_, neighbor) in neighbors.into_iter().flatten() {
                after.share_with(neighbor);
            }
            Arc::new(after)
        });
        if !before
            .as_ref()
            .zip(after.as_ref())
            .is_some_and(|(before, after)| before.is_indexed_like(after))
        {
            before.iter().for_each(|before| self.unindex(before));
            after.iter().for_each(|after| self.index(after));
        }
        match &after {
            Some(after) => {
                self.objects.insert(key.clone(), after.clone());
                self.by_uid.insert(after.object.uid(), after.clone());
            }
            None => {
                self.objects.remove(key);
            }
        }
        self.declared.update(key, after.as_deref());
        self.placements.update(before.as_deref(), after.as_deref());
        self.images.update(before.as_deref(), after.as_deref());
        if &*key.resource == resource::NODES {
            self.update_readiness(&key.name);
        }
        (before, after)
    }

    fn update_readiness(&mut self, name: &Text) {
        let node = self
            .objects
            .get(&Key::new(resource::NODES, "", name.clone()));
        self.readiness
            .update(name, node.map(|node| &**node), self.sessions.get(name));
    }

    fn set_hidden(&mut self, key: &Key, object: Option<&Arc<Object>>) {
        self.set_reading(key, object);
        self.set_death_record(key, object);
        if key.resource == CONFIG_RESOURCE {
            self.config = object.cloned();
        }
        if key.resource == eventstore::Hidden::Restores.name() {
            self.restore_fence = object.map(|it| it.revision());
        }
        if &*key.resource != NODE_BINDS {
            return;
        }
        match object {
            Some(object) => self.binds.insert(key.name.clone(), object.revision()),
            None => self.binds.remove(&key.name),
        };
    }

    fn index(&mut self, cached: &Arc<CachedObject>) {
        let key = &cached.object.key;
        for owner in cached.meta.owner_uids() {
            self.dependents.insert((owner, key.clone()));
        }
        if let Some(pod) = cached.pod()
            && let Some(node) = &pod.node
        {
            self.bound.insert((node.clone(), key.clone()));
            if !pod.finished() {
                Arc::make_mut(self.uses.entry(node.clone()).or_default()).add(pod);
            }
        }
    }

    fn unindex(&mut self, cached: &Arc<CachedObject>) {
        let key = &cached.object.key;
        self.by_uid.remove(&cached.object.uid());
        for owner in cached.meta.owner_uids() {
            self.dependents.remove(&(owner, key.clone()));
        }
        if let TypedView::Pod(pod) = &cached.view
            && let Some(node) = &pod.node
        {
            self.bound.remove(&(node.clone(), key.clone()));
            let left = self
                .uses
                .get_mut(node)
                .filter(|_| !pod.finished())
                .map(|used| {
                    Arc::make_mut(used).subtract(pod);
                    used.pods
                });
            if left == Some(0) {
                self.uses.remove(node);
            }
        }
    }
}

#[cfg(test)]
impl World {
    /// A world of these objects, for unit tests.
    pub(crate) fn of(objects: &[(Key, serde_json::Value)], indexes: &[Index]) -> Self {
        let mut world = Self::from_view(&View::default(), indexes);
        for ((key, json), revision) in objects.iter().zip(1..) {
            let stamps = eventstore::Stamps {
                uid: Uuid::from_u128(revision.into()),
                revision,
                created: Time::default(),
                deletion: None,
            };
            let body = eventstore::Body::cut(json).unwrap();
            let object = Object::stamp(key.clone(), &body, stamps, eventstore::Salt::default());
            world.set(key, Some(&Arc::new(object)));
        }
        world
    }
}
