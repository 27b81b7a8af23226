//! `x-kubernetes-validations`: the CEL rules in a CRD's schema.

mod compile;
mod field_path;
mod path;
#[cfg(test)]
mod tests;
mod validate;

use super::program::Program;
use super::schema::Schema;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::error::FieldError;

pub use validate::Violations;

/// All rules of one version of a CRD.
#[derive(Debug, Default)]
pub struct Rules {
    root: Option<Place>,
}

/// A node of the schema that has rules, on itself or below.
#[derive(Debug)]
struct Place {
    schema: Arc<Schema>,
    /// Its `type`, which errors show in place of the value.
    type_name: String,
    rules: Vec<Rule>,
    /// A list's items or a map's values.
    element: Option<Box<Place>>,
    properties: BTreeMap<String, Place>,
}

#[derive(Debug)]
struct Rule {
    program: Program,
    source: String,
    /// Empty if it has none, like `reason` and `field_path`.
    message: String,
    message_expression: Option<(Program, String)>,
    reason: String,
    /// As errors show it: `spec.labels[a]`.
    field_path: String,
    optional_old_self: bool,
}

impl Rules {
    /// Validates and compiles the rules of a structural schema. `path` is the schema's own: `spec.versions[0].schema.openAPIV3Schema`.
    pub fn compile(openapi: &Value, path: &str) -> Result<Self, Vec<FieldError>> {
        compile::compile(openapi, path).map(|root| Self { root })
    }

    pub fn is_empty(&self) -> bool {
        self.root.is_none()
    }

    /// The errors of `check`.
    pub fn validate(&self, old: Option<&Value>, new: &Value) -> Vec<FieldError> {
        self.check(old, new).errors
    }

    /// Evaluates the rules on an object that fits the schema. `old` is the stored object of an update.
    pub fn check(&self, old: Option<&Value>, new: &Value) -> Violations {
        let violations = self.root.as_ref().map(|root| validate::run(root, old, new));
        violations.unwrap_or_default()
    }
}
