//! Triggers: a controller's declaration of the changes that enqueue its keys, after kube-rs' `Controller`.
//!
//! A trigger is the only place where a controller sees a change, and it can only name keys. The world it is given includes the change.

use crate::world::{CachedObject, Delta, World, resource};
use eventstore::{Key, Text};
use std::sync::Arc;

type Mapping = Box<dyn Fn(&Delta, &World) -> Vec<Key> + Send + Sync>;
type SessionMapping = Box<dyn Fn(&Text, &World) -> Vec<Key> + Send + Sync>;
type Predicate = Box<dyn Fn(&Delta, &World) -> bool + Send + Sync>;
type ObjectFilter = Box<dyn Fn(&CachedObject, &World) -> bool + Send + Sync>;

/// All triggers of one controller. For one change they fire in the order of their declaration.
///
/// Wherever a resource is named, `resource::ANY` stands for every resource.
pub struct Triggers {
    /// The resource whose objects are the controller's keys.
    primary: &'static str,
    only: Option<ObjectFilter>,
    objects: Vec<Trigger>,
    sessions: Vec<SessionMapping>,
}

struct Trigger {
    resource: &'static str,
    target: Target,
    when: Vec<Predicate>,
}

enum Target {
    Itself,
    Controller,
    Mapped(Mapping),
}

impl Triggers {
    /// The controller reconciles objects of this resource: a change enqueues the changed object, and a new leader enqueues them all.
    pub fn for_resource(resource: &'static str) -> Self {
        let triggers = Self {
            primary: resource,
            only: None,
            objects: Vec::new(),
            sessions: Vec::new(),
        };
        triggers.with(resource, Target::Itself)
    }

    /// Narrows `for_resource`, for changes and for a new leader alike, to the objects that exist and pass the filter.
    #[must_use]
    pub fn only(
        mut self,
        filter: impl Fn(&CachedObject, &World) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.only = Some(Box::new(filter));
        self
    }

    /// A change of an object of this resource enqueues its controlling owner, before and after the change, if that owner exists and is
    /// of the resource given to `for_resource`.
    #[must_use]
    pub fn owns(self, resource: &'static str) -> Self {
        self.with(resource, Target::Controller)
    }

    /// A change of an object of this resource enqueues the keys that `mapping` returns.
    #[must_use]
    pub fn watches(
        self,
        resource: &'static str,
        mapping: impl Fn(&Delta, &World) -> Vec<Key> + Send + Sync + 'static,
    ) -> Self {
        self.with(resource, Target::Mapped(Box::new(mapping)))
    }

    /// The preceding `for_resource`, `owns` or `watches` fires only for changes that pass the predicate.
    #[must_use]
    pub fn when(
        mut self,
        predicate: impl Fn(&Delta, &World) -> bool + Send + Sync + 'static,
    ) -> Self {
        let last = self.objects.last_mut();
        let last = last.expect("for_resource declares the first trigger");
        last.when.push(Box::new(predicate));
        self
    }

    /// When a node's session is opened or lost, enqueues the keys that `mapping` returns for the node's name.
    #[must_use]
    pub fn watches_sessions(
        mut self,
        mapping: impl Fn(&Text, &World) -> Vec<Key> + Send + Sync + 'static,
    ) -> Self {
        self.sessions.push(Box::new(mapping));
        self
    }

    fn with(mut self, resource: &'static str, target: Target) -> Self {
        self.objects.push(Trigger {
            resource,
            target,
            when: Vec::new(),
        });
        self
    }

    /// The resource of each object trigger. `fire` takes a position in this sequence.
    pub(super) fn resources(&self) -> impl Iterator<Item = &'static str> {
        self.objects.iter().map(|trigger| trigger.resource)
    }

    /// The keys that one trigger enqueues for a change of its resource.
    pub(super) fn fire(&self, position: usize, delta: &Delta, world: &World) -> Vec<Key> {
        let trigger = &self.objects[position];
        if !trigger.when.iter().all(|passes| passes(delta, world)) {
            return Vec::new();
        }
        match &trigger.target {
            Target::Itself => {
                let wanted = self.only.as_ref().is_none_or(|only| {
                    let after = delta.after.as_ref();
                    after.is_some_and(|after| only(after, world))
                });
                Vec::from_iter(wanted.then(|| delta.key.clone()))
            }
            Target::Controller => delta
                .versions()
                .filter_map(|cached| world.controller_of(cached))
                .map(|owner| &owner.object.key)
                .filter(|owner| self.primary == resource::ANY || owner.resource == self.primary)
                .cloned()
                .collect(),
            Target::Mapped(mapping) => mapping(delta, world),
        }
    }

    pub(super) fn fire_session(&self, node: &Text, world: &World) -> Vec<Key> {
        let mappings = self.sessions.iter();
        mappings.flat_map(|mapping| mapping(node, world)).collect()
    }

    /// Whether the object is one of the controller's keys.
    pub(super) fn selects(&self, cached: &CachedObject, world: &World) -> bool {
        self.is_primary(cached) && self.only.as_ref().is_none_or(|only| only(cached, world))
    }

    /// The objects of the controller's resource that follow a key, or all of them.
    pub(super) fn objects_after<'a>(
        &'a self,
        world: &'a World,
        after: Option<Key>,
    ) -> impl Iterator<Item = &'a Arc<CachedObject>> {
        let after = after.unwrap_or_else(|| match self.primary {
            resource::ANY => Key::new("", "", ""),
            primary => Key::new(primary, "", ""),
        });
        world
            .objects_after(after)
            .take_while(|cached| self.is_primary(cached))
    }

    fn is_primary(&self, cached: &CachedObject) -> bool {
        self.primary == resource::ANY || cached.object.key.resource == self.primary
    }
}
