//! API errors: a `Status` with code, reason, message and details.
//!
//! Clients compare these texts (kubectl prints them, controllers match reasons), so each constructor gives exactly what
//! kube-apiserver gives for the same cause.

#[cfg(test)]
mod tests;

use crate::selector::SelectorError;
use serde_json::{Value, json};
use std::fmt;

pub use crate::field_error::{FieldError, FieldErrorKind, MAX_FIELD_ERRORS, shortened};
use encoding::go::go_quote;

/// The text of the field errors that one answer lists.
const MAX_LISTED_BYTES: usize = 1 << 20;

/// A refusal, typed: becomes one HTTP status and one `Status` object.
#[derive(Clone, Debug, PartialEq)]
pub struct StatusError {
    pub code: u16,
    /// `NotFound`, `AlreadyExists`, `Conflict`, `Invalid`, `BadRequest` …; empty for none.
    pub reason: &'static str,
    pub message: String,
    /// `details` of the Status, whole; Null for none.
    pub details: Box<Value>,
    /// The resource, namespace and name of the object whose rule or whose absence refused a write. It is not in the Status.
    pub refused_by: Option<Box<[crate::Text; 3]>>,
}

impl StatusError {
    /// The `Status` object to answer with.
    pub fn to_value(&self) -> Value {
        let mut status = json!({
            "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure", "message": self.message,
        });
        if !self.reason.is_empty() {
            status["reason"] = json!(self.reason);
        }
        if !self.details.is_null() {
            status["details"] = (*self.details).clone();
        }
        status["code"] = json!(self.code);
        status
    }

    pub fn new(
        code: u16,
        reason: &'static str,
        message: impl Into<String>,
        details: Value,
    ) -> Self {
        Self {
            code,
            reason,
            message: message.into(),
            details: Box::new(details),
            refused_by: None,
        }
    }

    #[must_use]
    pub fn by(self, resource: &str, namespace: &str, name: &str) -> Self {
        Self {
            refused_by: Some(Box::new([resource, namespace, name].map(Into::into))),
            ..self
        }
    }

    /// 404: `deployments.apps "web" not found`
    pub fn not_found(group: &str, plural: &str, name: &str) -> Self {
        let message = format!("{} {} not found", qualified(group, plural), go_quote(name));
        Self::new(404, "NotFound", message, details(group, plural, name))
    }

    /// 404 for a path that names no resource.
    pub fn no_such_path() -> Self {
        Self::new(
            404,
            "NotFound",
            "the server could not find the requested resource",
            json!({}),
        )
    }

    /// 409: `configmaps "c" already exists`
    pub fn already_exists(group: &str, plural: &str, name: &str) -> Self {
        let message = format!(
            "{} {} already exists",
            qualified(group, plural),
            go_quote(name)
        );
        Self::new(409, "AlreadyExists", message, details(group, plural, name))
    }

    /// 409 for a POST of a name that is there and on its way out.
    pub fn already_exists_and_is_being_deleted(group: &str, plural: &str, name: &str) -> Self {
        let mut error = Self::already_exists(group, plural, name);
        error.message = format!("object is being deleted: {}", error.message);
        error
    }

    /// 409 when every generated name was taken.
    pub fn generate_name_conflict(
        group: &str,
        plural: &str,
        name: &str,
        retry_after_s: u32,
    ) -> Self {
        let mut error = Self::already_exists(group, plural, name);
        error
            .message
            .push_str(", the server was not able to generate a unique name for the object");
        error.details["retryAfterSeconds"] = json!(retry_after_s);
        error
    }

    /// 409: `Operation cannot be fulfilled on …: text`. `modified` is the usual text.
    pub fn conflict(group: &str, plural: &str, name: &str, text: &str) -> Self {
        let message = format!(
            "Operation cannot be fulfilled on {} {}: {text}",
            qualified(group, plural),
            go_quote(name)
        );
        Self::new(409, "Conflict", message, details(group, plural, name))
    }

