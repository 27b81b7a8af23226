//! `additionalPrinterColumns`: the headers of a custom resource's table, and the cells of a row.

use super::jsonpath::JsonPath;
use crate::age;
use crate::kind::Column;
use crate::kind::column::{CREATION_TIMESTAMP, NAME};
use encoding::go::go_json;
use schema::structural::go_number;
use serde_json::{Value, json};
use types::json::text;

/// The path and type of each column after the name.
pub(super) struct Columns(Vec<(JsonPath, String)>);

impl Columns {
    /// A version without columns gets Age. As in Kubernetes, the columns end before one whose path cannot be parsed.
    pub(super) fn new(defined: &[Value]) -> (Vec<Column>, Self) {
        let age = [
            json!({"name": "Age", "type": "date", "description": CREATION_TIMESTAMP, "jsonPath": ".metadata.creationTimestamp"}),
        ];
        let (mut headers, mut columns) = (vec![NAME], Vec::new());
        for column in if defined.is_empty() { &age } else { defined } {
            let own = |key: &str| text(&column[key]).to_owned();
            let Some(path) = JsonPath::parse(text(&column["jsonPath"])) else {
                break;
            };
            let description = match own("description") {
                none if none.is_empty() => format!(
                    "Custom resource definition column (in JSONPath format): {}",
                    own("jsonPath")
                ),
                given => given,
            };
            headers.push(Column {
                name: own("name").into(),
                type_: own("type").into(),
                format: own("format").into(),
                description: description.into(),
                priority: column["priority"]
                    .as_i64()
                    .and_then(|priority| priority.try_into().ok())
                    .unwrap_or_default(),
            });
            columns.push((path, own("type")));
        }
        (headers, Self(columns))
    }

    pub(super) fn cells(&self, object: &Value, now_ms: i64) -> Vec<Value> {
        let cells = self.0.iter().map(|(path, type_)| {
            path.first(object)
                .map_or(Value::Null, |value| cell(type_, value, now_ms))
        });
        std::iter::once(object["metadata"]["name"].clone())
            .chain(cells)
            .collect()
    }
}

/// A string column shows any value. Another column is empty for a value of the wrong type.
fn cell(type_: &str, value: &Value, now_ms: i64) -> Value {
    match (type_, value) {
        ("string", Value::String(_))
        | ("number", Value::Number(_))
        | ("boolean", Value::Bool(_)) => value.clone(),
        ("string", Value::Null) => json!("<no value>"),
        ("string", Value::Number(number)) => json!(go_number(number)),
        ("string", other) => json!(go_json(other)),
        ("integer", Value::Number(number)) => json!(
            number
                .as_i64()
                .or(number.as_f64().map(|float| float as i64))
        ),
        ("date", Value::String(time)) if !time.is_empty() && age::millis(time).is_none() => {
            json!("<invalid>")
        }
        ("date", Value::String(_)) => json!(age::since(value, now_ms)),
        _ => Value::Null,
    }
}
