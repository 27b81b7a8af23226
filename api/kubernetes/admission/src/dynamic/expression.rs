//! A compiled expression of a policy or a webhook, with Kubernetes' texts for its failures, and match conditions.

use super::Request;
use cel::admission::{Compiler, Role};
use cel::{Budget, Error, Inputs, Program, Scope};
use kinds::kind::{Checked, Kind};
use serde_json::Value;
use std::borrow::Cow;
use types::json::{items, text};

/// The cost limit of all match conditions of one policy or webhook.
const MAX_CONDITIONS_COST: u64 = 2_500_000;

pub(super) struct Expression {
    pub source: String,
    /// A stored expression that does not compile fails each evaluation.
    program: Result<Program, String>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("{0}")]
    Expression(String),
    #[error(
        "validation failed due to running out of cost budget, no further validation rules will be run"
    )]
    Budget,
}

impl Expression {
    pub fn new(compiler: &Compiler, source: &Value, role: Role) -> Self {
        Self {
            source: text(source).to_owned(),
            program: compiler.compile(text(source), role),
        }
    }

    pub fn evaluate<'a>(
        &'a self,
        scope: &mut Scope<'a>,
        budget: &mut Budget,
    ) -> Result<cel::Value<'a>, Failure> {
        let program = self.program.as_ref();
        let program =
            program.map_err(|error| Failure::Expression(format!("compilation error: {error}")))?;
        let value = scope.evaluate(program, budget);
        value.map_err(|error| self.failure(&error))
    }

    pub fn holds<'a>(
        &'a self,
        scope: &mut Scope<'a>,
        budget: &mut Budget,
    ) -> Result<bool, Failure> {
        match self.evaluate(scope, budget)? {
            cel::Value::Bool(holds) => Ok(holds),
            _ => Err(self.failure(&Error::NoOverload)),
        }
    }

    pub fn failure(&self, error: &Error) -> Failure {
        let source = &self.source;
        match error {
            Error::BudgetSpent => Failure::Budget,
            _ => Failure::Expression(format!("expression '{source}' resulted in error: {error}")),
        }
    }
}

/// A request in the version that matched.
pub(super) struct Versioned<'a> {
    request: &'a Request<'a>,
    review: Value,
    pub object: Cow<'a, Value>,
    old: Cow<'a, Value>,
}

impl<'a> Versioned<'a> {
    /// For objects that are converted already.
    pub fn of(request: &'a Request, kind: &Kind, object: &'a Value, old: &'a Value) -> Self {
        Self {
            request,
            review: request.to_value(kind),
            object: Cow::Borrowed(object),
            old: Cow::Borrowed(old),
        }
    }

    pub fn convert(request: &'a Request, kind: &Kind) -> Checked<Self> {
        let mut versioned = Self::of(request, kind, request.object, request.old);
        if kind.group != request.kind.group || kind.version() != request.kind.version() {
            versioned.object = Cow::Owned(request.convert(kind, request.object)?);
            versioned.old = Cow::Owned(request.convert(kind, request.old)?);
        }
        Ok(versioned)
    }

    /// Without a namespace, params and variables.
    pub fn inputs(&self) -> Inputs<'_> {
        Inputs {
            object: &self.object,
            old: &self.old,
            request: &self.review,
            namespace: &Value::Null,
            params: None,
            variables: None,
            requester: self.request.requester,
            access: self.request.access(),
        }
    }
}

/// `matchConditions`. As in Kubernetes they have no variables, and `namespaceObject` is null.
pub(super) struct Conditions {
    expressions: Vec<Expression>,
    has_params: bool,
}

impl Conditions {
    pub fn new(conditions: &Value, has_params: bool) -> Self {
        let compiler = Compiler::new(has_params, false);
        let compile = |one: &Value| Expression::new(&compiler, &one["expression"], Role::Condition);
        Self {
            expressions: items(conditions).iter().map(compile).collect(),
            has_params,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.expressions.is_empty()
    }

    /// One false condition outweighs the errors of the others.
    pub fn hold(&self, versioned: &Versioned, params: &Value) -> Result<bool, String> {
        if self.is_empty() {
            return Ok(true);
        }
        let mut scope = Scope::new(Inputs {
            params: self.has_params.then_some(params),
            ..versioned.inputs()
        });
        let (mut budget, mut errors) = (Budget::new(MAX_CONDITIONS_COST), Vec::new());
        for expression in &self.expressions {
            match expression.holds(&mut scope, &mut budget) {
                Ok(true) => {}
                Ok(false) => return Ok(false),
                Err(Failure::Expression(error)) => errors.push(error),
                Err(spent @ Failure::Budget) => return Err(spent.to_string()),
            }
        }
        match errors.as_slice() {
            [] => Ok(true),
            [one] => Err(one.clone()),
            several => Err(format!("[{}]", several.join(", "))),
        }
    }
}
