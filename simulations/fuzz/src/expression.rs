//! CEL: any expression is refused, or evaluates within its budget to the same result twice.

use cel::{Budget, Environment, Program, Schema, Type, Value};
use serde_json::json;

/// Below a request's, so that a loop does not slow the search.
const COST: u64 = 20_000;

pub fn check(input: &[u8]) {
    let environment = Environment::default().declare("data", Type::Dyn, None);
    let Ok(program) = Program::compile(&String::from_utf8_lossy(input), &environment) else {
        return;
    };
    let data = json!({"map": {"b": 1, "a": 2.5}, "text": "aé😀", "list": [1, "a", null, [true]]});
    let run = || {
        let mut budget = Budget::new(COST);
        let result = Value::from_json(&data, Schema::untyped(), &mut budget)
            .and_then(|data| program.evaluate(&[data], &mut budget))
            .and_then(|value| value.to_json(&mut budget));
        result.map_err(|error| error.to_string())
    };
    assert_eq!(run(), run());
}
