//! A resource: its names, its versions, its strategy and its conversion.

use super::alias::Alias;
use super::column::{Column, NAME_AND_AGE};
use super::conversion::Conversion;
use super::strategy::{DefaultStrategy, Strategy};
use super::subresource::Subresource;
use schema::SchemaSet;
use std::sync::Arc;
pub use types::deletion::Propagation;

/// All that the generic engine knows of a resource. Built-in kinds and kinds registered at run time have the same description.
#[derive(Clone)]
pub struct Resource {
    /// `""` for the core group.
    pub group: String,
    pub kind: String,
    pub plural: String,
    pub singular: String,
    pub short_names: Vec<String>,
    pub categories: Vec<String>,
    pub namespaced: bool,
    pub nature: Nature,
    pub verbs: Vec<String>,
    /// How the names of its objects are validated.
    pub name_rule: NameRule,
    /// A PUT to a missing name creates the object (Kubernetes: `AllowCreateOnUpdate`).
    pub put_creates: bool,
    /// A PUT without a resourceVersion is allowed (Kubernetes: `AllowUnconditionalUpdate`).
    pub unconditional_update: bool,
    /// The `propagationPolicy` of a DELETE that names none.
    pub default_propagation: Propagation,
    /// An immediate DELETE returns the object instead of a Status (Kubernetes: `ReturnDeletedObject`).
    pub returns_deleted: bool,
    /// `metadata.generation` is maintained: 1 at creation, and bumped by the strategy's `prepare_update`.
    pub generation: bool,
    /// The version in which objects are written. Objects written before it changed stay in their old version.
    pub storage_version: String,
    pub versions: Vec<Version>,
    /// The uid of the CustomResourceDefinition that it was compiled from.
    pub definition: Option<String>,
    pub strategy: Arc<dyn Strategy>,
    pub conversion: Conversion,
    pub alias: Option<Alias>,
}

/// One version of a resource.
#[derive(Clone, Debug)]
pub struct Version {
    /// `v1`, `v2beta1`
    pub name: String,
    /// False for a version that objects may be stored in, but that has no path in the API.
    pub served: bool,
    /// The `Warning` header of every request for a deprecated version.
    pub deprecation_warning: Option<String>,
    /// Holds the kind's schema in this version, and its list's.
    pub schemas: SchemaSet,
    pub columns: Vec<Column>,
    pub subresources: Vec<Subresource>,
    /// The fields that a field selector may name besides metadata.name and metadata.namespace.
    pub selectable: Vec<String>,
}

/// Observed kinds, such as Nodes and EndpointSlices, are usually written by the cluster. A live restore covers only what users wrote of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Nature {
    Desired,
    Observed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameRule {
    /// RFC 1123 subdomain.
    Subdomain,
    /// RFC 1123 label (namespaces, and since 1.36 services).
    Label,
    /// Anything that fits into a path (RBAC).
    PathSegment,
}

/// What most kinds can do.
pub const ALL_VERBS: &[&str] = &[
    "create",
    "delete",
    "deletecollection",
    "get",
    "list",
    "patch",
    "update",
    "watch",
];

impl Resource {
    /// A resource to start from: namespaced desired state with all verbs and no code of its own, stored in its first version.
    pub fn new(group: &str, kind: &str, plural: &str, versions: Vec<Version>) -> Self {
        Self {
            group: group.to_owned(),
            kind: kind.to_owned(),
            plural: plural.to_owned(),
            singular: kind.to_lowercase(),
            short_names: Vec::new(),
            categories: Vec::new(),
            namespaced: true,
            nature: Nature::Desired,
            verbs: ALL_VERBS.iter().map(|verb| (*verb).to_owned()).collect(),
            name_rule: NameRule::Subdomain,
            put_creates: false,
            unconditional_update: true,
            default_propagation: Propagation::Background,
            returns_deleted: false,
            generation: false,
            storage_version: versions.first().map_or_default(|first| first.name.clone()),
            versions,
            definition: None,
            strategy: Arc::new(DefaultStrategy),
            conversion: Conversion::None,
            alias: None,
        }
    }

    /// The resource's name in the store: `apps/deployments`, or `pods` in the core group.
    pub fn resource(&self) -> String {
        match &self.alias {
            Some(alias) => alias.of.resource(),
            None => in_group(&self.group, &self.plural),
        }
    }

    pub fn allows(&self, verb: &str) -> bool {
        self.verbs.iter().any(|own| own == verb)
    }
}

impl Version {
    /// A served version with the columns Name and Age, and no subresources.
    pub fn new(name: &str, schemas: SchemaSet) -> Self {
        Self {
            name: name.to_owned(),
            served: true,
            deprecation_warning: None,
            schemas,
            columns: NAME_AND_AGE.to_vec(),
            subresources: Vec::new(),
            selectable: Vec::new(),
        }
    }
}

/// `group/name`, or `name` in the core group.
pub fn in_group(group: &str, name: &str) -> String {
    if group.is_empty() {
        name.to_owned()
    } else {
        format!("{group}/{name}")
    }
}

/// The inverse of [`in_group`].
pub fn split_group(text: &str) -> (&str, &str) {
    text.rsplit_once('/').unwrap_or(("", text))
}
