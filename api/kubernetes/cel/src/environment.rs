//! What an expression may refer to besides the function libraries.

use super::schema::Schema;
use super::typing::Type;
use std::sync::Arc;

#[derive(Clone, Debug, Default)]
pub struct Environment {
    pub(super) variables: Vec<Variable>,
    /// `Object{…}`, `JSONPatch{…}` and `jsonpatch.escapeKey`, for mutating admission policies.
    pub patches: bool,
    /// `cel.bind`, for device selectors.
    pub bindings: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Variable {
    pub name: &'static str,
    pub ty: Type,
    pub schema: Option<Arc<Schema>>,
}

impl Environment {
    /// Declares a variable. Its schema, if it has one, gives the sizes for cost estimates.
    /// An evaluation gets the values in the order of the declarations.
    pub fn declare(mut self, name: &'static str, ty: Type, schema: Option<Arc<Schema>>) -> Self {
        self.variables.push(Variable { name, ty, schema });
        self
    }

    pub(super) fn slot(&self, name: &str) -> Option<usize> {
        let mut variables = self.variables.iter();
        variables.position(|variable| variable.name == name)
    }
}
