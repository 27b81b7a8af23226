//! What CEL takes from a structural OpenAPI schema: static types, how JSON is converted, list semantics, and sizes for cost estimates.

use super::typing::{Object, Type};
use serde_json::{Value as Json, json};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::json::{entries, items, text};

/// Kubernetes assumes that a value without a declared bound fills a request of this size.
pub(super) const REQUEST_BYTES: u64 = 3 << 20;

const RESERVED_WORDS: [&str; 21] = [
    "true",
    "false",
    "null",
    "in",
    "as",
    "break",
    "const",
    "continue",
    "else",
    "for",
    "function",
    "if",
    "import",
    "let",
    "loop",
    "package",
    "namespace",
    "return",
    "var",
    "void",
    "while",
];
const ESCAPES: [(&str, &str); 4] = [
    ("__", "__underscores__"),
    (".", "__dot__"),
    ("-", "__dash__"),
    ("/", "__slash__"),
];

#[derive(Debug)]
pub struct Schema {
    pub(super) form: Form,
    /// None if the schema gives no type. Expressions cannot reach such a value.
    pub(super) ty: Option<Type>,
    /// Of a list's items or a map's values.
    pub(super) element: Option<Arc<Schema>>,
    pub(super) properties: BTreeMap<String, Arc<Schema>>,
    /// The most bytes, items or entries that a value can have.
    pub(super) max_size: u64,
    /// The length of the shortest value, as JSON.
    pub(super) min_bytes: u64,
}

#[derive(Debug, PartialEq)]
pub(super) enum Form {
    /// The JSON value decides.
    Plain,
    Integer,
    Number,
    Bytes,
    Duration,
    Timestamp,
    /// Has only the declared properties, under their escaped names.
    Object,
    Set,
    /// A list of objects that these fields identify.
    MapList(Vec<String>),
}

static UNTYPED: Schema = Schema::new(Form::Plain, None, 0, 1);

impl Schema {
    const fn new(form: Form, ty: Option<Type>, max_size: u64, min_bytes: u64) -> Self {
        Self {
            form,
            ty,
            element: None,
            properties: BTreeMap::new(),
            max_size,
            min_bytes,
        }
    }

