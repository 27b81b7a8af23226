//! The match conditions of an authorization webhook. Their variable `request` is the spec of a SubjectAccessReview.

use super::budget::{Budget, MAX_EXPRESSION_COST};
use super::environment::Environment;
use super::program::Program;
use super::schema::Schema;
use super::typing::Type;
use super::value::Value;
use std::sync::LazyLock;

static ENVIRONMENT: LazyLock<Environment> = LazyLock::new(|| {
    let strings = Type::list(Type::STRING);
    let requirement = [("key operator", Type::STRING), ("values", strings.clone())];
    let requirement = Type::object("kubernetes.SelectorRequirement", &requirement);
    let selector = [
        ("rawSelector", Type::STRING),
        ("requirements", Type::list(requirement)),
    ];
    let resource = [
        (
            "namespace verb group version resource subresource name",
            Type::STRING,
        ),
        (
            "fieldSelector",
            Type::object("kubernetes.FieldSelectorAttributes", &selector),
        ),
        (
            "labelSelector",
            Type::object("kubernetes.LabelSelectorAttributes", &selector),
        ),
    ];
    let other = [("path verb", Type::STRING)];
    let fields = [
        (
            "resourceAttributes",
            Type::object("kubernetes.ResourceAttributes", &resource),
        ),
        (
            "nonResourceAttributes",
            Type::object("kubernetes.NonResourceAttributes", &other),
        ),
        ("user uid", Type::STRING),
        ("groups", strings.clone()),
        ("extra", Type::map(Type::STRING, strings)),
    ];
    let request = Type::object("kubernetes.SubjectAccessReviewSpec", &fields);
    Environment::default().declare("request", request, None)
});

#[derive(Debug)]
pub struct Condition {
    expression: String,
    program: Program,
}

impl Condition {
    pub fn compile(expression: &str) -> Result<Self, String> {
        let program = Program::compile(expression, &ENVIRONMENT)
            .map_err(|error| format!("compilation failed: {error}"))?;
        if !program.result.is(&Type::BOOL) {
            return Err(format!("must evaluate to bool but got {}", program.result));
        }
        let expression = expression.to_owned();
        Ok(Self {
            expression,
            program,
        })
    }

    /// `spec` must have every string, list and map, also an empty one.
    pub fn evaluate(&self, spec: &serde_json::Value) -> Result<bool, String> {
        let mut budget = Budget::new(MAX_EXPRESSION_COST);
        let result = Value::from_json(spec, Schema::untyped(), &mut budget)
            .and_then(|request| self.program.evaluate(&[request], &mut budget));
        let why = match result {
            Ok(Value::Bool(matches)) => return Ok(matches),
            Ok(_) => "the result is not a bool".to_owned(),
            Err(error) => error.to_string(),
        };
        let expression = &self.expression;
        Err(format!(
            "cel evaluation error: expression '{expression}' resulted in error: {why}"
        ))
    }
}
