//! The schema of one version of a CustomResourceDefinition: what the generic engine must know beyond the fields.

use super::structural::Node;
use super::{Schema, SchemaError, SchemaSet};
use serde_json::Value;
use std::sync::OnceLock;

/// The settings of one version of a CustomResourceDefinition.
#[derive(Clone, Debug, Default)]
pub struct Definition {
    pub list_kind: String,
    /// The version has the status subresource.
    pub has_status: bool,
    pub scale: Option<ScalePaths>,
    /// `spec.color`
    pub selectable: Vec<String>,
    /// Objects may have been stored under another schema: an earlier one, or that of another version.
    pub may_be_outdated: bool,
}

/// Where the scale subresource finds its values: `.spec.replicas`.
#[derive(Clone, Debug)]
pub struct ScalePaths {
    pub spec_replicas: String,
    pub status_replicas: String,
    pub label_selector: Option<String>,
}

#[derive(Debug)]
pub(super) struct Defined {
    definition: Definition,
    /// Compiled on first use, because most installed definitions have no objects.
    node: OnceLock<Node>,
}

impl SchemaSet {
    /// Like [`Self::from_openapi`], but objects are decoded as custom resources: pruned, and left to validation for their types.
    pub fn from_definition(
        group_version_kind: [&str; 3],
        openapi: &Value,
        definition: Definition,
    ) -> Result<Self, SchemaError> {
        let set = Self::compile(group_version_kind, Some(&definition), openapi)?;
        let [group, version, kind] = group_version_kind;
        if let Some(schema) = set.of_kind(group, version, kind) {
            let node = OnceLock::new();
            schema
                .defined
                .get_or_init(|| Box::new(Defined { definition, node }));
        }
        Ok(set)
    }
}

impl Schema {
    /// None unless a CustomResourceDefinition defines the kind.
    pub fn definition(&self) -> Option<&Definition> {
        self.defined.get().map(|defined| &defined.definition)
    }

    /// The structural schema of a CustomResourceDefinition's kind.
    pub fn structural(&self) -> Option<&Node> {
        let compile = || Node::root(&self.source().unwrap_or_default());
        Some(self.defined.get()?.node.get_or_init(compile))
    }

    /// False if [`Self::normalize_stored`] changes no stored object, so that their bytes need not be parsed.
    pub fn normalizes_stored(&self) -> bool {
        self.definition().is_some_and(|own| own.may_be_outdated)
    }

    /// Prunes and defaults a custom resource that was stored in this version. Returns false if nothing changed.
    pub fn normalize_stored(&self, object: &mut Value) -> bool {
        match self.structural() {
            Some(node) if self.normalizes_stored() => {
                let pruned = node.prune(object).changed;
                node.apply_defaults(object) || pruned
            }
            _ => false,
        }
    }
}
