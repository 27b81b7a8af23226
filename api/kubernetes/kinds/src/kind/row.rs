//! How built-in kinds are written: one `const` row each.

use super::alias::Alias;
use super::column::Column;
use super::conversion::Conversion;
use super::handle::Kind;
use super::hooks::Hooks;
use super::resource::{ALL_VERBS, NameRule, Nature, Propagation, Resource, Version};
use super::subresource::Subresource;
use schema::SchemaSet;
use serde_json::Value;
use std::sync::Arc;

/// Gets an object and the wanted version.
type Convert = fn(Value, &str) -> Value;

/// A built-in resource. [`Resource`] and [`Version`] document the fields.
#[derive(Clone, Copy, Debug)]
pub struct KindRow {
    pub group: &'static str,
    /// The storage version.
    pub version: &'static str,
    /// Further served versions. They have the same columns, subresources and hooks.
    pub other_versions: &'static [&'static str],
    pub convert: Option<Convert>,
    pub alias: Option<fn() -> Alias>,
    pub deprecation_warning: Option<&'static str>,
    pub kind: &'static str,
    pub plural: &'static str,
    pub singular: &'static str,
    pub short_names: &'static [&'static str],
    pub categories: &'static [&'static str],
    pub namespaced: bool,
    pub nature: Nature,
    pub verbs: &'static [&'static str],
    pub subresources: &'static [Subresource],
    /// The schema's name in the OpenAPI documents: `io.k8s.api.apps.v1.Deployment`.
    pub schema: &'static str,
    pub name_rule: NameRule,
    pub columns: &'static [Column],
    pub selectable: &'static [&'static str],
    pub put_creates: bool,
    pub unconditional_update: bool,
    pub default_propagation: Propagation,
    pub returns_deleted: bool,
    pub generation: bool,
    pub hooks: Hooks,
}

/// A kind that is answered and never stored: reviews, and what stands in a body alone.
#[derive(Clone, Copy, Debug)]
pub struct VirtualKind {
    pub group: &'static str,
    pub version: &'static str,
    pub kind: &'static str,
    pub plural: &'static str,
    pub singular: &'static str,
    pub namespaced: bool,
}

impl KindRow {
    /// A row to start from: namespaced desired state with all verbs, a subdomain's name and no code of its own.
    pub const DEFAULT: Self = Self {
        group: "",
        version: "v1",
        other_versions: &[],
        convert: None,
        alias: None,
        deprecation_warning: None,
        kind: "",
        plural: "",
        singular: "",
        short_names: &[],
        categories: &[],
        namespaced: true,
        nature: Nature::Desired,
        verbs: ALL_VERBS,
        subresources: &[],
        schema: "",
        name_rule: NameRule::Subdomain,
        columns: &[],
        selectable: &[],
        put_creates: false,
        unconditional_update: true,
        default_propagation: Propagation::Background,
        returns_deleted: false,
        generation: false,
        hooks: Hooks::NONE,
    };

    pub fn to_resource(&self) -> Resource {
        let owned = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
        let version = |name: &&str| Version {
            columns: self.columns.to_vec(),
            subresources: self.subresources.to_vec(),
            selectable: owned(self.selectable),
            deprecation_warning: self.deprecation_warning.map(str::to_owned),
            ..Version::new(name, SchemaSet::builtin().clone())
        };
        let versions = std::iter::once(&self.version).chain(self.other_versions);
        Resource {
            definition: None,
            group: self.group.to_owned(),
            kind: self.kind.to_owned(),
            plural: self.plural.to_owned(),
            singular: self.singular.to_owned(),
            short_names: owned(self.short_names),
            categories: owned(self.categories),
            namespaced: self.namespaced,
            nature: self.nature,
            verbs: owned(self.verbs),
            name_rule: self.name_rule,
            put_creates: self.put_creates,
            unconditional_update: self.unconditional_update,
            default_propagation: self.default_propagation,
            returns_deleted: self.returns_deleted,
            generation: self.generation,
            storage_version: self.version.to_owned(),
            versions: versions.map(version).collect(),
            strategy: Arc::new(self.hooks),
            conversion: self.convert.map_or(Conversion::None, |convert| {
                Conversion::function(move |object, _, wanted| Ok(convert(object, wanted)))
            }),
            alias: self.alias.map(|alias| alias()),
        }
    }

    /// A handle that belongs to no catalog, for tests of one kind.
    pub fn to_kind(&self) -> Kind {
        Kind::new(self.to_resource())
            .expect("a built-in row is valid: the catalog's tests read them all")
    }
}
