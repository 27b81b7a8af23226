//! Checks of strings, amounts and lists, in the forms that the storage, network and device kinds share.

use super::checks::Findings;
use serde_json::Value;
use std::collections::BTreeSet;
use types::json::{items, text};
use types::names;
use types::quantity::Quantity;

/// Returns the messages about a malformed value, like the functions of [`types::names`].
pub type Format = fn(&str) -> Vec<String>;

pub const ABOVE_ZERO: &str = "must be greater than zero";
const DRIVER_NAME_MAX: usize = 63;

impl Findings {
    /// An absent string is checked as an empty one.
    pub fn has_format(&mut self, path: impl AsRef<str>, value: &Value, format: Format) {
        self.all(path.as_ref(), text(value), format(text(value)));
    }

    /// An absent or empty string is `Required`.
    pub fn requires_format(&mut self, path: impl AsRef<str>, value: &Value, format: Format) {
        match text(value) {
            "" => self.required(path.as_ref(), ""),
            _ => self.has_format(path, value, format),
        }
    }

    /// For a field that is a pointer in Go: an empty string is checked, and an absent one is not.
    pub fn format_if_set(&mut self, path: impl AsRef<str>, value: &Value, format: Format) {
        if !value.is_null() {
            self.has_format(path, value, format);
        }
    }

    pub fn format_unless_empty(&mut self, path: impl AsRef<str>, value: &Value, format: Format) {
        if !text(value).is_empty() {
            self.has_format(path, value, format);
        }
    }

    pub fn supported_if_set(&mut self, path: impl Into<String>, value: &Value, supported: &[&str]) {
        if let Some(value) = value.as_str().filter(|value| !supported.contains(value)) {
            self.not_supported(path, value, supported);
        }
    }

    /// Each of these fields of `object` must be a string or a list that is not empty.
    pub fn requires_fields(&mut self, path: &str, object: &Value, keys: &[&str]) {
        for key in keys {
            if text(&object[*key]).is_empty() && items(&object[*key]).is_empty() {
                self.required(format!("{path}.{key}"), "");
            }
        }
    }

    pub fn at_most_bytes(&mut self, path: impl Into<String>, value: &Value, max: usize) {
        if text(value).len() > max {
            self.too_long(path, max);
        }
    }

    /// The name of a CSI or DRA driver, in which case does not matter.
    pub fn driver_name(&mut self, path: impl AsRef<str>, name: &Value) {
        let path = path.as_ref();
        self.at_most_bytes(path, name, DRIVER_NAME_MAX);
        self.requires_format(path, name, |name| names::subdomain(&name.to_lowercase()));
    }

    /// Reports each item whose key an earlier item has. `field` follows the item's path: `".name"` or `""`.
    pub fn distinct<'a>(&mut self, path: &str, field: &str, keys: impl Iterator<Item = &'a Value>) {
        let mut seen = BTreeSet::new();
        for (index, key) in keys.map(text).enumerate() {
            if !seen.insert(key) {
                self.duplicate(format!("{path}[{index}]{field}"), key);
            }
        }
    }
}

/// The items of a list, each with its path.
pub fn indexed<'a>(list: &'a Value, path: impl Into<String>) -> Indexed<'a> {
    Indexed {
        items: items(list).iter().enumerate(),
        path: path.into(),
    }
}

pub struct Indexed<'a> {
    items: std::iter::Enumerate<std::slice::Iter<'a, Value>>,
    path: String,
}

impl<'a> Iterator for Indexed<'a> {
    type Item = (String, &'a Value);

    fn next(&mut self) -> Option<Self::Item> {
        let (index, item) = self.items.next()?;
        Some((format!("{}[{index}]", self.path), item))
    }
}

/// The items of a list for writing; none for anything else.
pub fn items_mut<'a>(object: &'a mut Value, pointer: &str) -> &'a mut [Value] {
    match object.pointer_mut(pointer) {
        Some(Value::Array(items)) => items,
        _ => &mut [],
    }
}

/// An absent quantity is zero.
pub fn amount(value: &Value) -> Quantity {
    Quantity::from_json(value).unwrap_or_else(Quantity::zero)
}

/// The strings of a list, joined for a table's cell.
pub fn joined(list: &Value) -> String {
    items(list).iter().map(text).collect::<Vec<_>>().join(",")
}

pub fn path_segment(value: &str) -> Vec<String> {
    names::path_segment(value, false)
}
