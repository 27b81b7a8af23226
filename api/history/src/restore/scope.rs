//! Which objects a restore covers: the whole cluster, one namespace with its contents, or one object.
//! If that object has been deleted since, the objects that it owned are covered too.

use super::dependents;
use apiserver::registry::read_at::Moment;
use eventstore::{Key, Object, View};
use kinds::catalog::Catalog;
use kinds::kind::{Kind, Nature};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::error::StatusError;

/// Objects of one resource that a plan compares, on either side.
const MAX_OBJECTS: usize = 200_000;

pub(super) enum Scope {
    Cluster,
    Namespace(String),
    Object {
        key: Key,
        /// None while the object still has its past uid.
        dependents: Option<BTreeSet<Key>>,
    },
}

impl Scope {
    pub fn new(
        catalog: &Catalog,
        namespace: Option<&str>,
        resource: Option<&str>,
        name: Option<&str>,
    ) -> Result<Self, StatusError> {
        let (resource, name) = match (resource, name) {
            (Some(resource), Some(name)) => (resource, name),
            (None, None) => {
                return Ok(namespace.map_or(Self::Cluster, |name| Self::Namespace(name.to_owned())));
            }
            _ => {
                return Err(StatusError::bad_request(
                    "resource and name must be specified together",
                ));
            }
        };
        let kind = catalog
            .by_resource(resource)
            .ok_or_else(|| StatusError::bad_request(format!("unknown resource {resource:?}")))?;
        if kind.nature == Nature::Observed {
            return Err(StatusError::bad_request(format!(
                "{resource} cannot be restored, because they hold observed state rather than desired state"
            )));
        }
        let namespace = match (kind.namespaced, namespace) {
            (false, _) => "",
            (true, Some(namespace)) => namespace,
            (true, None) => {
                return Err(StatusError::bad_request(format!(
                    "{resource} are namespaced; specify a namespace"
                )));
            }
        };
        Ok(Self::Object {
            key: Key::new(kind.resource(), namespace, name),
            dependents: None,
        })
    }

    /// Adds what the named object owned, once the past object is gone from `view`: the garbage collector deletes those with it.
    pub fn add_dependents(
        &mut self,
        catalog: &Catalog,
        past: &Moment,
        view: &View,
    ) -> Result<(), StatusError> {
        if let Self::Object { key, dependents } = self
            && dependents.is_none()
            && let Some(was) = past.get(key)?.filter(|was| !was.is_terminating())
            && view.get(key).is_none_or(|live| live.uid() != was.uid())
        {
            *dependents = Some(dependents::find(catalog, past, &was)?);
        }
        Ok(())
    }

    pub fn names_object(&self, object: &Key) -> bool {
        matches!(self, Self::Object { key, .. } if key == object)
    }

    /// The object or the namespace that the request names.
    pub fn named(&self) -> Option<Key> {
        match self {
            Self::Cluster => None,
            Self::Namespace(name) => Some(Key::namespace_object(name.as_str())),
            Self::Object { key, .. } => Some(key.clone()),
        }
    }

    /// The objects of one kind that are in scope at a moment.
    pub fn objects(
        &self,
        moment: &Moment,
        kind: &Kind,
    ) -> Result<BTreeMap<Key, Arc<Object>>, StatusError> {
        let resource = kind.resource();
        let namespace = match self {
            Self::Cluster => None,
            Self::Namespace(name) if kind.namespaced => Some(name.as_str()),
            Self::Namespace(_) => return get_each(moment, &resource, self.named().iter()),
            Self::Object { key, dependents } => {
                return get_each(moment, &resource, dependents.iter().flatten().chain([key]));
            }
        };
        let chunk = moment.chunk(&resource, namespace, None, MAX_OBJECTS)?;
        if chunk.more {
            return Err(StatusError::bad_request(format!(
                "there are more than {MAX_OBJECTS} {resource}; restore one namespace at a time"
            )));
        }
        let objects = chunk.objects.into_iter();
        Ok(objects.map(|object| (object.key.clone(), object)).collect())
    }
}

/// The objects of one resource among `keys`.
fn get_each<'a>(
    moment: &Moment,
    resource: &str,
    keys: impl Iterator<Item = &'a Key>,
) -> Result<BTreeMap<Key, Arc<Object>>, StatusError> {
    let mut objects = BTreeMap::new();
    for key in keys.filter(|key| *key.resource == *resource) {
        objects.extend(moment.get(key)?.map(|object| (key.clone(), object)));
    }
    Ok(objects)
}
