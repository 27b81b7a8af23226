//! Which objects a restore covers: the whole cluster, one namespace with its contents, or one object.

use apiserver::registry::read_at::Moment;
use eventstore::{Key, Object};
use kinds::catalog::Catalog;
use kinds::error::StatusError;
use kinds::kind::{Kind, Nature};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Objects of one resource that a plan compares, on either side.
const MAX_OBJECTS: usize = 200_000;

pub(super) enum Scope {
    Cluster,
    Namespace(String),
    Object(Key),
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
        Ok(Self::Object(Key::new(kind.resource(), namespace, name)))
    }

    /// The object or the namespace that the request names.
    pub fn named(&self) -> Option<Key> {
        match self {
            Self::Cluster => None,
            Self::Namespace(name) => Some(Key::namespace_object(name.as_str())),
            Self::Object(key) => Some(key.clone()),
        }
    }

    /// The objects of one kind that are in scope at a moment.
    pub fn objects(
        &self,
        moment: &Moment,
        kind: &Kind,
    ) -> Result<BTreeMap<Key, Arc<Object>>, StatusError> {
        let resource = kind.resource();
        if let Some(key) = self.named().filter(|key| *key.resource == *resource) {
            let object = moment.get(&key)?;
            return Ok(object.map(|object| (key, object)).into_iter().collect());
        }
        let namespace = match self {
            Self::Cluster => None,
            Self::Namespace(name) if kind.namespaced => Some(name.as_str()),
            Self::Namespace(_) | Self::Object(_) => return Ok(BTreeMap::new()),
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
