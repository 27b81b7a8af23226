//! Static types, and the rules by which they fit together. Where cel-go's rules are subtle, these are more lenient.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// Larger types are forgotten, because `{x: x}` doubles a type's size each time it is applied.
const MAX_TYPE_SIZE: usize = 64;

#[derive(Clone, Debug)]
pub enum Type {
    /// Checked at run time.
    Dyn,
    /// Not inferred, like the elements of `[]`. It takes the type that it is used with.
    Unknown,
    /// `int`, `string`, `null`, `timestamp`, `type`, `net.IP`, …
    Named(&'static str),
    List(Arc<Type>),
    Map(Arc<Type>, Arc<Type>),
    Optional(Arc<Type>),
    Object(Arc<Object>),
    /// `A` or `B` in a function's signature.
    Parameter(usize),
}

#[derive(Clone, Debug)]
pub struct Object {
    pub name: String,
    /// By escaped name. None if it has every field, of type `dyn`.
    pub fields: Option<BTreeMap<String, Type>>,
}

impl Type {
    pub const BOOL: Self = Self::Named("bool");
    pub const INT: Self = Self::Named("int");
    pub const STRING: Self = Self::Named("string");
    pub const NULL: Self = Self::Named("null");

    pub fn list(element: Self) -> Self {
        Self::List(Arc::new(element))
    }

    pub fn map(key: Self, value: Self) -> Self {
        Self::Map(Arc::new(key), Arc::new(value))
    }

    pub fn optional(value: Self) -> Self {
        Self::Optional(Arc::new(value))
    }

    /// Each row has the names of the fields of one type, separated by spaces.
    pub fn object(name: &str, rows: &[(&str, Self)]) -> Self {
        let mut fields = BTreeMap::new();
        for (names, ty) in rows {
            fields.extend(names.split(' ').map(|name| (name.to_owned(), ty.clone())));
        }
        let (name, fields) = (name.to_owned(), Some(fields));
        Self::Object(Arc::new(Object { name, fields }))
    }

    /// Reads `int`, `list<A>` or `map<string,list<T>>`, in which `T` stands for the type named `t`.
    pub(super) fn parse(text: &'static str, t: &'static str) -> Self {
        let generic = text.strip_suffix('>').and_then(|text| text.split_once('<'));
        match (generic, text) {
            (Some(("list", element)), _) => Self::list(Self::parse(element, t)),
            (Some(("optional", value)), _) => Self::optional(Self::parse(value, t)),
            (Some(("map", both)), _) if let Some((key, value)) = both.split_once(',') => {
                Self::map(Self::parse(key, t), Self::parse(value, t))
            }
            (_, "dyn") => Self::Dyn,
            (_, "A") => Self::Parameter(0),
            (_, "B") => Self::Parameter(1),
            (_, "T") => Self::Named(t),
            _ => Self::Named(text),
        }
    }

    /// Whether it is exactly `expected`, as far as it is known.
    pub fn is(&self, expected: &Self) -> bool {
        match (self, expected) {
            (Self::Unknown, _) | (Self::Dyn, Self::Dyn) => true,
            (Self::Named(a), Self::Named(b)) => a == b,
            (Self::List(a), Self::List(b)) | (Self::Optional(a), Self::Optional(b)) => a.is(b),
            (Self::Map(a, x), Self::Map(b, y)) => a.is(b) && x.is(y),
            (Self::Object(a), Self::Object(b)) => a.name == b.name,
            _ => false,
        }
    }

    pub(super) fn has_unknown(&self) -> bool {
        match self {
            Self::List(inner) | Self::Optional(inner) | Self::Map(_, inner) => inner.has_unknown(),
            other => matches!(other, Self::Unknown),
        }
    }

    /// The type that covers both, if they fit together.
    pub(super) fn join(&self, other: &Self) -> Option<Self> {
        Some(match (self, other) {
            (Self::Unknown, known) | (known, Self::Unknown) => known.clone(),
            (Self::Dyn, _) | (_, Self::Dyn) => Self::Dyn,
            (Self::Named("null"), ty) | (ty, Self::Named("null")) => ty.clone(),
            (Self::Named(a), Self::Named(b)) if a == b => self.clone(),
            (Self::List(a), Self::List(b)) => Self::list(a.join(b)?),
            (Self::Optional(a), Self::Optional(b)) => Self::optional(a.join(b)?),
            (Self::Map(a, x), Self::Map(b, y)) => Self::map(a.join(b)?, x.join(y)?),
            (Self::Object(a), Self::Object(b)) if Arc::ptr_eq(a, b) => self.clone(),
            (Self::Object(_), Self::Object(_)) => Self::Unknown,
            _ => return None,
        })
    }

    /// Whether an argument fits this parameter. Records what `A` and `B` stand for.
    pub(super) fn accepts(&self, argument: &Self, bound: &mut [Self; 2]) -> bool {
        match (self, argument) {
            (Self::Parameter(index), _) => {
                let joined = bound[*index].join(argument);
                joined.map(|joined| bound[*index] = joined).is_some()
            }
            (Self::List(a), Self::List(b)) | (Self::Optional(a), Self::Optional(b)) => {
                a.accepts(b, bound)
            }
            (Self::Map(a, x), Self::Map(b, y)) => a.accepts(b, bound) && x.accepts(y, bound),
            (Self::List(a) | Self::Optional(a), Self::Dyn | Self::Unknown) => {
                a.accepts(argument, bound)
            }
            (Self::Map(a, x), Self::Dyn | Self::Unknown) => {
                a.accepts(argument, bound) && x.accepts(argument, bound)
            }
            (Self::Dyn, _) | (_, Self::Dyn) => true,
            _ => argument.is(self),
        }
    }

    pub(super) fn substitute(&self, bound: &[Self; 2]) -> Self {
        match self {
            Self::Parameter(index) => bound[*index].clone(),
            Self::List(element) => Self::list(element.substitute(bound)),
            Self::Optional(value) => Self::optional(value.substitute(bound)),
            Self::Map(key, value) => Self::map(key.substitute(bound), value.substitute(bound)),
            other => other.clone(),
        }
    }

    pub(super) fn bounded(self) -> Self {
        if self.size() > MAX_TYPE_SIZE {
            return Self::Unknown;
        }
        self
    }

    fn size(&self) -> usize {
        match self {
            Self::List(inner) | Self::Optional(inner) => 1 + inner.size(),
            Self::Map(key, value) => 1 + key.size() + value.size(),
            _ => 1,
        }
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Dyn | Self::Unknown | Self::Parameter(_) => f.write_str("dyn"),
            Self::Named(name) => f.write_str(name),
            Self::List(element) => write!(f, "list({element})"),
            Self::Map(key, value) => write!(f, "map({key}, {value})"),
            Self::Optional(value) => write!(f, "optional_type({value})"),
            Self::Object(object) => f.write_str(&object.name),
        }
    }
}
