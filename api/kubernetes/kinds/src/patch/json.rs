//! JSON patch (RFC 6902), with kube-apiserver's limits: so many operations, and so much that `copy` may add.
//!
//! Each operation is also checked against the depth limit before it runs, because copies and moves can double the depth.

use super::{parse, undecodable};
use encoding::go::go_quote;
use encoding::json;
use encoding::weight::{self, Budget};
use json_patch::{AddOperation, PatchErrorKind, PatchOperation, ReplaceOperation};
use schema::Schema;
use schema::decode::{FieldValidation, decode_patched};
use schema::walk::name_of;
use serde_json::Value;
use types::error::StatusError;

pub const MAX_OPERATIONS: usize = 10_000;
/// What all copies of a patch may add together: without it, a few copies of copies fill the memory. A move to a deeper
/// level counts too, because its value has to be measured.
pub const MAX_COPIED_BYTES: usize = 3 * 1024 * 1024;

pub fn patch(
    schema: &Schema,
    current: &Value,
    body: &[u8],
    validation: FieldValidation,
) -> Result<(Value, Vec<String>), StatusError> {
    let parsed = parse(body)?;
    let mut complaints: Vec<String> = parsed
        .duplicates
        .iter()
        .map(|path| format!("json patch duplicate field {}", go_quote(path)))
        .collect();
    complaints.extend(check(&parsed.value).map_err(undecodable)?);
    let count = parsed.value.as_array().map_or(0, Vec::len);
    if count > MAX_OPERATIONS {
        let text = format!(
            "The allowed maximum operations in a JSON patch is {MAX_OPERATIONS}, got {count}"
        );
        return Err(StatusError::too_large(&text));
    }
    let Value::Array(operations) = parsed.value else {
        return Err(StatusError::unprocessable());
    };
    let patch = || {
        run(current, operations.clone()).map_err(|fault| {
            let mut error = StatusError::unprocessable();
            if let Fault::Limit(message) = fault {
                error.message = message;
            }
            error
        })
    };
    decode_patched(schema, &patch, complaints, validation)
}

/// Why a patch does not apply.
#[derive(Debug, thiserror::Error)]
pub enum Fault {
    #[error("a test failed")]
    Test,
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    Limit(String),
}

/// Applies the operations in order. The result is not checked against a schema.
pub fn run(current: &Value, operations: Vec<Value>) -> Result<Value, Fault> {
    let (mut patched, mut copied, budget) = (current.clone(), 0, Budget::default());
    for (index, operation) in operations.into_iter().enumerate() {
        let operation = read_operation(operation)
            .ok_or_else(|| Fault::Invalid(format!("operation {index} is malformed")))?;
        let taken = match &operation {
            PatchOperation::Copy(copy) => patched.pointer(copy.from.as_str()),
            PatchOperation::Move(moved) if moved.path.count() > moved.from.count() => {
                patched.pointer(moved.from.as_str())
            }
            _ => None,
        };
        copied += taken.map_or(0, |value| value.to_string().len());
        if copied > MAX_COPIED_BYTES {
            return Err(Fault::Limit(format!(
                "a JSON patch may copy at most {MAX_COPIED_BYTES} bytes"
            )));
        }
        budget
            .charge(taken.map_or(0, weight::of))
            .map_err(Fault::Limit)?;
        let placed = match &operation {
            PatchOperation::Add(add) => Some(&add.value),
            PatchOperation::Replace(replace) => Some(&replace.value),
            _ => taken,
        };
        if placed.is_some_and(|value| operation.path().count() + depth(value) > json::MAX_DEPTH) {
            return Err(Fault::Limit(format!(
                "JSON patch operation {index} would nest the object more than {} levels deep",
                json::MAX_DEPTH
            )));
        }
        let Some(operation) = for_absent_key(operation, &patched) else {
            continue;
        };
        json_patch::patch_unsafe(&mut patched, std::slice::from_ref(&operation)).map_err(
            |error| match error.kind {
                PatchErrorKind::TestFailed => Fault::Test,
                // The map exists and lacks the key, which kube-apiserver takes for null.
                _ if matches!(operation, PatchOperation::Test(_))
                    && is_absent(&operation, &patched) =>
                {
                    Fault::Test
                }
                _ => Fault::Invalid(format!(
                    "{} operation does not apply: doc is missing path: {}: missing value",
                    name(&operation),
                    go_quote(operation.path().as_str())
                )),
            },
        )?;
    }
    Ok(patched)
}

