//! The environment of device selectors (Dynamic Resource Allocation): the variable `device`, and `cel.bind`.

use super::budget::MAX_EXPRESSION_COST;
use super::environment::Environment;
use super::estimate;
use super::program::Program;
use super::schema::Schema;
use super::typing::Type;
use serde_json::json;
use std::sync::{Arc, LazyLock};
use types::error::FieldError;

static ENVIRONMENT: LazyLock<Environment> = LazyLock::new(|| {
    let by_domain = |value| Type::map(Type::STRING, Type::map(Type::STRING, value));
    let fields = [
        ("driver", Type::STRING),
        ("allowMultipleAllocations", Type::BOOL),
        ("attributes", by_domain(Type::Dyn)),
        ("capacity", by_domain(Type::Named("kubernetes.Quantity"))),
    ];
    let map = |value| json!({"type": "object", "maxProperties": 32, "additionalProperties": value});
    let sizes = json!({"type": "object", "properties": {
        "attributes": map(map(json!({}))),
        "capacity": map(map(json!({}))),
    }});
    let environment = Environment {
        bindings: true,
        ..Environment::default()
    };
    let ty = Type::object("kubernetes.DRADevice", &fields);
    environment.declare("device", ty, Some(Arc::new(Schema::of(&sizes))))
});

pub fn compile_selector(expression: &str) -> Result<Program, String> {
    let program = Program::compile(expression, &ENVIRONMENT)
        .map_err(|error| format!("compilation failed: {error}"))?;
    let result = &program.result;
    if !result.is(&Type::BOOL) && !result.is(&Type::Dyn) {
        return Err(format!(
            "must evaluate to bool or the unknown type, not {result}"
        ));
    }
    Ok(program)
}

/// Validates a selector's expression, which is at `path`.
pub fn check_selector(expression: &str, path: &str) -> Option<FieldError> {
    match compile_selector(expression) {
        Err(detail) => Some(FieldError::invalid(path, expression, detail)),
        Ok(program) => estimate::exceeds(program.estimated_cost, MAX_EXPRESSION_COST)
            .then(|| FieldError::forbidden(path, "too complex, exceeds cost limit")),
    }
}
