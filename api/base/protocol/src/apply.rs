//! An atomic apply of a set of manifests.

use crate::open_enum::open_enum;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The manifests to apply as one event.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ApplyRequest {
    /// In any order.
    pub files: Vec<Manifest>,
}

/// A file of objects.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Manifest {
    /// Its name, for messages.
    pub name: String,
    /// YAML documents or JSON.
    pub text: String,
}

/// A successful apply.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ApplyResult {
    /// Its event. Null for a dry run, and if nothing changed.
    pub revision: Option<u64>,
    /// Whether it was a dry run.
    pub dry_run: bool,
    /// In the order of their admission.
    pub objects: Vec<AppliedObject>,
}

open_enum! {
    /// What an apply did to an object.
    ApplyEffect {
        Created = "created",
        Configured = "configured",
        Unchanged = "unchanged",
    }
}

/// An object of an apply.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct AppliedObject {
    /// Its document, as `FILE:LINE`.
    pub source: String,
    /// Empty for the core group.
    pub group: String,
    /// Such as `Deployment`.
    pub kind: String,
    /// Empty for a cluster-scoped object.
    pub namespace: String,
    /// The object's name.
    pub name: String,
    /// What the apply did to it.
    pub result: ApplyEffect,
    /// From validation and admission.
    pub warnings: Vec<String>,
}
