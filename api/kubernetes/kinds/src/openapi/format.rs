//! The two OpenAPI formats, and how each refers to a schema.

use serde_json::{Value, json};

/// The package of the types that all groups share.
pub(super) const META: &str = "io.k8s.apimachinery.pkg.apis.meta.v1";

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Format {
    V2,
    V3,
}

pub(super) fn reference(name: &str, format: Format) -> Value {
    match format {
        Format::V2 => json!({"$ref": format!("#/definitions/{name}")}),
        Format::V3 => json!({"$ref": format!("#/components/schemas/{name}")}),
    }
}
