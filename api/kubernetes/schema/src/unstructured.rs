//! Decodes custom resources. Unknown fields are pruned, and `metadata` is read as an ObjectMeta, in embedded resources too.
//! Other values keep their types, which validation checks.

use super::decode::Converted;
use super::structural::{Node, join};
use super::walk::{self, Words, name_of};
use super::{Schema, SchemaSet};
use encoding::go::go_quote;
use encoding::json::MAX_STRICT_ERRORS;
use serde_json::{Value, json};
use types::error::{FieldError, StatusError};
use types::json::text;

pub(super) const MEDIA_TYPES: &[&str] = &["application/json", "application/yaml"];

const OBJECT_META: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta";
/// How much of a body without a kind is repeated in the error.
const SHOWN_BYTES_MAX: usize = 1024;

/// A custom resource must name its own type, because no Go type stands in for a missing one. `unrecognized` makes the error for that.
pub(super) fn check_type<'a>(
    schema: &Schema,
    value: &Value,
    body: impl Fn() -> &'a [u8],
    unrecognized: &dyn Fn(&str) -> StatusError,
) -> Result<(), StatusError> {
    let (group, version, kind) = schema.gvk.clone().unwrap_or_default();
    let (expected, found) = (format!("{group}/{version}"), text(&value["apiVersion"]));
    let missing = |field: &str| {
        let body = body();
        let shown = String::from_utf8_lossy(&body[..body.len().min(SHOWN_BYTES_MAX)]);
        unrecognized(&format!("Object '{field}' is missing in '{shown}'"))
    };
    match text(&value["kind"]) {
        "" => Err(missing("Kind")),
        _ if found.is_empty() => Err(missing("apiVersion")),
        _ if found != expected => Err(StatusError::bad_request(format!(
            "the API version in the data ({found}) does not match the expected API version ({expected})"
        ))),
        other if other != kind => {
            let error = FieldError::invalid("kind", other, format!("must be {kind}"));
            let name = text(&value["metadata"]["name"]);
            Err(StatusError::invalid(&group, other, name, [error]))
        }
        _ => Ok(()),
    }
}

pub(super) fn convert(node: &Node, mut value: Value) -> Result<Converted, String> {
    let Some(fields) = value.as_object_mut() else {
        return Err(format!(
            "json: cannot unmarshal {} into Go value of type map[string]interface {{}}",
            name_of(&value)
        ));
    };
    let mut strict = Vec::new();
    let metadata = fields.entry("metadata").or_insert(Value::Null);
    *metadata = object_meta(metadata.take(), "metadata", &mut strict)?;
    let unknown = node.prune(&mut value).unknown;
    strict.extend(
        unknown
            .iter()
            .map(|path| format!("unknown field {}", go_quote(path))),
    );
    coerce_embedded(node, &mut value, "", &mut strict).map_err(|error| error.to_string())?;
    strict.truncate(MAX_STRICT_ERRORS);
    Ok(Converted { value, strict })
}

/// Brings the metadata of each embedded resource into canonical form, and adds its unknown fields to `strict`.
pub fn coerce_embedded(
    node: &Node,
    value: &mut Value,
    path: &str,
    strict: &mut Vec<String>,
) -> Result<(), Box<FieldError>> {
    if !node.contains_embedded {
        return Ok(());
    }
    match value {
        Value::Object(fields) => {
            for (key, value) in fields {
                match key.as_str() {
                    "apiVersion" | "kind" if node.is_embedded && !value.is_string() => {
                        let error =
                            FieldError::invalid(join(path, key), value.clone(), "must be a string");
                        return Err(Box::new(error));
                    }
                    "metadata" if node.is_embedded => {
                        let at = join(path, key);
                        let converted = object_meta(value.clone(), &at, strict);
                        *value = converted.map_err(|error| {
                            Box::new(FieldError::invalid(at, value.clone(), error))
                        })?;
                        value.sort_all_objects();
                    }
                    _ => {
                        if let Some(child) = node.child(key).filter(|child| child.contains_embedded)
                        {
                            coerce_embedded(child, value, &node.path_to(path, key), strict)?;
                        }
                    }
                }
            }
        }
        Value::Array(items) => {
            if let Some(child) = &node.items {
                for (index, item) in items.iter_mut().enumerate() {
                    coerce_embedded(child, item, &format!("{path}[{index}]"), strict)?;
                }
            }
        }
        _ => {}
    }
    Ok(())
}

fn object_meta(value: Value, path: &str, strict: &mut Vec<String>) -> Result<Value, String> {
    let schema = SchemaSet::builtin()
        .get(OBJECT_META)
        .ok_or("there is no schema of ObjectMeta")?;
    let value = if value.is_null() { json!({}) } else { value };
    let converted = walk::walk(schema, value, Words::Json)?;
    let room = MAX_STRICT_ERRORS.saturating_sub(strict.len());
    let below = |complaint: &String| complaint.replacen('"', &format!("\"{path}."), 1);
    strict.extend(converted.strict.iter().take(room).map(below));
    Ok(converted.value)
}
