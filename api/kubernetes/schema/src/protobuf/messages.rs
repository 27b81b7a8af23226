//! The protobuf message of each built-in schema: its fields' numbers and wire types. Built on first use.

use crate::{Schema, SchemaSet, Shape, Type};
use std::collections::BTreeMap;
use std::sync::LazyLock;

pub(super) const PARTIAL: &str = "PartialObjectMetadata";
pub(super) const LIST_META: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.ListMeta";
const OBJECT_META: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta";
pub(super) const SCHEMA_PROPS: &str =
    "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps";

/// A message that OpenAPI does not describe: name, `apiVersion`, and fields numbered from 1. A field's type is a message's name, or
/// empty for a string, after `[]` for a list.
type Extra = (
    &'static str,
    &'static str,
    &'static [(&'static str, &'static str)],
);

const GROUP_DISCOVERY_LIST: &[(&str, &str)] =
    &[("metadata", LIST_META), ("items", "[]APIGroupDiscovery")];

#[rustfmt::skip]
const EXTRAS: &[Extra] = &[
    (PARTIAL, "meta.k8s.io/v1", &[("metadata", OBJECT_META)]),
    ("PartialObjectMetadataList", "meta.k8s.io/v1", &[("metadata", LIST_META), ("items", "[]PartialObjectMetadata")]),
    ("APIGroupDiscoveryList", "apidiscovery.k8s.io/v2", GROUP_DISCOVERY_LIST),
    ("APIGroupDiscoveryList", "apidiscovery.k8s.io/v2beta1", GROUP_DISCOVERY_LIST),
    ("APIGroupDiscovery", "", &[("metadata", OBJECT_META), ("versions", "[]APIVersionDiscovery")]),
    ("APIVersionDiscovery", "", &[("version", ""), ("resources", "[]APIResourceDiscovery"), ("freshness", "")]),
    ("APIResourceDiscovery", "", &[
        ("resource", ""), ("responseKind", "GroupVersionKind"), ("scope", ""), ("singularResource", ""), ("verbs", "[]"),
        ("shortNames", "[]"), ("categories", "[]"), ("subresources", "[]APISubresourceDiscovery"),
    ]),
    ("APISubresourceDiscovery", "", &[
        ("subresource", ""), ("responseKind", "GroupVersionKind"), ("acceptedTypes", "[]GroupVersionKind"), ("verbs", "[]"),
    ]),
    ("GroupVersionKind", "", &[("group", ""), ("version", ""), ("kind", "")]),
];

pub(super) struct Table {
    messages: Vec<Message>,
    by_name: BTreeMap<&'static str, usize>,
}

pub(super) struct Message {
    /// Empty for a message that is never sent alone.
    pub api_version: String,
    pub kind: String,
    /// In the order of the canonical JSON.
    pub fields: Vec<Field>,
}