fn name(operation: &PatchOperation) -> &'static str {
    match operation {
        PatchOperation::Add(_) => "add",
        PatchOperation::Remove(_) => "remove",
        PatchOperation::Replace(_) => "replace",
        PatchOperation::Move(_) => "move",
        PatchOperation::Copy(_) => "copy",
        PatchOperation::Test(_) => "test",
    }
}

/// Whether the operation's path names a key that an existing map lacks.
fn is_absent(operation: &PatchOperation, object: &Value) -> bool {
    let path = operation.path();
    let parent = path
        .parent()
        .and_then(|parent| object.pointer(parent.as_str()));
    parent.is_some_and(Value::is_object) && object.pointer(path.as_str()).is_none()
}

/// Unlike RFC 6902, kube-apiserver takes a key that a map lacks for null: `test` for null passes, and `replace` adds the key.
/// kube-rs adds its first finalizer after such a test. Returns the operation that is left to run.
fn for_absent_key(operation: PatchOperation, object: &Value) -> Option<PatchOperation> {
    let is_absent = is_absent(&operation, object);
    match operation {
        PatchOperation::Test(test) if is_absent && test.value.is_null() => None,
        PatchOperation::Replace(ReplaceOperation { path, value }) if is_absent => {
            Some(PatchOperation::Add(AddOperation { path, value }))
        }
        operation => Some(operation),
    }
}

/// The operand is moved into place, not deserialized: serde_json would parse the string under its raw-value key.
fn read_operation(mut operation: Value) -> Option<PatchOperation> {
    let operand = operation.get_mut("value").map(Value::take);
    let mut operation = serde_json::from_value(operation).ok()?;
    match &mut operation {
        PatchOperation::Add(add) => add.value = operand?,
        PatchOperation::Replace(replace) => replace.value = operand?,
        PatchOperation::Test(test) => test.value = operand?,
        PatchOperation::Remove(_) | PatchOperation::Move(_) | PatchOperation::Copy(_) => {}
    }
    Some(operation)
}

/// Levels of maps and lists; 0 for a scalar.
fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(map) => 1 + map.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

/// A list of operations, of which each has strings where strings belong. Gives the fields that an operation has not.
fn check(patch: &Value) -> Result<Vec<String>, String> {
    let wrong = |value: &Value, into: &str| {
        format!("json: cannot unmarshal {} into Go {into}", name_of(value))
    };
    let mut unknown = Vec::new();
    let operations = match patch {
        Value::Array(operations) => operations.as_slice(),
        Value::Null => &[],
        other => return Err(wrong(other, "value of type []handlers.jsonPatchOp")),
    };
    for (index, operation) in operations.iter().enumerate() {
        let Value::Object(operation) = operation else {
            return Err(wrong(operation, "value of type handlers.jsonPatchOp"));
        };
        for (field, value) in operation {
            match (field.as_str(), value) {
                ("op" | "path" | "from", Value::String(_) | Value::Null) | ("value", _) => {}
                ("op" | "path" | "from", other) => {
                    return Err(wrong(
                        other,
                        &format!("struct field jsonPatchOp.{field} of type string"),
                    ));
                }
                _ if unknown.len() == json::MAX_STRICT_ERRORS => {}
                _ => unknown.push(format!(
                    "json patch unknown field {}",
                    go_quote(&format!("[{index}].{field}"))
                )),
            }
        }
    }
    Ok(unknown)
}

