//! All objects that a cluster's own database holds, at one revision.

use super::client::{Source, SourceError};
use super::discovery::discover;
use super::resource::{DEFINITIONS, Pages, Resource};
use eventstore::{Key, LEASES, Object};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use types::json::{items, text};

/// Events may be in an etcd of their own, whose revisions are unrelated.
const EVENTS: &str = "events";

#[derive(Default)]
pub struct Snapshot {
    pub revision: u64,
    pub objects: BTreeMap<Key, Object>,
}

impl Snapshot {
    /// Fails unless it is complete. Aggregated APIs keep their own objects, and are left out.
    pub async fn take(source: &Source) -> Result<Self, SourceError> {
        let services = source
            .get("/apis/apiregistration.k8s.io/v1/apiservices")
            .await?;
        let aggregated = items(&services["items"])
            .iter()
            .filter(|it| it["spec"]["service"].is_object());
        let aggregated = BTreeSet::from_iter(aggregated.map(|it| text(&it["spec"]["group"])));
        let found = discover(source, true).await?;
        if let Some((group, error)) = found
            .failed_groups
            .iter()
            .find(|(group, _)| !aggregated.contains(group.as_str()))
        {
            return Err(SourceError::new(format!(
                "failed to discover the API group {group}: {error}"
            )));
        }
        let version =
            text(&source.get("/api/v1/namespaces?limit=1").await?["metadata"]["resourceVersion"])
                .to_owned();
        let revision = version.parse().map_err(|_| {
            SourceError::new(format!("the resourceVersion {version:?} is not a number"))
        })?;
        let mut snapshot = Self {
            revision,
            objects: BTreeMap::new(),
        };
        for resource in found.resources.values().chain(&found.other_versions) {
            if resource
                .name
                .split_once('/')
                .is_some_and(|(group, _)| aggregated.contains(group))
            {
                continue;
            }
            let mut pages = Pages {
                version: if resource.name == EVENTS {
                    String::new()
                } else {
                    version.clone()
                },
                token: None,
            };
            let failed =
                |error| SourceError::new(format!("failed to list {}: {error}", resource.name));
            while let Some(page) = resource
                .next_page(source, &mut pages, Resource::read)
                .await
                .map_err(failed)?
            {
                snapshot.objects.extend(
                    page.into_iter()
                        .map(|(object, _)| (object.key.clone(), object)),
                );
            }
        }
        if let Some(resource) = snapshot
            .custom_resources()
            .iter()
            .find(|it| !found.resources.contains_key(*it))
        {
            return Err(SourceError::new(format!(
                "the objects of {resource} cannot be read, because it is not served; serve a version, or delete its definition"
            )));
        }
        Ok(snapshot)
    }

    pub(crate) fn list(&self, resource: &'static str) -> impl Iterator<Item = (&Key, Value)> {
        let objects = self
            .objects
            .range(Key::new(resource, "", "")..)
            .take_while(move |(key, _)| key.resource == resource);
        objects.map(|(key, object)| (key, object.to_value()))
    }

    /// Null if it does not exist.
    pub(crate) fn get(&self, resource: &str, namespace: &str, name: &str) -> Value {
        self.objects
            .get(&Key::new(resource, namespace, name))
            .map_or_default(Object::to_value)
    }

    pub fn custom_resources(&self) -> BTreeSet<String> {
        let names = self
            .objects
            .keys()
            .filter(|key| key.resource == DEFINITIONS)
            .filter_map(|key| key.name.split_once('.'));
        names
            .map(|(plural, group)| format!("{group}/{plural}"))
            .collect()
    }

    /// What a copy of this snapshot would lose. Statuses, Events and Leases do not count, because their writers repeat them.
    pub fn changes_until<'a>(&'a self, later: &'a Self) -> BTreeSet<&'a Key> {
        let desired = |object: &Object| {
            let mut value = object.to_value();
            value["status"].take();
            value["metadata"]["managedFields"].take();
            value
        };
        let keys = self
            .objects
            .keys()
            .chain(later.objects.keys())
            .filter(|key| !matches!(&*key.resource, EVENTS | LEASES));
        keys.filter(|key| {
            let (old, new) = (self.objects.get(key), later.objects.get(key));
            old != new && old.map(desired) != new.map(desired)
        })
        .collect()
    }

    #[cfg(test)]
    pub(crate) fn of(objects: impl IntoIterator<Item = (&'static str, Value)>) -> Self {
        let objects = objects
            .into_iter()
            .map(|(resource, value)| super::object_of(resource, &value).unwrap());
        Self {
            revision: 1,
            objects: objects.map(|it| (it.key.clone(), it)).collect(),
        }
    }
}