    /// 409 for a stale `resourceVersion`.
    pub fn modified(group: &str, plural: &str, name: &str) -> Self {
        Self::conflict(group, plural, name, OBJECT_MODIFIED)
    }

    /// 422 with the causes, each once. `kind` is the kind (`Deployment`), or the plural where Kubernetes says that.
    pub fn invalid(group: &str, kind: &str, name: &str, errors: impl AsRef<[FieldError]>) -> Self {
        let (all, mut bytes) = (errors.as_ref(), 0);
        let listed = all.iter().take(MAX_FIELD_ERRORS).take_while(|error| {
            let fits = bytes < MAX_LISTED_BYTES;
            bytes += error.to_string().len();
            fits
        });
        let errors = &all[..listed.count()];
        let mut seen = std::collections::BTreeSet::new();
        let (texts, causes): (Vec<String>, Vec<Value>) = errors
            .iter()
            .map(|error| (error.to_string(), error.cause()))
            .filter(|(text, _)| seen.insert(text.clone()))
            .unzip();
        let mut message = format!("{} {} is invalid", qualified(group, kind), go_quote(name));
        match texts.as_slice() {
            [] => {}
            [one] => message.push_str(&format!(": {one}")),
            several => message.push_str(&format!(": [{}]", several.join(", "))),
        }
        if errors.len() < all.len() {
            message.push_str(", and more errors that are not listed");
        }
        let mut details = details(group, kind, name);
        if !causes.is_empty() {
            details["causes"] = causes.into();
        }
        Self::new(422, "Invalid", message, details)
    }

    /// 422 that tells nothing more, as for a JSON patch that can't be applied.
    pub fn unprocessable() -> Self {
        Self::new(
            422,
            "Invalid",
            "the server rejected our request due to an error in our request",
            json!({}),
        )
    }

    /// 400
    pub fn bad_request(message: impl Into<String>) -> Self {
        Self::new(400, "BadRequest", message, Value::Null)
    }

    /// 401; Kubernetes says `Unauthorized` and no more.
    pub fn unauthorized() -> Self {
        Self::new(401, "Unauthorized", "Unauthorized", Value::Null)
    }

    /// 403: `pods "web" is forbidden: text`; without a name `pods is forbidden: …`; without a resource `forbidden: …`.
    pub fn forbidden(group: &str, plural: &str, name: &str, text: &str) -> Self {
        let message = match (plural.is_empty() && group.is_empty(), name.is_empty()) {
            (true, _) => format!("forbidden: {text}"),
            (false, true) => format!("{} is forbidden: {text}", qualified(group, plural)),
            (false, false) => format!(
                "{} {} is forbidden: {text}",
                qualified(group, plural),
                go_quote(name)
            ),
        };
        Self::new(403, "Forbidden", message, details(group, plural, name))
    }

    /// 405 as the router gives it, for a method that the path has not.
    pub fn method_not_allowed() -> Self {
        Self::new(
            405,
            "MethodNotAllowed",
            "the server does not allow this method on the requested resource",
            json!({}),
        )
    }

    /// 405 for a verb that the resource has not: `delete is not supported on resources of kind "…"`
    pub fn method_not_supported(group: &str, plural: &str, action: &str) -> Self {
        let message = format!(
            "{action} is not supported on resources of kind {}",
            go_quote(&qualified(group, plural))
        );
        Self::new(405, "MethodNotAllowed", message, details(group, plural, ""))
    }

    /// 406 where `Accept` names nothing that is served at all.
    pub fn not_acceptable(accepted: &[&str]) -> Self {
        let message = format!(
            "406: Not Acceptable\n\nAvailable representations: {}",
            accepted.join(", ")
        );
        Self::new(406, "NotAcceptable", message, json!({}))
    }

    /// 406 where the media type is served, but not with the transformation asked for (`as=Table` and the like).
    pub fn not_acceptable_transformation(accepted: &[&str]) -> Self {
        let message = format!(
            "only the following media types are accepted: {}",
            accepted.join(", ")
        );
        Self::new(406, "NotAcceptable", message, Value::Null)
    }

