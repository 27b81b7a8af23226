//! [`Kind`]: a handle to one resource in one version.

use super::column::Column;
use super::resource::{Resource, Version, in_group};
use super::subresource::Subresource;
use super::webhook::Conversions;
use schema::{Reference, Schema};
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

/// One resource in one of its versions. Cheap to clone. It dereferences to the [`Resource`].
#[derive(Clone)]
pub struct Kind {
    shared: Arc<Shared>,
    /// An index into the resource's versions.
    version: usize,
    access: Access,
}

/// How a handle gets the conversions that need a webhook.
#[derive(Clone)]
pub(super) enum Access {
    /// It does not: the catalog's handles belong to no request.
    Catalog,
    Request(Arc<Conversions>),
    /// It does without, and stores objects in its own version.
    Pinned,
}

struct Shared {
    resource: Resource,
    /// The index of the storage version.
    storage: usize,
    /// The kind's schema in each version.
    schemas: Vec<Reference>,
}

/// Why a [`Resource`] is inconsistent in itself. `resource` is its name in the store.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ResourceError {
    #[error(
        "the {field} of {resource} is invalid: {name:?}; use only letters, digits, '-' and, in a group, '.'"
    )]
    InvalidName {
        resource: String,
        field: &'static str,
        name: String,
    },
    #[error(
        "the storage version {version:?} of {resource} is not one of its versions; add it, or store another version"
    )]
    NoStorageVersion { resource: String, version: String },
    #[error("{resource} lists version {version} twice")]
    DuplicateVersion { resource: String, version: String },
    #[error(
        "version {version} of {resource} has no schema for kind {kind}; build its schemas with the same group, version and kind"
    )]
    NoSchema {
        resource: String,
        version: String,
        kind: String,
    },
}

impl Kind {
    /// Checks a resource and returns it in its storage version.
    pub fn new(resource: Resource) -> Result<Self, ResourceError> {
        check_names(&resource)?;
        let position = |name: &str| {
            resource
                .versions
                .iter()
                .position(|version| version.name == name)
        };
        let storage =
            position(&resource.storage_version).ok_or_else(|| ResourceError::NoStorageVersion {
                resource: resource.resource(),
                version: resource.storage_version.clone(),
            })?;
        let mut schemas = Vec::new();
        for (index, version) in resource.versions.iter().enumerate() {
            if position(&version.name) != Some(index) {
                return Err(ResourceError::DuplicateVersion {
                    resource: resource.resource(),
                    version: version.name.clone(),
                });
            }
            let schema =
                version
                    .schemas
                    .reference_to(&resource.group, &version.name, &resource.kind);
            schemas.push(schema.cloned().ok_or_else(|| ResourceError::NoSchema {
                resource: resource.resource(),
                version: version.name.clone(),
                kind: resource.kind.clone(),
            })?);
        }
        Ok(Self {
            shared: Arc::new(Shared {
                resource,
                storage,
                schemas,
            }),
            version: storage,
            access: Access::Catalog,
        })
    }

    /// `v1`
    pub fn version(&self) -> &str {
        &self.own().name
    }

    /// `apps/v1`, or `v1` in the core group.
    pub fn api_version(&self) -> String {
        in_group(&self.group, self.version())
    }

    pub fn is_served(&self) -> bool {
        self.own().served
    }

    pub fn schema(&self) -> &Schema {
        self.shared.schemas[self.version].schema()
    }

    /// The schema of the kind's list.
    pub fn list_schema(&self) -> Option<&Schema> {
        let package = self.schema().name.strip_suffix(&self.kind)?;
        let name = format!("{package}{}", self.list_kind());
        self.own().schemas.get(&name)
    }

    /// `PodList`, or a CustomResourceDefinition's `listKind`.
    pub fn list_kind(&self) -> String {
        match self.schema().definition() {
            Some(definition) => definition.list_kind.clone(),
            None => format!("{}List", self.kind),
        }
    }

    /// True if a CustomResourceDefinition defines it.
    pub fn is_custom(&self) -> bool {
        self.schema().definition().is_some()
    }

    pub fn deprecation_warning(&self) -> Option<&str> {
        self.own().deprecation_warning.as_deref()
    }

    pub fn columns(&self) -> &[Column] {
        &self.own().columns
    }

    pub fn subresources(&self) -> &[Subresource] {
        &self.own().subresources
    }

    pub fn has(&self, subresource: Subresource) -> bool {
        self.subresources().contains(&subresource)
    }

    /// The fields that a field selector may name besides metadata.name and metadata.namespace.
    pub fn selectable(&self) -> &[String] {
        &self.own().selectable
    }

    /// The same resource in its storage version.
    pub fn storage(&self) -> Self {
        match &self.alias {
            Some(alias) => alias.of.clone(),
            None => self.at(self.shared.storage),
        }
    }

    /// The same resource in another version, served or not.
    pub fn in_version(&self, name: &str) -> Option<Self> {
        self.all_versions().find(|kind| kind.version() == name)
    }

    /// The same by an object's `apiVersion`.
    pub fn in_api_version(&self, api_version: &str) -> Option<Self> {
        self.all_versions()
            .find(|kind| kind.has_api_version(api_version))
    }

    pub fn all_versions(&self) -> impl Iterator<Item = Self> {
        (0..self.versions.len()).map(|index| self.at(index))
    }

    /// True if both come from one registration of a resource. A resource that was removed and registered again is another.
    pub fn is_same_resource(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared)
    }

    pub(super) fn has_api_version(&self, api_version: &str) -> bool {
        super::resource::split_group(api_version) == (&self.group, self.version())
    }

    fn own(&self) -> &Version {
        &self.versions[self.version]
    }

    fn at(&self, version: usize) -> Self {
        Self {
            shared: self.shared.clone(),
            version,
            access: self.access.clone(),
        }
    }

    pub(super) fn access(&self) -> &Access {
        &self.access
    }

    pub(super) fn with_access(&self, access: Access) -> Self {
        Self {
            access,
            ..self.clone()
        }
    }
}

/// These names become parts of URLs and of store keys.
fn check_names(resource: &Resource) -> Result<(), ResourceError> {
    let is_word = |name: &str| {
        !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
    };
    let group = &resource.group;
    let bad_group =
        (!group.is_empty() && !group.split('.').all(is_word)).then_some(("group", group));
    let mut words = [
        ("kind", &resource.kind),
        ("plural", &resource.plural),
        ("singular", &resource.singular),
    ]
    .into_iter()
    .chain(resource.short_names.iter().map(|name| ("short name", name)))
    .chain(
        resource
            .versions
            .iter()
            .map(|version| ("version", &version.name)),
    );
    match bad_group.or_else(|| words.find(|(_, name)| !is_word(name))) {
        None => Ok(()),
        Some((field, name)) => Err(ResourceError::InvalidName {
            resource: resource.resource(),
            field,
            name: name.clone(),
        }),
    }
}

impl Deref for Kind {
    type Target = Resource;

    fn deref(&self) -> &Resource {
        &self.shared.resource
    }
}

impl fmt::Debug for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, Kind={}", self.api_version(), self.kind)
    }
}
