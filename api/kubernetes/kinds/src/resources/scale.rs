//! The scale subresource of any kind: over the paths of its CustomResourceDefinition, or over a built-in workload's fields.

use super::apps::scale as workload;
use crate::kind::{Checked, Kind};
use encoding::go::go_json;
use schema::ScalePaths;
use serde_json::{Value, json};
use types::error::{FieldError, StatusError};
use types::json::{object_at, set_unless_zero};

pub use workload::validate;

/// The Scale of an object in `kind`'s version.
pub fn of(kind: &Kind, object: &Value) -> Checked<Value> {
    let Some(paths) = paths(kind) else {
        return Ok(workload::of(object));
    };
    let Some(replicas) = integer_at(object, &paths.spec_replicas).map_err(StatusError::unknown)?
    else {
        let path = &paths.spec_replicas;
        return Err(StatusError::internal(&format!(
            "the spec replicas field {path:?} does not exist"
        )));
    };
    custom_scale(paths, object, replicas)
}

/// The Scale that a patch starts from. Unlike [`of`], it exists for a custom resource that has no number of replicas yet.
pub fn before_patch(kind: &Kind, object: &Value) -> Checked<Value> {
    match paths(kind) {
        Some(paths) => custom_scale(paths, object, replicas(kind, object)),
        None => Ok(workload::of(object)),
    }
}

/// The desired number of replicas; 0 if there is none.
pub fn replicas(kind: &Kind, object: &Value) -> i64 {
    let path = paths(kind).map_or(".spec.replicas", |paths| &paths.spec_replicas);
    integer_at(object, path).ok().flatten().unwrap_or_default()
}

/// Writes a Scale's number into the object.
pub fn apply(kind: &Kind, scale: &Value, object: &mut Value) -> Checked<()> {
    let Some(paths) = paths(kind) else {
        workload::apply(scale, object);
        return Ok(());
    };
    let mut place = object;
    for key in keys(&paths.spec_replicas) {
        if place.is_null() {
            *place = json!({});
        }
        let Some(fields) = place.as_object_mut() else {
            let path = &paths.spec_replicas;
            return Err(StatusError::bad_request(format!(
                "{path} cannot be set because the parent of {key} is not an object"
            )));
        };
        place = fields.entry(key).or_insert(Value::Null);
    }
    *place = json!(scale["spec"]["replicas"].as_i64().unwrap_or_default());
    Ok(())
}

/// Checks the values at the paths in a custom resource. An update of its status leaves the desired number out.
pub fn validate_paths(paths: &ScalePaths, object: &Value, only_status: bool) -> Vec<FieldError> {
    let mut errors = Vec::new();
    for path in [&paths.spec_replicas, &paths.status_replicas]
        .into_iter()
        .skip(usize::from(only_status))
    {
        let (number, detail) = match integer_at(object, path) {
            Err(error) => (0, error),
            Ok(Some(number)) if number < 0 => {
                (number, "should be a non-negative integer".to_owned())
            }
            Ok(Some(number)) if number > i32::MAX.into() => (
                number,
                format!("should be less than or equal to {}", i32::MAX),
            ),
            Ok(_) => continue,
        };
        errors.push(FieldError::invalid(path, number, detail));
    }
    if let Some(path) = &paths.label_selector
        && let Err(error) = string_at(object, path)
    {
        errors.push(FieldError::invalid(path, "", error));
    }
    errors
}

fn paths(kind: &Kind) -> Option<&ScalePaths> {
    kind.schema().definition()?.scale.as_ref()
}

fn custom_scale(paths: &ScalePaths, object: &Value, replicas: i64) -> Checked<Value> {
    let mut scale = workload::of(&json!({"metadata": object["metadata"]}));
    if let Some(spec) = object_at(&mut scale, "spec") {
        set_unless_zero(spec, "replicas", replicas);
    }
    let current = integer_at(object, &paths.status_replicas).map_err(StatusError::unknown)?;
    scale["status"] = json!({"replicas": current.unwrap_or_default()});
    if let Some(path) = &paths.label_selector {
        match string_at(object, path).map_err(StatusError::unknown)? {
            "" => {}
            selector => scale["status"]["selector"] = json!(selector),
        }
    }
    Ok(scale)
}

fn keys(path: &str) -> impl Iterator<Item = &str> {
    path.trim_prefix('.').split('.')
}

fn value_at<'a>(object: &'a Value, path: &str) -> Option<&'a Value> {
    keys(path).try_fold(object, |value, key| value.get(key))
}

fn integer_at(object: &Value, path: &str) -> Result<Option<i64>, String> {
    let read = |value: &Value| {
        value
            .as_i64()
            .ok_or_else(|| wrong_type(path, value, "int64"))
    };
    value_at(object, path).map(read).transpose()
}

fn string_at<'a>(object: &'a Value, path: &str) -> Result<&'a str, String> {
    value_at(object, path).map_or(Ok(""), |value| {
        value
            .as_str()
            .ok_or_else(|| wrong_type(path, value, "string"))
    })
}

fn wrong_type(path: &str, value: &Value, expected: &str) -> String {
    let (shown, type_) = match value {
        Value::Null => ("<nil>".to_owned(), "<nil>"),
        Value::String(text) => (text.clone(), "string"),
        Value::Bool(_) => (value.to_string(), "bool"),
        Value::Number(number) => (
            value.to_string(),
            if number.is_i64() { "int64" } else { "float64" },
        ),
        Value::Array(_) => (go_json(value), "[]interface {}"),
        Value::Object(_) => (go_json(value), "map[string]interface {}"),
    };
    format!("{path} accessor error: {shown} is of the type {type_}, expected {expected}")
}