pub(super) struct Field {
    pub name: &'static str,
    /// The numbers of the messages around the field that JSON does not show, outermost first.
    pub inlined: &'static [u32],
    pub number: u32,
    pub count: Count,
    pub ty: Ty,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Count {
    One,
    List,
    Map,
    /// Each value is a message with the items in its first field.
    MapOfLists,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Ty {
    String,
    Bytes,
    Int32,
    Int64,
    Double,
    Bool,
    /// An index into the table.
    Message(usize),
    Quantity,
    IntOrString,
    Time,
    MicroTime,
    /// JSON text in the first field: `RawExtension`, `FieldsV1`, `JSON`.
    Raw,
    /// A message without fields.
    Empty,
    /// A `JSONSchemaProps` (1) or a list of them (2).
    SchemaOrSchemas,
    /// A `JSONSchemaProps` (1) or a list of strings (2).
    SchemaOrStrings,
    /// A boolean (1), or true and a `JSONSchemaProps` (2).
    BoolOrSchema,
}

type Names = BTreeMap<&'static str, usize>;

impl Table {
    pub fn get() -> &'static Self {
        static TABLE: LazyLock<Table> = LazyLock::new(Table::build);
        &TABLE
    }

    fn build() -> Self {
        let schemas = SchemaSet::builtin().schemas();
        let structs =
            Vec::from_iter(schemas.filter(|schema| matches!(schema.shape, Shape::Struct(_))));
        let names = structs.iter().map(|schema| schema.name.as_str());
        let by_name: Names = names
            .chain(EXTRAS.iter().map(|extra| extra.0))
            .zip(0..)
            .collect();
        let described = structs.iter().map(|schema| described(schema, &by_name));
        let extras = EXTRAS.iter().map(|row| extra(row, &by_name));
        Self {
            messages: described.chain(extras).collect(),
            by_name,
        }
    }

    pub fn at(&self, index: usize) -> &Message {
        &self.messages[index]
    }

    pub fn named(&self, name: &str) -> Option<&Message> {
        self.by_name.get(name).map(|index| self.at(*index))
    }

    /// A message that a constant of this file names.
    pub fn extra(&self, name: &str) -> &Message {
        self.at(self.by_name[name])
    }

    pub fn of_kind(&self, api_version: &str, kind: &str) -> Option<&Message> {
        let mut messages = self.messages.iter();
        messages.find(|message| message.kind == kind && message.api_version == api_version)
    }
}

impl Message {
    /// A field by its JSON name. The search starts at `next`, where canonical JSON has the following field.
    pub fn field(&self, name: &[u8], next: &mut usize) -> Option<&Field> {
        let mut order = (*next..self.fields.len()).chain(0..*next);
        let index = order.find(|index| self.fields[*index].name.as_bytes() == name)?;
        *next = index + 1;
        Some(&self.fields[index])
    }
}

fn described(schema: &'static Schema, names: &Names) -> Message {
    let field = |field: &'static crate::Field| {
        let (number, inlined) = match (schema.short_name(), field.name.as_str()) {
            // Go's `Verbs` is a list in JSON, and a message around a list in protobuf.
            ("APIResource", "verbs") => (&1, field.number.as_slice()),
            _ => field.number.split_last()?,
        };
        let (count, ty) = match &field.ty {
            Type::List(item) => (Count::List, &**item),
            Type::Map(value) => match &**value {
                Type::List(item) => (Count::MapOfLists, &**item),
                value => (Count::Map, value),
            },
            ty => (Count::One, ty),
        };
        Some(Field {
            name: &field.name,
            inlined,
            number: *number,
            count,
            ty: wire_type(ty, names),
        })
    };
    let (group, version, kind) = schema.gvk.clone().unwrap_or_default();
    Message {
        api_version: if group.is_empty() {
            version
        } else {
            format!("{group}/{version}")
        },
        kind,
        fields: schema.fields().iter().filter_map(field).collect(),
    }
}

fn wire_type(ty: &Type, names: &Names) -> Ty {
    let schema = match ty {
        Type::String => return Ty::String,
        Type::Bytes => return Ty::Bytes,
        Type::Int32 => return Ty::Int32,
        Type::Int64 => return Ty::Int64,
        Type::Double => return Ty::Double,
        Type::Bool => return Ty::Bool,
        Type::Named(named) => named.schema(),
        _ => return Ty::Raw,
    };
    match (schema.short_name(), &schema.shape) {
        ("JSONSchemaPropsOrArray", _) => Ty::SchemaOrSchemas,
        ("JSONSchemaPropsOrStringArray", _) => Ty::SchemaOrStrings,
        ("JSONSchemaPropsOrBool", _) => Ty::BoolOrSchema,
        ("CustomResourceSubresourceStatus", _) => Ty::Empty,
        (_, Shape::Struct(_)) => Ty::Message(names[schema.name.as_str()]),
        (_, Shape::Quantity) => Ty::Quantity,
        (_, Shape::IntOrString) => Ty::IntOrString,
        (_, Shape::Time) => Ty::Time,
        (_, Shape::MicroTime) => Ty::MicroTime,
        _ => Ty::Raw,
    }
}

fn extra(&(kind, api_version, fields): &Extra, names: &Names) -> Message {
    let field = |(&(name, ty), number): (&(&'static str, &str), u32)| {
        let (count, ty) = ty
            .strip_prefix("[]")
            .map_or((Count::One, ty), |item| (Count::List, item));
        Field {
            name,
            inlined: &[],
            number,
            count,
            ty: if ty.is_empty() {
                Ty::String
            } else {
                Ty::Message(names[ty])
            },
        }
    };
    Message {
        api_version: api_version.to_owned(),
        kind: kind.to_owned(),
        fields: fields.iter().zip(1..).map(field).collect(),
    }
}
