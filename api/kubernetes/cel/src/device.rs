//! The environment of device selectors (Dynamic Resource Allocation): the variable `device`, and `cel.bind`.

use super::budget::{Budget, MAX_EXPRESSION_COST};
use super::environment::Environment;
use super::error::{Error, failed};
use super::estimate;
use super::program::Program;
use super::schema::Schema;
use super::typing::Type;
use super::value::{Entries, Key, Value};
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use types::error::FieldError;
use types::json::{entries, text};
use types::quantity::Quantity;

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

/// Whether all selectors accept a device of a ResourceSlice. It stops at the first that does not.
pub fn selects(
    selectors: &[Program],
    driver: &str,
    device: &Json,
    budget: &mut Budget,
) -> Result<bool, Error> {
    let capacity = |it: &Json| {
        Some(Value::Quantity(
            Quantity::parse(text(&it["value"])).ok()?.into(),
        ))
    };
    let fields = [
        ("driver", Value::string(driver)),
        (
            "allowMultipleAllocations",
            Value::Bool(device["allowMultipleAllocations"] == true),
        ),
        (
            "attributes",
            by_domain(driver, &device["attributes"], attribute),
        ),
        ("capacity", by_domain(driver, &device["capacity"], capacity)),
    ];
    let variables = [Value::map(named(fields))];
    for selector in selectors {
        match selector.evaluate(&variables, budget)? {
            Value::Bool(true) => {}
            Value::Bool(false) => return Ok(false),
            other => {
                return Err(failed(format!(
                    "the result is of the type {}, not bool",
                    other.type_name()
                )));
            }
        }
    }
    Ok(true)
}

/// One value, or a list of them in a field such as `ints`.
fn attribute<'a>(attribute: &Json) -> Option<Value<'a>> {
    let (field, value) = entries(attribute).next()?;
    let single = |value: &Json| match value {
        Json::String(text) if field.starts_with("version") => {
            Some(Value::Semver(semver::Version::parse(text).ok()?.into()))
        }
        Json::String(text) => Some(Value::string(text.as_str())),
        Json::Bool(value) => Some(Value::Bool(*value)),
        other => other.as_i64().map(Value::Int),
    };

    match value {
        Json::Array(values) => Option::from_iter(values.iter().map(single)).map(Value::list),
        value => single(value),
    }
}

/// A name without a domain has the driver's.
fn by_domain<'a>(driver: &str, values: &Json, read: fn(&Json) -> Option<Value<'a>>) -> Value<'a> {
    let mut domains = BTreeMap::<_, Vec<_>>::new();
    for (name, value) in entries(values) {
        let (domain, name) = name.split_once('/').unwrap_or((driver, name));
        domains
            .entry(domain)
            .or_default()
            .extend(read(value).map(|it| (name, it)));
    }
    Value::total_map(named(
        domains
            .into_iter()
            .map(|(domain, values)| (domain, Value::map(named(values)))),
    ))
}

fn named<'a, 'b>(values: impl IntoIterator<Item = (&'b str, Value<'a>)>) -> Entries<'a> {
    values
        .into_iter()
        .map(|(name, value)| (Key::String(name.to_owned()), (Value::string(name), value)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selector_sees_typed_attributes_by_domain() {
        let device = json!({"attributes": {"v": {"version": "1.10.0"}, "b.test/n": {"int": 2}, "numa": {"ints": [0, 1]}, "all": {"versions": ["1.0.0"]}}, "capacity": {"memory": {"value": "1Gi"}}});
        for (selector, expected) in [
            (
                "device.attributes['a.test'].v.isGreaterThan(semver('1.9.0'))",
                Ok(true),
            ),
            (
                "device.capacity[device.driver].memory.compareTo(quantity('1024Mi')) == 0",
                Ok(true),
            ),
            (
                "cel.bind(b, device.attributes['b.test'], b.n == 3)",
                Ok(false),
            ),
            ("has(device.attributes['c.test'].n)", Ok(false)),
            ("device.attributes['a.test'].numa.includes(1)", Ok(true)),
            ("2 in device.attributes['a.test'].numa", Ok(false)),
            ("device.attributes['b.test'].n.includes(2)", Ok(true)),
            (
                "device.attributes['a.test'].all.exists(it, it == semver('1.0.0'))",
                Ok(true),
            ),
            (
                "device.attributes['c.test'].n == 1",
                Err(failed("no such key: n")),
            ),
        ] {
            assert_eq!(
                selects(
                    &[compile_selector(selector).unwrap()],
                    "a.test",
                    &device,
                    &mut Budget::new(1_000)
                ),
                expected,
                "{selector}"
            );
        }
    }
}
