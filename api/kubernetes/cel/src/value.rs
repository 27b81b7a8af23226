//! Runtime values. JSON is borrowed and converted only where an expression reads it, and cloning a value takes constant time.

use super::access_check::Check;
use super::budget::{Budget, ELEMENT, ENTRY, UNIT};
use super::error::{Error, failed};
use super::schema::{Form, Schema, unescape};
use super::time;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use chrono::{DateTime, Utc};
use encoding::uri::Uri;
use ipnet::IpNet;
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::Deref;
use std::rc::Rc;
use types::quantity::Quantity;

pub(super) type Outcome<'a> = Result<Value<'a>, Error>;

#[derive(Clone, Debug)]
pub enum Value<'a> {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    String(Text<'a>),
    Bytes(Rc<[u8]>),
    /// Nanoseconds.
    Duration(i64),
    Timestamp(DateTime<Utc>),
    List(List<'a>),
    Map(Map<'a>),
    Optional(Option<Rc<Value<'a>>>),
    Type(&'static str),
    Quantity(Rc<Quantity>),
    Url(Rc<Uri>),
    Ip(IpAddr),
    Cidr(IpNet),
    Format(&'static str),
    Semver(Rc<semver::Version>),
    /// The authorizer, a check that is being put together, or its decision.
    Authorization(Rc<Check<'a>>),
    /// An admission policy's `variables`, whose fields the evaluator gets from its scope.
    Variables,
}

#[derive(Clone, Debug)]
pub enum Text<'a> {
    Borrowed(&'a str),
    Shared(Rc<str>),
}

/// The schema is the list's own, and says whether it is a set or a map list.
#[derive(Clone, Debug)]
pub enum List<'a> {
    Json(&'a [Json], &'a Schema),
    Built(Rc<Built<Vec<Value<'a>>>>, &'a Schema),
}

#[derive(Clone, Debug)]
pub enum Map<'a> {
    Json(&'a serde_json::Map<String, Json>, &'a Schema),
    Built(Rc<Built<Entries<'a>>>),
}

/// A collection that an expression made.
#[derive(Debug)]
pub struct Built<T> {
    contents: T,
    depth: usize,
    /// In a map of maps: an absent key gives an empty map.
    is_total: bool,
}

/// Holds each key as it was given, beside its value.
pub type Entries<'a> = BTreeMap<Key, (Value<'a>, Value<'a>)>;

/// `1`, `1u` and `1.0` are the same key.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    Bool(bool),
    Number(i128),
    String(String),
}

impl<'a> Value<'a> {
    pub fn from_json(json: &'a Json, schema: &'a Schema, budget: &mut Budget) -> Outcome<'a> {
        Ok(match json {
            Json::Null => Self::Null,
            Json::Bool(value) => Self::Bool(*value),
            Json::Number(number) => {
                let double = number.as_f64().unwrap_or(f64::NAN);
                match (&schema.form, number.as_i64()) {
                    (Form::Number, _) => Self::Double(double),
                    (_, Some(int)) => Self::Int(int),
                    (Form::Integer, None) if double.fract() == 0.0 => Self::Int(double as i64),
                    (_, None) => Self::Double(double),
                }
            }
            Json::String(text) if schema.form == Form::Plain => Self::String(Text::Borrowed(text)),
            Json::String(text) => {
                budget.charge(text.len())?;
                Self::formatted(text, &schema.form)?
            }
            Json::Array(items) => Self::List(List::Json(items, schema)),
            Json::Object(entries) => Self::Map(Map::Json(entries, schema)),
        })
    }

    fn formatted(text: &'a str, form: &Form) -> Outcome<'a> {
        let (value, what) = match form {
            Form::Bytes => {
                let bytes = STANDARD.decode(text).or_else(|_| URL_SAFE.decode(text));
                let value = bytes.ok().map(|bytes| Self::Bytes(bytes.into()));
                (value, "byte formatted string")
            }
            Form::Duration => {
                let value = time::parse_schema_duration(text).map(Self::Duration);
                (value, "duration")
            }
            Form::Timestamp => {
                let value = time::parse_schema_timestamp(text).map(Self::Timestamp);
                (value, "date-time formatted string")
            }
            _ => return Ok(Self::String(Text::Borrowed(text))),
        };
        value.ok_or_else(|| failed(format!("Invalid {what} {text}")))
    }

    /// The caller has charged for the bytes.
    pub(super) fn string(text: impl Into<Rc<str>>) -> Self {
        Self::String(Text::Shared(text.into()))
    }

    /// Charges for a string that is cut out of another, or that is short.
    pub(super) fn copied(text: &str, budget: &mut Budget) -> Outcome<'a> {
        budget.charge(UNIT + text.len())?;
        Ok(Self::string(text))
    }

    /// The caller has charged for the elements.
    pub(super) fn list(values: Vec<Self>) -> Self {
        Self::list_like(values, Schema::untyped())
    }

    pub(super) fn list_like(contents: Vec<Self>, schema: &'a Schema) -> Self {
        let depth = 1 + contents.iter().map(Self::depth).max().unwrap_or(0);
        Self::List(List::Built(
            Rc::new(Built {
                contents,
                depth,
                is_total: false,
            }),
            schema,
        ))
    }

    pub(super) fn map(contents: Entries<'a>) -> Self {
        let depths = contents.values().map(|(_, value)| value.depth());
        let depth = 1 + depths.max().unwrap_or(0);
        Self::Map(Map::Built(Rc::new(Built {
            contents,
            depth,
            is_total: false,
        })))
    }

    /// A map of maps that has every key.
    pub(super) fn total_map(contents: Entries<'a>) -> Self {
        Self::Map(Map::Built(Rc::new(Built {
            contents,
            depth: 2,
            is_total: true,
        })))
    }

    pub fn optional(value: Option<Self>) -> Self {
        Self::Optional(value.map(Rc::new))
    }

    /// The levels that expressions have wrapped around the input.
    pub(super) fn depth(&self) -> usize {
        match self {
            Self::List(List::Built(built, _)) => built.depth,
            Self::Map(Map::Built(built)) => built.depth,
            Self::Optional(Some(value)) => 1 + value.depth(),
            _ => 0,
        }
    }

    pub(super) fn type_name(&self) -> &'static str {
        match self {
            Self::Null => "null_type",
            Self::Bool(_) => "bool",
            Self::Int(_) => "int",
            Self::Uint(_) => "uint",
            Self::Double(_) => "double",
            Self::String(_) => "string",
            Self::Bytes(_) => "bytes",
            Self::Duration(_) => "google.protobuf.Duration",
            Self::Timestamp(_) => "google.protobuf.Timestamp",
            Self::List(_) => "list",
            Self::Map(_) => "map",
            Self::Optional(_) => "optional_type",
            Self::Type(_) => "type",
            Self::Quantity(_) => "kubernetes.Quantity",
            Self::Url(_) => "kubernetes.URL",
            Self::Ip(_) => "net.IP",
            Self::Cidr(_) => "net.CIDR",
            Self::Format(_) => "kubernetes.NamedFormat",
            Self::Semver(_) => "kubernetes.Semver",
            Self::Authorization(check) => check.type_name(),
            Self::Variables => "kubernetes.variables",
        }
    }

    /// The length of a string or of bytes, and zero for other values.
    pub(super) fn text_bytes(&self) -> usize {
        match self {
            Self::String(text) => text.len(),
            Self::Bytes(bytes) => bytes.len(),
            _ => 0,
        }
    }

    /// A number of any type, if it is whole.
    pub(super) fn whole_number(&self) -> Option<i128> {
        match *self {
            Self::Int(number) => Some(number.into()),
            Self::Uint(number) => Some(number.into()),
            Self::Double(number) if number.fract() == 0.0 && number.abs() < 1e30 => {
                Some(number as i128)
            }
            _ => None,
        }
    }

    /// As a key or an index appears in an error.
    pub(super) fn describe(&self) -> String {
        match self {
            Self::String(text) => text.to_string(),
            Self::Bool(value) => value.to_string(),
            Self::Int(number) => number.to_string(),
            Self::Uint(number) => number.to_string(),
            Self::Double(number) => format!("{number:?}"),
            other => other.type_name().to_owned(),
        }
    }

    fn key(&self, budget: &mut Budget) -> Result<Option<Key>, Error> {
        Ok(match self {
            Self::Bool(value) => Some(Key::Bool(*value)),
            Self::String(text) => {
                budget.charge(text.len())?;
                Some(Key::String(text.to_string()))
            }
            other => other.whole_number().map(Key::Number),
        })
    }
}

impl Deref for Text<'_> {
    type Target = str;

    fn deref(&self) -> &str {
        match self {
            Self::Borrowed(text) => text,
            Self::Shared(text) => text,
        }
    }
}