    /// 415
    pub fn unsupported_media_type(accepted: &[&str]) -> Self {
        let message = format!(
            "the body of the request was in an unknown format - accepted media types include: {}",
            accepted.join(", ")
        );
        Self::new(415, "UnsupportedMediaType", message, Value::Null)
    }

    /// 413
    pub fn request_entity_too_large(limit_bytes: usize) -> Self {
        let message = format!("Request entity too large: limit is {limit_bytes}");
        Self::new(413, "RequestEntityTooLarge", message, Value::Null)
    }

    /// 413 where not the body as such, but something in it is too large.
    pub fn too_large(text: &str) -> Self {
        Self::new(
            413,
            "RequestEntityTooLarge",
            format!("Request entity too large: {text}"),
            Value::Null,
        )
    }

    /// 429 with `Retry-After`.
    pub fn too_many_requests(message: impl Into<String>, retry_after_s: u32) -> Self {
        Self::new(429, "TooManyRequests", message, retry(retry_after_s))
    }

    /// 504: the outcome is unknown. `Timeout: …`
    pub fn timeout(message: &str, retry_after_s: u32) -> Self {
        Self::new(
            504,
            "Timeout",
            format!("Timeout: {message}"),
            retry(retry_after_s),
        )
    }

    /// 504 for a revision that this server has not reached yet.
    pub fn too_large_resource_version(wanted: u64, current: u64) -> Self {
        let mut error = Self::timeout(
            &format!("Too large resource version: {wanted}, current: {current}"),
            1,
        );
        error.details["causes"] =
            json!([{"reason": "ResourceVersionTooLarge", "message": "Too large resource version"}]);
        error
    }

    /// 410, reason `Expired`.
    pub fn expired(message: impl Into<String>) -> Self {
        Self::new(410, "Expired", message, Value::Null)
    }

    /// 410, reason `Gone`.
    pub fn gone(message: impl Into<String>) -> Self {
        Self::new(410, "Gone", message, Value::Null)
    }

    /// 500: `Internal error occurred: …`
    pub fn internal(text: &str) -> Self {
        let details = json!({"causes": [{"message": text}]});
        Self::new(
            500,
            "InternalError",
            format!("Internal error occurred: {text}"),
            details,
        )
    }

    /// 500 without reason: what kube-apiserver makes of an error that it has no class for.
    pub fn unknown(message: impl Into<String>) -> Self {
        Self::new(500, "", message, Value::Null)
    }

    /// 503
    pub fn service_unavailable(message: impl Into<String>) -> Self {
        Self::new(503, "ServiceUnavailable", message, Value::Null)
    }

    /// 507: the disks are too full for it. Kubernetes has neither code nor reason for it; the reason is ours.
    pub fn insufficient_storage(message: impl Into<String>) -> Self {
        Self::new(507, "InsufficientStorage", message, Value::Null)
    }
}

impl fmt::Display for StatusError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for StatusError {}

impl From<SelectorError> for StatusError {
    fn from(error: SelectorError) -> Self {
        Self::bad_request(error.to_string())
    }
}

const OBJECT_MODIFIED: &str =
    "the object has been modified; please apply your changes to the latest version and try again";

/// `deployments.apps`, or `pods` in the core group.
fn qualified(group: &str, resource: &str) -> String {
    if group.is_empty() {
        resource.to_owned()
    } else {
        format!("{resource}.{group}")
    }
}

fn details(group: &str, kind: &str, name: &str) -> Value {
    let mut details = json!({});
    for (field, value) in [("name", name), ("group", group), ("kind", kind)] {
        if !value.is_empty() {
            details[field] = json!(value);
        }
    }
    details
}

fn retry(after_s: u32) -> Value {
    if after_s == 0 {
        json!({})
    } else {
        json!({"retryAfterSeconds": after_s})
    }
}
