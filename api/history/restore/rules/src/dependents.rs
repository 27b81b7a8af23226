//! Finds the objects that are deleted with another: what it owns, a definition's custom resources, and a namespace's contents.

use eventstore::{Folded, Key, Object, Text};
use kinds::catalog::Catalog;
use past::Moment;
use past::desired::contains;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use types::definition::{DEFINITIONS, resource_of};
use types::error::StatusError;
use types::json::{items, text};
use uuid::Uuid;

/// They tell what happened, and writing them again would not make it so. A signing request also names who sent it.
pub const RECORDS: [&str; 3] = [
    "events",
    "certificates.k8s.io/certificatesigningrequests",
    types::certificates::POD_REQUESTS,
];

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Link {
    Namespace(Text),
    /// The resource of a definition.
    Definition(Text),
    Owner(Uuid),
}

#[derive(Clone)]
pub struct Dependent {
    pub object: Arc<Object>,
    /// The object with which it is deleted.
    pub parent: Key,
    pub link: Link,
}

/// The dependents at one moment. It reads a namespace when it is first asked about.
#[derive(Default)]
pub struct Dependents {
    /// A namespace, `""` for the cluster-scoped objects, or None for all objects.
    loaded: BTreeSet<Option<Text>>,
    objects: BTreeMap<Key, Arc<Object>>,
    linked: BTreeMap<Link, BTreeSet<Key>>,
}

impl Dependents {
    /// The direct and indirect dependents of `root` that are not terminating, each after its parent.
    /// `with_contents`: if `root` is a Namespace, the objects in it count too.
    pub fn of(
        &mut self,
        catalog: &Catalog,
        moment: &Moment,
        root: &Arc<Object>,
        with_contents: bool,
    ) -> Result<Vec<Dependent>, StatusError> {
        let key = &root.key;
        if key.resource == "namespaces" {
            self.load(catalog, moment, Some(key.name.clone()))?;
            self.load(catalog, moment, Some(Text::default()))?;
        } else {
            self.load(
                catalog,
                moment,
                Some(key.namespace.clone()).filter(|name| !name.is_empty()),
            )?;
        }
        let (mut found, mut seen) = (Vec::new(), BTreeSet::from([key]));
        let mut parents = VecDeque::from([root]);
        while let Some(parent) = parents.pop_front() {
            let name = &parent.key.name;
            let container = match &*parent.key.resource {
                "namespaces" if with_contents || parent.key != *key => {
                    Some(Link::Namespace(name.clone()))
                }
                DEFINITIONS => Some(Link::Definition(resource_of(name).into())),
                _ => None,
            };
            for link in container.into_iter().chain([Link::Owner(parent.uid())]) {
                for key in self
                    .linked
                    .get(&link)
                    .into_iter()
                    .flatten()
                    .filter(|key| seen.insert(*key))
                {
                    parents.push_back(&self.objects[key]);
                    found.push(Dependent {
                        object: self.objects[key].clone(),
                        parent: parent.key.clone(),
                        link: link.clone(),
                    });
                }
            }
        }
        Ok(found)
    }

    /// Moves the moment past one change.
    pub fn fold(&mut self, change: &Folded) {
        for link in self
            .objects
            .remove(&change.key)
            .iter()
            .flat_map(|old| links(old))
        {
            self.linked.entry(link).or_default().remove(&change.key);
        }
        if let Some(object) = change.after.as_ref().filter(|_| !change.key.hidden()) {
            self.insert(object);
        }
    }

    fn load(
        &mut self,
        catalog: &Catalog,
        moment: &Moment,
        namespace: Option<Text>,
    ) -> Result<(), StatusError> {
        if self.loaded.contains(&None) || !self.loaded.insert(namespace.clone()) {
            return Ok(());
        }
        for kind in catalog.stored() {
            let resource = kind.resource();
            if RECORDS.contains(&&*resource)
                || moment.has_expired(&resource)
                || namespace
                    .as_ref()
                    .is_some_and(|name| name.is_empty() == kind.namespaced)
            {
                continue;
            }
            moment
                .list(&resource, namespace.as_deref())?
                .iter()
                .for_each(|object| self.insert(object));
        }
        Ok(())
    }

    fn insert(&mut self, object: &Arc<Object>) {
        if !object.is_terminating()
            && !RECORDS.contains(&&*object.key.resource)
            && let Entry::Vacant(entry) = self.objects.entry(object.key.clone())
        {
            entry.insert(object.clone());
            for link in links(object) {
                self.linked
                    .entry(link)
                    .or_default()
                    .insert(object.key.clone());
            }
        }
    }
}

fn links(object: &Object) -> Vec<Link> {
    let key = &object.key;
    let containers = [
        Link::Namespace(key.namespace.clone()),
        Link::Definition(key.resource.clone()),
    ];
    containers
        .into_iter()
        .chain(owner_uids(object).into_iter().map(Link::Owner))
        .collect()
}

pub fn owner_uids(object: &Object) -> Vec<Uuid> {
    if !contains(object, "\"ownerReferences\"") {
        return Vec::new();
    }
    let value = object.to_value();
    let references = items(&value["metadata"]["ownerReferences"]).iter();
    references
        .filter_map(|reference| text(&reference["uid"]).parse().ok())
        .collect()
}