impl<'a> List<'a> {
    pub(super) fn len(&self) -> usize {
        match self {
            Self::Json(items, _) => items.len(),
            Self::Built(built, _) => built.contents.len(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn schema(&self) -> &'a Schema {
        match self {
            Self::Json(_, schema) | Self::Built(_, schema) => schema,
        }
    }

    pub(super) fn get(&self, index: usize, budget: &mut Budget) -> Outcome<'a> {
        budget.charge(1)?;
        match self {
            Self::Json(items, schema) if let Some(item) = items.get(index) => {
                Value::from_json(item, schema.element(), budget)
            }
            Self::Built(built, _) if let Some(item) = built.contents.get(index) => Ok(item.clone()),
            _ => Err(failed(format!("index out of bounds: {index}"))),
        }
    }

    pub(super) fn to_vec(&self, budget: &mut Budget) -> Result<Vec<Value<'a>>, Error> {
        budget.charge_each(self.len(), ELEMENT)?;
        (0..self.len()).map(|at| self.get(at, budget)).collect()
    }
}

impl<'a> Map<'a> {
    /// The value of the keys that it does not list.
    pub(super) fn fallback(&self) -> Option<Value<'a>> {
        matches!(self, Self::Built(built) if built.is_total).then(|| Value::map(Entries::new()))
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Self::Json(entries, _) => entries.len(),
            Self::Built(built) => built.contents.len(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// An object's properties are named by their escaped names.
    pub(super) fn get(&self, key: &Value, budget: &mut Budget) -> Result<Option<Value<'a>>, Error> {
        match (self, key) {
            (Self::Json(_, schema), Value::String(name)) if schema.form == Form::Object => {
                budget.charge(if name.contains("__") { name.len() } else { 0 })?;
                self.property(&unescape(name), budget)
            }
            (Self::Json(..), Value::String(name)) => self.property(name, budget),
            (Self::Json(..), _) => Ok(None),
            (Self::Built(built), _) => {
                let entry = key.key(budget)?.and_then(|key| built.contents.get(&key));
                Ok(entry.map(|(_, value)| value.clone()))
            }
        }
    }

