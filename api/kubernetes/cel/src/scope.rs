//! The values that the expressions of an admission policy or a webhook share. A policy's variables are evaluated on first use, and once.

use super::access_check::Check;
use super::budget::Budget;
use super::error::{Error, failed};
use super::program::Program;
use super::schema::Schema;
use super::value::{Map, Outcome, Value};
use serde_json::Value as Json;
use std::collections::BTreeMap;
use types::access::{Access, Requester};

/// The levels of evaluation within which a variable may begin. Variables nest on the stack, so this bounds a chain of them.
const MAX_VARIABLE_DEPTH: usize = 128;

/// An entry of a policy's `spec.variables`.
#[derive(Debug)]
pub struct Variable {
    pub name: String,
    pub program: Result<Program, String>,
}

/// An absent object is Null. `params` and `variables` are None if the expressions were compiled without them.
pub struct Inputs<'a> {
    pub object: &'a Json,
    pub old: &'a Json,
    pub request: &'a Json,
    pub namespace: &'a Json,
    pub params: Option<&'a Json>,
    pub variables: Option<&'a [Variable]>,
    pub requester: &'a dyn Requester,
    /// For `authorizer.requestResource`.
    pub access: Access,
}

#[derive(Default)]
pub struct Scope<'a> {
    slots: Vec<Value<'a>>,
    /// Those that the running expression may use. A variable sees only the ones before it.
    variables: &'a [Variable],
    /// By index.
    values: BTreeMap<usize, Outcome<'a>>,
    /// The nodes that are being evaluated.
    pub(super) depth: usize,
}

impl<'a> Scope<'a> {
    pub fn new(inputs: Inputs<'a>) -> Self {
        let untyped = |json: &'a Json| match json {
            Json::Object(fields) => Value::Map(Map::Json(fields, Schema::untyped())),
            _ => Value::Null,
        };
        let objects = [inputs.object, inputs.old, inputs.request, inputs.namespace];
        let mut slots = Vec::from_iter(objects.into_iter().chain(inputs.params).map(untyped));
        slots.extend(inputs.variables.map(|_| Value::Variables));
        slots.push(Check::begin(inputs.requester, None));
        slots.push(Check::begin(inputs.requester, Some(inputs.access)));
        Self {
            slots,
            variables: inputs.variables.unwrap_or_default(),
            ..Self::default()
        }
    }

    /// `program` comes from an `admission::Compiler`.
    pub fn evaluate(&mut self, program: &'a Program, budget: &mut Budget) -> Outcome<'a> {
        budget.begin_expression();
        program.run(self.slots.clone(), self, budget)
    }

    pub(super) fn variable(
        &mut self,
        name: &Value,
        budget: &mut Budget,
    ) -> Result<Option<Value<'a>>, Error> {
        let (visible, Value::String(name)) = (self.variables, name) else {
            return Ok(None);
        };
        budget.charge(visible.len() / 8)?;
        let Some(index) = visible.iter().rposition(|one| one.name == **name) else {
            return Ok(None);
        };
        if let Some(known) = self.values.get(&index) {
            return known.clone().map(Some);
        }
        self.variables = &visible[..index];
        let outcome = self.compute(&visible[index], budget);
        self.variables = visible;
        self.values.insert(index, outcome.clone());
        outcome.map(Some)
    }

    fn compute(&mut self, variable: &'a Variable, budget: &mut Budget) -> Outcome<'a> {
        let fails = |how: &str, why: &dyn std::fmt::Display| {
            let name = &variable.name;
            failed(format!(
                "composited variable {name:?} fails to {how}: {why}"
            ))
        };
        let program = variable.program.as_ref();
        let program = program.map_err(|error| fails("compile", error))?;
        if self.depth > MAX_VARIABLE_DEPTH {
            return Err(fails("evaluate", &"variables are nested too deeply"));
        }
        let outcome = budget.nested(|budget| program.run(self.slots.clone(), self, budget));
        outcome.map_err(|error| match error {
            Error::BudgetSpent => error,
            _ => fails("evaluate", &error),
        })
    }
}
