//! The catalog: the resources that a cluster serves at one revision.
//!
//! A catalog is an immutable value, shared as `Arc<Catalog>`. Adding or removing a resource gives a new one, so a request that took a
//! catalog sees the same resources until it ends. Discovery and OpenAPI are rendered on first use and cached with the catalog.

mod definitions;
#[cfg(test)]
mod tests;

pub use definitions::Definitions;

#[cfg(test)]
mod reference_tests;

use crate::discovery::Discovery;
use crate::discovery::order::version_key;
use crate::kind::{Kind, Resource, ResourceError, VirtualKind, in_group, split_group};
use crate::openapi::OpenApi;
use crate::resources;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, LazyLock, OnceLock};

#[derive(Debug)]
pub struct Catalog {
    /// Each resource in its storage version, in the order of registration.
    stored: Vec<Kind>,
    /// Each served version of each resource, in the same order.
    served: Vec<Kind>,
    /// By group, then by plural.
    index: BTreeMap<String, BTreeMap<String, Position>>,
    virtual_kinds: &'static [VirtualKind],
    discovery: OnceLock<Discovery>,
    openapi: OnceLock<OpenApi>,
}

/// Where a resource is in `stored` and in `served`.
#[derive(Debug)]
struct Position {
    stored: usize,
    served: Range<usize>,
}

/// Why a resource cannot be added or removed. Resources are named as in the store: `apps/deployments`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CatalogError {
    #[error(transparent)]
    Invalid(#[from] ResourceError),
    #[error(
        "cannot add {resource}: the name {name:?} is already in use by {holder}; choose another name or group"
    )]
    NameConflict {
        resource: String,
        name: String,
        holder: String,
    },
    #[error("cannot remove {resource}: the catalog has no such resource")]
    NotFound { resource: String },
}

impl Catalog {
    /// The catalog of a cluster without custom resources.
    pub fn builtin() -> Arc<Self> {
        static BUILTIN: LazyLock<Arc<Catalog>> = LazyLock::new(|| {
            let stored = resources::rows().map(|row| row.to_kind()).collect();
            Arc::new(Catalog::new(stored, resources::reviews::KINDS))
        });
        BUILTIN.clone()
    }

    fn new(stored: Vec<Kind>, virtual_kinds: &'static [VirtualKind]) -> Self {
        let mut served = Vec::new();
        let mut index: BTreeMap<String, BTreeMap<String, Position>> = BTreeMap::new();
        for (position, kind) in stored.iter().enumerate() {
            let first = served.len();
            served.extend(kind.all_versions().filter(Kind::is_served));
            let position = Position {
                stored: position,
                served: first..served.len(),
            };
            index
                .entry(kind.group.clone())
                .or_default()
                .insert(kind.plural.clone(), position);
        }
        Self {
            stored,
            served,
            index,
            virtual_kinds,
            discovery: OnceLock::new(),
            openapi: OnceLock::new(),
        }
    }

    /// This catalog and one more resource. Within a group, no two resources may share a kind, or a plural, singular or short name.
    pub fn with_resource(&self, resource: Resource) -> Result<Self, CatalogError> {
        let kind = Kind::new(resource)?;
        if let Some((name, plural)) = self.conflict(&kind) {
            return Err(CatalogError::NameConflict {
                resource: kind.resource(),
                name: name.to_owned(),
                holder: in_group(&kind.group, plural),
            });
        }
        let stored = self.stored.iter().cloned().chain([kind]).collect();
        Ok(Self::new(stored, self.virtual_kinds))
    }

