//! The validation rules of one version of a custom resource, which are compiled on first use.

use cel::rules::{Rules, Violations};
use schema::Schema;
use serde_json::Value;
use std::sync::OnceLock;
use types::error::{FieldError, FieldErrorKind};

#[derive(Default)]
pub(super) struct LazyRules(OnceLock<Result<Rules, Vec<FieldError>>>);

impl LazyRules {
    /// Adds the rules' errors to those of the other checks. Rules are not evaluated on an object of the wrong shape or size.
    pub(super) fn validate(
        &self,
        schema: &Schema,
        old: Option<&Value>,
        new: &Value,
        mut errors: Vec<FieldError>,
    ) -> Violations {
        use FieldErrorKind::{NotSupported, Required, TooLong, TooMany, TypeInvalid};
        let blocks = |error: &FieldError| {
            matches!(
                error.kind,
                NotSupported | Required | TooLong | TooMany | TypeInvalid
            )
        };
        let mut warnings = Vec::new();
        match self.get(schema) {
            Ok(rules) if rules.is_empty() => {}
            Ok(_) if errors.iter().any(blocks) => {
                let detail = "some validation rules were not checked because the object was invalid; \
                    correct the existing errors to complete validation";
                errors.push(FieldError::invalid("<nil>", Value::Null, detail));
            }
            Ok(rules) => {
                let found = rules.check(old, new);
                errors.extend(found.errors);
                warnings = found.warnings;
            }
            Err(causes) => errors.extend(causes.iter().map(|cause| {
                FieldError::invalid(
                    "<nil>",
                    "object",
                    format!("rule compile error: {}", cause.detail),
                )
            })),
        }
        Violations { errors, warnings }
    }

    fn get(&self, schema: &Schema) -> &Result<Rules, Vec<FieldError>> {
        self.0
            .get_or_init(|| Rules::compile(&schema.source().unwrap_or_default(), "openAPIV3Schema"))
    }
}