    /// By its name in JSON. A property that is null or undeclared is absent.
    pub(super) fn property(
        &self,
        name: &str,
        budget: &mut Budget,
    ) -> Result<Option<Value<'a>>, Error> {
        let Self::Json(entries, schema) = *self else {
            return self.get(&Value::String(Text::Borrowed(name)), budget);
        };
        budget.charge(name.len() / 4)?;
        let visible = |json: &&Json| {
            schema.form != Form::Object || (!json.is_null() && schema.properties.contains_key(name))
        };
        let json = entries.get(name).filter(visible);
        json.map(|json| Value::from_json(json, schema.child(name), budget))
            .transpose()
    }

    /// In the order of the keys.
    pub(super) fn entries(
        &self,
        budget: &mut Budget,
    ) -> Result<Vec<(Value<'a>, Value<'a>)>, Error> {
        budget.charge_each(self.len(), UNIT)?;
        let (entries, schema) = match *self {
            Self::Json(entries, schema) => (entries, schema),
            Self::Built(ref built) => return Ok(built.contents.values().cloned().collect()),
        };
        budget.charge(entries.keys().map(|name| name.len() / 4).sum())?;
        let mut sorted: Vec<_> = entries.iter().collect();
        sorted.sort_unstable_by_key(|(name, _)| *name);
        let mut converted = Vec::with_capacity(sorted.len());
        for (name, json) in sorted {
            let value = Value::from_json(json, schema.child(name), budget)?;
            converted.push((Value::String(Text::Borrowed(name)), value));
        }
        Ok(converted)
    }
}

/// Adds an entry to a map under construction. False if it replaced one.
pub(super) fn insert<'a>(
    entries: &mut Entries<'a>,
    key: Value<'a>,
    value: Value<'a>,
    budget: &mut Budget,
) -> Result<bool, Error> {
    // The first entry allocates a whole node of the tree.
    budget.charge_each(if entries.is_empty() { 6 } else { 1 }, ENTRY)?;
    let unsupported = || failed(format!("unsupported map key type: {}", key.type_name()));
    let ordered = key.key(budget)?.ok_or_else(unsupported)?;
    Ok(entries.insert(ordered, (key, value)).is_none())
}
