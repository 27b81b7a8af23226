//! Decodes a request's body, and checks that it names the object that the path names.

use crate::request::negotiate::{Encoding, body_encoding};
use crate::request::{RequestContext, Target};
use schema::Schema;
use schema::decode::{self, FieldValidation};
use serde_json::{Value, json};
use types::error::StatusError;

/// The body as an object of this schema, in canonical form, and warnings about it.
pub(super) fn decode_body(
    call: &RequestContext,
    schema: &Schema,
    validation: FieldValidation,
) -> Result<(Value, Vec<String>), StatusError> {
    let body = match body_encoding(&call.content_type())? {
        Encoding::Protobuf => decode::Body::Protobuf(&call.body),
        Encoding::Json => decode::Body::Json(&call.body),
        Encoding::Yaml => decode::Body::Yaml(&call.body),
    };
    let (object, warnings) = decode::decode(schema, body, validation)?;
    call.requester.hold(encoding::weight::of(&object))?;
    Ok((object, warnings))
}

/// Sets the path's namespace in the object, unless the object names another.
pub(super) fn put_in_namespace(target: &Target, object: &mut Value) -> Result<(), StatusError> {
    let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) else {
        return Ok(());
    };
    if !target.kind.namespaced {
        metadata.shift_remove("namespace");
        return Ok(());
    }
    let own = metadata
        .get("namespace")
        .and_then(Value::as_str)
        .unwrap_or_default();
    if !own.is_empty() && own != target.namespace {
        return Err(StatusError::bad_request(
            "the namespace of the provided object does not match the namespace sent on the request",
        ));
    }
    metadata.insert("namespace".into(), json!(target.namespace));
    Ok(())
}

pub(super) fn check_name(target: &Target, object: &Value) -> Result<(), StatusError> {
    match object["metadata"]["name"].as_str().unwrap_or_default() {
        "" => Err(StatusError::bad_request(format!(
            "the name of the object ({} based on URL) was undeterminable: name must be provided",
            target.name
        ))),
        name if name != target.name => Err(StatusError::bad_request(format!(
            "the name of the object ({name}) does not match the name on the URL ({})",
            target.name
        ))),
        _ => Ok(()),
    }
}

/// A patch may not change the name or the namespace.
pub(super) fn check_place(target: &Target, new: &Value) -> Result<(), StatusError> {
    check_name(target, new)?;
    let namespace = new["metadata"]["namespace"].as_str().unwrap_or_default();
    if target.kind.namespaced && !namespace.is_empty() && namespace != target.namespace {
        return Err(StatusError::bad_request(format!(
            "the namespace of the object ({namespace}) does not match the namespace on the request ({})",
            target.namespace
        )));
    }
    Ok(())
}