    /// For JSON that has no schema.
    pub fn untyped() -> &'static Self {
        &UNTYPED
    }

    /// The schema of a whole resource: `apiVersion`, `kind`, `metadata.name` and `metadata.generateName` need not be declared.
    pub fn of_resource(openapi: &Json) -> Self {
        Self::object(openapi, &["apiVersion", "kind", "metadata"])
    }

    pub fn of(openapi: &Json) -> Self {
        if openapi["x-kubernetes-int-or-string"] == true {
            return Self::new(Form::Plain, Some(Type::Dyn), string_bytes(openapi), 1);
        }
        let scalar = |form, name, max_size, min_bytes| {
            Self::new(form, Some(Type::Named(name)), max_size, min_bytes)
        };
        match (text(&openapi["type"]), text(&openapi["format"])) {
            ("boolean", _) => scalar(Form::Plain, "bool", 0, 4),
            ("integer", _) => scalar(Form::Integer, "int", 0, 1),
            ("number", _) => scalar(Form::Number, "double", 0, 1),
            ("string", "byte") => {
                let size = openapi["maxLength"].as_u64().unwrap_or(REQUEST_BYTES - 2);
                scalar(Form::Bytes, "bytes", size, 2)
            }
            ("string", "duration") => scalar(Form::Duration, "duration", 0, 3),
            ("string", "date") => scalar(Form::Timestamp, "timestamp", 0, 12),
            ("string", "date-time") => scalar(Form::Timestamp, "timestamp", 0, 21),
            ("string", _) => scalar(Form::Plain, "string", string_bytes(openapi), 2),
            ("array", _) => Self::list(openapi),
            ("object", _) if openapi["additionalProperties"].is_object() => Self::map(openapi),
            ("object", _) if openapi["x-kubernetes-embedded-resource"] == true => {
                Self::of_resource(openapi)
            }
            ("object", _) => Self::object(openapi, &[]),
            _ => Self::new(Form::Plain, None, 0, 1),
        }
    }

    pub(super) fn element(&self) -> &Self {
        self.element.as_deref().unwrap_or(&UNTYPED)
    }

    /// Of the value under a key in an object or a map.
    pub(super) fn child(&self, key: &str) -> &Self {
        self.properties.get(key).map_or(self.element(), Arc::as_ref)
    }

    fn list(openapi: &Json) -> Self {
        let element = Self::of(&openapi["items"]);
        let keys = items(&openapi["x-kubernetes-list-map-keys"]);
        let form = match text(&openapi["x-kubernetes-list-type"]) {
            "set" => Form::Set,
            "map" => Form::MapList(keys.iter().map(|key| text(key).to_owned()).collect()),
            _ => Form::Plain,
        };
        let fitting = (REQUEST_BYTES - 2) / (element.min_bytes + 1);
        let size = openapi["maxItems"].as_u64().unwrap_or(fitting);
        let mut list = Self::new(form, element.ty.clone().map(Type::list), size, 2);
        list.element = Some(Arc::new(element));
        list
    }

    fn map(openapi: &Json) -> Self {
        let element = Self::of(&openapi["additionalProperties"]);
        let fitting = (REQUEST_BYTES - 2) / (element.min_bytes + 6);
        let size = openapi["maxProperties"].as_u64().unwrap_or(fitting);
        let ty = element.ty.clone().map(|ty| Type::map(Type::STRING, ty));
        let mut map = Self::new(Form::Plain, ty, size, 2);
        map.element = Some(Arc::new(element));
        map
    }

    fn object(openapi: &Json, implied: &[&str]) -> Self {
        let mut object = Self::new(Form::Object, None, 0, 2);
        let declared = &openapi["properties"];
        let required: BTreeSet<&str> = items(&openapi["required"]).iter().map(text).collect();
        let names = entries(declared).map(|(name, _)| name.as_str());
        let undeclared = implied.iter().filter(|name| declared[**name].is_null());
        let mut fields = BTreeMap::new();
        for name in names.chain(undeclared.copied()) {
            let property = match &declared[name] {
                metadata if name == "metadata" && implied.contains(&name) => {
                    Self::object(metadata, &["name", "generateName"])
                }
                Json::Null => Self::of(&json!({"type": "string"})),
                property => Self::of(property),
            };
            if let Some(ty) = &property.ty {
                fields.extend(escape(name).map(|name| (name, ty.clone())));
                if required.contains(name) && declared[name]["default"].is_null() {
                    object.min_bytes += name.len() as u64 + property.min_bytes + 4;
                }
            }
            object
                .properties
                .insert(name.to_owned(), Arc::new(property));
        }
        let (name, fields) = ("object".to_owned(), Some(fields));
        object.ty = Some(Type::Object(Arc::new(Object { name, fields })));
        object
    }
}

fn string_bytes(openapi: &Json) -> u64 {
    let values = items(&openapi["enum"]).iter();
    let longest = values.map(|value| text(value).len() as u64).max();
    let declared = openapi["maxLength"].as_u64();
    let declared = declared.map(|characters| characters.saturating_mul(4));
    declared.or(longest).unwrap_or(REQUEST_BYTES - 2)
}

pub(super) fn is_reserved(word: &str) -> bool {
    RESERVED_WORDS.contains(&word)
}

/// The identifier for a property (`a-b` is `a__dash__b`), if it has one.
pub(super) fn escape(name: &str) -> Option<String> {
    if is_reserved(name) {
        return Some(format!("__{name}__"));
    }
    let allowed = |c: char| c.is_ascii_alphanumeric() || "_.-/".contains(c);
    let fits = name.starts_with(|c: char| !c.is_ascii_digit()) && name.chars().all(allowed);
    let replace = |name: String, (plain, escaped): &(&str, &str)| name.replace(plain, escaped);
    fits.then(|| ESCAPES.iter().fold(name.to_owned(), replace))
}

pub(super) fn unescape(identifier: &str) -> Cow<'_, str> {
    if !identifier.contains("__") {
        return Cow::Borrowed(identifier);
    }
    let word = identifier.strip_prefix("__");
    let word = word.and_then(|word| word.strip_suffix("__"));
    if let Some(word) = word.filter(|word| is_reserved(word)) {
        return Cow::Borrowed(word);
    }
    let (mut name, mut rest) = (String::new(), identifier);
    while let Some(c) = rest.chars().next() {
        let first = &rest[..c.len_utf8()];
        let escape = ESCAPES.iter().find(|(_, text)| rest.starts_with(text));
        let (plain, escaped) = escape.copied().unwrap_or((first, first));
        name.push_str(plain);
        rest = &rest[escaped.len()..];
    }
    Cow::Owned(name)
}
