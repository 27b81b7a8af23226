//! Schemas: the fields of each type, their defaults, and how lists and maps merge.
//!
//! One description of a type serves decoding, defaults, patches, field ownership and OpenAPI. Schemas live in a [`SchemaSet`]: the built-in
//! set, compiled by `compile.py` from kube-apiserver's OpenAPI documents, or a set built at run time from one OpenAPI schema.

mod custom;
pub mod decode;
pub mod defaults;
mod definition;
#[cfg(test)]
mod pod_references_tests;
pub mod protobuf;
mod scalars;
mod set;
pub mod structural;
pub mod unstructured;
pub mod walk;

pub use custom::SchemaError;
pub use definition::{Definition, ScalePaths};
pub use set::{Reference, SchemaSet};

use encoding::{json, scan};
use serde_json::Value;
use std::collections::HashMap;
use std::sync::OnceLock;

/// The descriptions of the built-in schemas and their fields, by the Kubernetes Authors (Apache License 2.0). It is a gzipped JSON object
/// with one OpenAPI schema for each name.
pub static DESCRIPTIONS: &[u8] = include_bytes!("data/descriptions.json.gz");

/// One named type: `io.k8s.api.core.v1.PodSpec`.
#[derive(Debug)]
pub struct Schema {
    pub name: String,
    /// (group, version, kind) of what is served as an object of its own.
    pub gvk: Option<(String, String, String)>,
    pub shape: Shape,
    /// The whole is one value to owners and merges: nobody owns a part of it.
    pub atomic: bool,
    pub required: Vec<String>,
    /// Fields that the schema does not name are kept (`x-kubernetes-preserve-unknown-fields`).
    pub preserves_unknown: bool,
    /// The row as compiled, for OpenAPI. It is JSON text, which takes a tenth of the memory. Empty for an anonymous schema.
    pub row: Box<str>,
    is_custom: bool,
    /// Set for the kind of a CustomResourceDefinition.
    defined: OnceLock<Box<definition::Defined>>,
}

#[derive(Debug)]
pub enum Shape {
    Struct(Fields),
    /// Anything at all, kept as it came.
    Any,
    Quantity,
    IntOrString,
    /// RFC 3339, whole seconds.
    Time,
    /// RFC 3339 with six digits.
    MicroTime,
}

/// In the order they are written: kind, apiVersion, metadata, then the others by name.
#[derive(Debug, Default)]
pub struct Fields {
    list: Vec<Field>,
    index: HashMap<String, usize, foldhash::fast::RandomState>,
}

#[derive(Debug)]
pub struct Field {
    pub name: String,
    pub ty: Type,
    /// Absent and zero are two things: zero is kept.
    pub pointer: bool,
    /// Written even when it is zero.
    pub always: bool,
    /// A default that Kubernetes states in the schema (others are code).
    pub default: Option<Value>,
    /// The owner of a list or a map, by field: overrides the type's own.
    pub list: ListType,
    pub atomic: bool,
    pub merge_key: Option<String>,
    pub merges: bool,
    /// A map that a patch replaces whole.
    pub replaces: bool,
    /// Its number in protobuf, after those of the messages that JSON inlines around it; empty for none.
    pub number: Vec<u32>,
    /// The Go type, where it is not what the type says: `v1.PullPolicy`.
    go: Option<String>,
}

/// How a list is owned and merged (`x-kubernetes-list-type`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListType {
    Atomic,
    Set,
    /// By these fields of its items.
    Map(Vec<String>),
}

#[derive(Clone, Debug, PartialEq)]
pub enum Type {
    String,
    Bytes,
    Int32,
    Int64,
    Double,
    Bool,
    List(Box<Type>),
    Map(Box<Type>),
    /// A named type: see [`Type::schema`].
    Named(Reference),
    Any,
}

impl Schema {
    /// The OpenAPI schema that a custom kind was built from.
    pub fn source(&self) -> Option<Value> {
        let text = scan::find(self.row.as_bytes(), &["source"])?;
        let text: String = serde_json::from_slice(text).ok()?;
        Some(json::parse(text.as_bytes()).ok()?.value)
    }

    fn is_custom(&self) -> bool {
        self.is_custom
    }

    /// True for a nested object of a custom kind, which has no name of its own in OpenAPI.
    pub fn is_anonymous(&self) -> bool {
        self.row.is_empty()
    }

    pub fn field(&self, name: &str) -> Option<&Field> {
        match &self.shape {
            Shape::Struct(fields) => fields.get(name),
            _ => None,
        }
    }

    pub fn fields(&self) -> &[Field] {
        match &self.shape {
            Shape::Struct(fields) => &fields.list,
            _ => &[],
        }
    }

    /// The name without its package: `PodSpec`.
    pub fn short_name(&self) -> &str {
        self.name.rsplit('.').next().unwrap_or_default()
    }

    /// `v1.PodSpec`
    fn go_name(&self) -> &str {
        let mut dots = self.name.rmatch_indices('.');
        dots.nth(1)
            .map_or(self.name.as_str(), |(at, _)| &self.name[at + 1..])
    }
}

impl Fields {
    fn get(&self, name: &str) -> Option<&Field> {
        self.index.get(name).map(|index| &self.list[*index])
    }
}

impl Type {
    /// The named type that this is.
    pub fn schema(&self) -> Option<&Schema> {
        match self {
            Self::Named(named) => Some(named.schema()),
            _ => None,
        }
    }

    /// The type of a list's items or a map's values.
    pub fn element(&self) -> Option<&Type> {
        match self {
            Self::List(element) | Self::Map(element) => Some(element),
            _ => None,
        }
    }

    /// The type as Go prints it.
    fn go_name(&self) -> String {
        match self {
            Self::String => "string".into(),
            Self::Bytes => "[]uint8".into(),
            Self::Int32 => "int32".into(),
            Self::Int64 => "int64".into(),
            Self::Double => "float64".into(),
            Self::Bool => "bool".into(),
            Self::List(element) => format!("[]{}", element.go_name()),
            Self::Map(element) => format!("map[string]{}", element.go_name()),
            Self::Named(named) => named.schema().go_name().to_owned(),
            Self::Any => "interface {}".into(),
        }
    }
}