#[cfg(test)]
mod tests {
    use super::*;
    use schema::SchemaSet;
    use serde_json::json;

    type Row<'a> = (&'a str, Result<Value, (u16, &'a str)>);

    #[test]
    fn json_patches_change_what_they_name_or_are_refused() {
        let schema = SchemaSet::builtin().of_kind("", "v1", "ConfigMap").unwrap();
        let current = json!({"metadata": {"name": "c", "annotations": {"x/y": "z", "w": "v"}}, "data": {"a": "1", "b": "2"}});
        let many = Value::Array(vec![
            json!({"op": "test", "path": "/data/a", "value": "1"});
            MAX_OPERATIONS + 1
        ])
        .to_string();
        let doubling: Vec<Value> =
            std::iter::once(json!({"op": "add", "path": "/data/x", "value": "x".repeat(100_000)}))
                .chain((0..40).map(
                    |n| json!({"op": "copy", "from": "/data/x", "path": format!("/data/{n}")}),
                ))
                .collect();
        let doubling = Value::Array(doubling).to_string();
        let unprocessable = "the server rejected our request due to an error in our request";
        let rows: [Row<'_>; 16] = [
            (
                r#"[{"op":"test","path":"/data/c","value":null},{"op":"replace","path":"/data/c","value":"3"}]"#,
                Ok(json!({"a": "1", "b": "2", "c": "3"})),
            ),
            (
                r#"[{"op":"test","path":"/data/a","value":null}]"#,
                Err((422, unprocessable)),
            ),
            (
                r#"[{"op":"test","path":"/data/c","value":"3"}]"#,
                Err((422, unprocessable)),
            ),
            (
                r#"[{"op":"test","path":"/absent/c","value":null}]"#,
                Err((422, unprocessable)),
            ),
            (
                r#"[{"op":"replace","path":"/absent/c","value":"3"}]"#,
                Err((422, unprocessable)),
            ),
            (
                r#"[{"op":"add","path":"/data/c","value":"3"},{"op":"remove","path":"/data/a"}]"#,
                Ok(json!({"b": "2", "c": "3"})),
            ),
            (
                r#"[{"op":"copy","from":"/data/b","path":"/data/d"},{"op":"move","from":"/data/a","path":"/data/e"},{"op":"remove","path":"/metadata/annotations/x~1y"}]"#,
                Ok(json!({"b": "2", "d": "2", "e": "1"})),
            ),
            ("[]", Ok(json!({"a": "1", "b": "2"}))),
            (
                r#"[{"op":"test","path":"/data/b","value":"no"}]"#,
                Err((422, unprocessable)),
            ),
            (
                r#"[{"op":"remove","path":"/data/absent"}]"#,
                Err((422, unprocessable)),
            ),
            (
                r#"[{"op":"frobnicate","path":"/data"}]"#,
                Err((422, unprocessable)),
            ),
            (
                r#"{"op":"add"}"#,
                Err((
                    400,
                    "error decoding patch: json: cannot unmarshal object into Go value of type []handlers.jsonPatchOp",
                )),
            ),
            (
                r#"[{"op":1}]"#,
                Err((
                    400,
                    "error decoding patch: json: cannot unmarshal number into Go struct field jsonPatchOp.op of type string",
                )),
            ),
            ("{broken", Err((400, "invalid JSON patch"))),
            (
                &many,
                Err((
                    413,
                    "Request entity too large: The allowed maximum operations in a JSON patch is 10000, got 10001",
                )),
            ),
            (
                &doubling,
                Err((422, "a JSON patch may copy at most 3145728 bytes")),
            ),
        ];
        for (body, expected) in rows {
            let found = patch(schema, &current, body.as_bytes(), FieldValidation::Warn)
                .map(|(value, _)| value["data"].clone());
            assert_eq!(
                found
                    .as_ref()
                    .map_err(|error| (error.code, error.message.as_str())),
                expected.as_ref().map_err(|error| *error),
                "{body:.100}"
            );
        }
    }
}
