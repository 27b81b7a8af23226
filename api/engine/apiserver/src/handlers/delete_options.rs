//! Reads `DeleteOptions` from a request's body or query.

use crate::request::negotiate::{Encoding, body_encoding};
use crate::request::query::options_invalid;
use crate::request::{RequestContext, Target};
use encoding::{json as json_schema, yaml};
use eventstore::Intent;
use schema::{SchemaSet, protobuf};
use serde_json::{Value, json};
use types::deletion::{DeleteOptions, Propagation};
use types::error::{FieldError, StatusError};

const DELETE_OPTIONS: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions";

#[derive(Clone, Debug)]
pub(super) struct DeleteRequest {
    pub options: DeleteOptions,
    pub dry_run: bool,
}

impl DeleteRequest {
    /// From the body if there is one, else from the query.
    pub fn read(call: &RequestContext) -> Result<Self, StatusError> {
        if call.body.is_empty() {
            return Self::from_query(call);
        }
        Self::from_value(&read_body(call)?)
    }

    fn from_query(call: &RequestContext) -> Result<Self, StatusError> {
        let mut value = json!({});
        if let Some(grace_s) = call.query.integer("gracePeriodSeconds")? {
            value["gracePeriodSeconds"] = json!(grace_s);
        }
        if let Some(policy) = call.query.get("propagationPolicy") {
            value["propagationPolicy"] = json!(policy);
        }
        if call.query.get("orphanDependents").is_some() {
            value["orphanDependents"] = json!(call.query.flag("orphanDependents"));
        }
        value["dryRun"] = call
            .query
            .all("dryRun")
            .filter(|value| !value.is_empty())
            .collect();
        Self::from_value(&value)
    }

    /// From a DeleteOptions object.
    pub fn from_value(value: &Value) -> Result<Self, StatusError> {
        let mut errors = Vec::new();
        let policy = value["propagationPolicy"].as_str();
        let orphans = value["orphanDependents"].as_bool();
        if policy.is_some() && orphans.is_some() {
            errors.push(FieldError::invalid(
                "propagationPolicy",
                policy.unwrap_or_default(),
                "orphanDependents and deletionPropagation cannot be both set",
            ));
        }
        let propagation = match (policy, orphans) {
            (Some("Foreground"), _) => Some(Propagation::Foreground),
            (Some("Background"), _) | (None, Some(false)) => Some(Propagation::Background),
            (Some("Orphan"), _) | (None, Some(true)) => Some(Propagation::Orphan),
            (Some(other), _) => {
                errors.push(FieldError::not_supported(
                    "propagationPolicy",
                    other,
                    &["Foreground", "Background", "Orphan", "nil"],
                ));
                None
            }
            (None, None) => None,
        };
        let mut dry_run = false;
        for mode in value["dryRun"].as_array().into_iter().flatten() {
            match mode.as_str().unwrap_or_default() {
                "All" => dry_run = true,
                other => {
                    errors.push(FieldError::not_supported("dryRun", other, &["All"]));
                }
            }
        }
        if !errors.is_empty() {
            return Err(options_invalid("DeleteOptions", &errors));
        }
        let text = |field: &str| value["preconditions"][field].as_str().map(str::to_owned);
        let options = DeleteOptions {
            grace_s: value["gracePeriodSeconds"].as_i64(),
            propagation,
            uid: text("uid"),
            resource_version: text("resourceVersion"),
        };
        Ok(Self { options, dry_run })
    }

    pub fn intent(&self, target: &Target) -> Intent {
        let propagation = match self
            .options
            .propagation
            .unwrap_or(target.kind.default_propagation)
        {
            Propagation::Background => "Background",
            Propagation::Foreground => "Foreground",
            Propagation::Orphan => "Orphan",
        };
        Intent::Delete {
            grace_s: self.options.grace_s,
            propagation: propagation.into(),
        }
    }
}

/// A DELETE's body. A mistyped `dryRun` or precondition must not be ignored, because the object would be deleted.
fn read_body(call: &RequestContext) -> Result<Value, StatusError> {
    let refuse = |error: String| {
        StatusError::bad_request(format!(
            "couldn't get version/kind; json parse error: {error}"
        ))
    };
    let schema = SchemaSet::builtin()
        .get(DELETE_OPTIONS)
        .expect("the schema table has the options of a DELETE: a test reads them");
    let value = match body_encoding(&call.content_type())? {
        Encoding::Protobuf => {
            let envelope = protobuf::open(&call.body).map_err(StatusError::bad_request)?;
            check_kind(&envelope.kind)?;
            return protobuf::read(schema, envelope.message).map_err(StatusError::bad_request);
        }
        Encoding::Json => json_schema::parse(&call.body).map_err(refuse)?.value,
        Encoding::Yaml => yaml::parse(&call.body).map_err(refuse)?.0,
    };
    check_kind(value["kind"].as_str().unwrap_or_default())?;
    if !value.is_null() {
        schema::decode::convert(schema, value.clone()).map_err(StatusError::bad_request)?;
    }
    Ok(value)
}

fn check_kind(kind: &str) -> Result<(), StatusError> {
    match kind {
        "" | "DeleteOptions" => Ok(()),
        _ => Err(StatusError::bad_request(format!(
            "the body of a DELETE must be DeleteOptions, not {kind}"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Grace 30 and a dry run, as `DeleteOptions` in protobuf without its envelope.
    #[test]
    fn options_are_read_from_protobuf() {
        let message = [&[0x08, 30, 0x2a, 3][..], b"All"].concat();
        let options = protobuf::read(SchemaSet::builtin().get(DELETE_OPTIONS).unwrap(), &message);
        assert_eq!(
            options,
            Ok(json!({"gracePeriodSeconds": 30, "dryRun": ["All"]}))
        );
    }

    #[test]
    fn options_are_read_or_refused() {
        let rows = [
            (json!({}), Ok((None, None, false))),
            (
                json!({"gracePeriodSeconds": 5, "propagationPolicy": "Foreground"}),
                Ok((Some(5), Some(Propagation::Foreground), false)),
            ),
            (
                json!({"orphanDependents": true}),
                Ok((None, Some(Propagation::Orphan), false)),
            ),
            (json!({"dryRun": ["All"]}), Ok((None, None, true))),
            (json!({"dryRun": ["Some"]}), Err(422)),
            (json!({"propagationPolicy": "Sideways"}), Err(422)),
            (
                json!({"propagationPolicy": "Orphan", "orphanDependents": true}),
                Err(422),
            ),
        ];
        for (value, expected) in rows {
            let read = DeleteRequest::from_value(&value)
                .map(|read| (read.options.grace_s, read.options.propagation, read.dry_run));
            assert_eq!(read.map_err(|error| error.code), expected, "{value}");
        }
    }
}