    /// This catalog and the kinds of definitions, whose names their controller has checked. One whose path is taken is left out.
    pub fn with_kinds<'a>(&self, kinds: impl Iterator<Item = &'a Kind>) -> Self {
        let is_free = |kind: &&Kind| {
            let is_same = |own: &VirtualKind| own.group == kind.group && own.plural == kind.plural;
            self.position((&kind.group, &kind.plural)).is_none()
                && !self.virtual_kinds.iter().any(is_same)
        };
        let mut stored = self.stored.clone();
        stored.extend(kinds.filter(is_free).cloned());
        Self::new(stored, self.virtual_kinds)
    }

    /// The plural of the resource of `group` that has this kind, or this plural, singular or short name.
    pub fn holder_of(&self, group: &str, name: &str) -> Option<&str> {
        let mut stored = self.stored.iter().filter(|own| own.group == group);
        let mut virtual_kinds = self.virtual_kinds.iter().filter(|own| own.group == group);
        match stored.find(|own| own.kind == name || names(own).any(|word| word == name)) {
            Some(kind) => Some(&kind.plural),
            None => Some(
                virtual_kinds
                    .find(|own| [own.kind, own.plural, own.singular].contains(&name))?
                    .plural,
            ),
        }
    }

    /// This catalog without a resource, named as in the store.
    pub fn without_resource(&self, resource: &str) -> Result<Self, CatalogError> {
        let position =
            self.position(split_group(resource))
                .ok_or_else(|| CatalogError::NotFound {
                    resource: resource.to_owned(),
                })?;
        let mut stored = self.stored.clone();
        stored.remove(position.stored);
        Ok(Self::new(stored, self.virtual_kinds))
    }

    /// Each resource once, in its storage version. Built-in resources come first, in the order of `kubectl api-resources`.
    pub fn stored(&self) -> impl Iterator<Item = &Kind> {
        self.stored.iter().filter(|kind| kind.alias.is_none())
    }

    /// Each served version of each resource.
    pub fn served(&self) -> &[Kind] {
        &self.served
    }

    /// The kind at `/apis/<group>/<version>/…/<plural>`. `""` is the core group.
    pub fn by_plural(&self, group: &str, version: &str, plural: &str) -> Option<&Kind> {
        let versions = &self.served[self.position((group, plural))?.served.clone()];
        versions.iter().find(|kind| kind.version() == version)
    }

    /// The storage version of the resource that the store calls `resource`: `pods`, `apps/deployments`.
    pub fn by_resource(&self, resource: &str) -> Option<&Kind> {
        Some(&self.stored[self.position(split_group(resource))?.stored])
            .filter(|kind| kind.alias.is_none())
    }

    /// The served version of a resource that clients prefer. None if no version is served.
    pub fn preferred(&self, kind: &Kind) -> Option<&Kind> {
        let versions = &self.served[self.position((&kind.group, &kind.plural))?.served.clone()];
        versions.iter().min_by_key(|it| version_key(it.version()))
    }

    /// The served kind of an object's `apiVersion` and `kind`.
    pub fn by_kind(&self, api_version: &str, kind: &str) -> Option<&Kind> {
        let (group, version) = split_group(api_version);
        self.served
            .iter()
            .find(|own| own.kind == kind && own.group == group && own.version() == version)
    }

    /// The kind that a user names on the command line, in any case: `deploy`, `Pod`, `deployments.apps`, `deployments.v1.apps`.
    /// It is in the storage version, unless the word names a version.
    pub fn by_word(&self, word: &str) -> Option<&Kind> {
        let word = word.to_lowercase();
        let (name, qualifier) = match word.split_once('.') {
            Some((name, qualifier)) => (name, Some(qualifier)),
            None => (word.as_str(), None),
        };
        let named = |kind: &&Kind| {
            kind.kind.eq_ignore_ascii_case(name) || names(kind).any(|own| own == name)
        };
        let mut stored = self.stored.iter().filter(named);
        stored
            .find(|kind| qualifier.is_none_or(|group| kind.group == group))
            .map(|kind| kind.alias.as_ref().map_or(kind, |alias| &alias.of))
            .or_else(|| {
                let (version, group) = qualifier?.split_once('.')?;
                let mut served = self.served.iter().filter(named);
                served.find(|kind| kind.version() == version && kind.group == group)
            })
    }

    pub fn virtual_by_plural(
        &self,
        group: &str,
        version: &str,
        plural: &str,
    ) -> Option<&VirtualKind> {
        self.virtual_kinds
            .iter()
            .find(|kind| kind.group == group && kind.version == version && kind.plural == plural)
    }

    /// True if anything is served under this group and version.
    pub fn is_served(&self, group: &str, version: &str) -> bool {
        self.discovery().resources(group, version).is_some()
    }

    /// True if the catalog has the very registration that `kind` came from.
    pub fn contains(&self, kind: &Kind) -> bool {
        self.position((&kind.group, &kind.plural))
            .is_some_and(|position| self.stored[position.stored].is_same_resource(kind))
    }

    pub fn discovery(&self) -> &Discovery {
        self.discovery
            .get_or_init(|| Discovery::new(&self.served, self.virtual_kinds))
    }

    pub fn openapi(&self) -> &OpenApi {
        self.openapi
            .get_or_init(|| OpenApi::new(&self.served, self.virtual_kinds, None))
    }

    /// Takes over the OpenAPI documents that `earlier` has rendered, for the group versions that are unchanged.
    pub fn reuse_openapi(&self, earlier: &Self) {
        if let Some(earlier) = earlier.openapi.get() {
            self.openapi
                .get_or_init(|| OpenApi::new(&self.served, self.virtual_kinds, Some(earlier)));
        }
    }

    fn position(&self, (group, plural): (&str, &str)) -> Option<&Position> {
        self.index.get(group)?.get(plural)
    }

    /// A name of `new` that its group already uses, and the plural of the resource that uses it.
    fn conflict<'a>(&'a self, new: &'a Kind) -> Option<(&'a str, &'a str)> {
        let shared = |kind: &str, taken: &[&str]| {
            let name = names(new).find(|name| taken.contains(name));
            name.or((new.kind == kind).then_some(new.kind.as_str()))
        };
        let mut stored = self.stored.iter().filter(|old| old.group == new.group);
        let mut virtual_kinds = self
            .virtual_kinds
            .iter()
            .filter(|old| old.group == new.group);
        stored
            .find_map(|old| {
                Some((
                    shared(&old.kind, &Vec::from_iter(names(old)))?,
                    old.plural.as_str(),
                ))
            })
            .or_else(|| {
                virtual_kinds.find_map(|old| {
                    Some((shared(old.kind, &[old.plural, old.singular])?, old.plural))
                })
            })
    }
}

/// The plural, the singular and the short names.
fn names(kind: &Kind) -> impl Iterator<Item = &str> {
    [&kind.plural, &kind.singular]
        .into_iter()
        .chain(&kind.short_names)
        .map(String::as_str)
}
