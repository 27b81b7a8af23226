//! Checks a value against the value validations of its schema, with the messages of Kubernetes' OpenAPI validator.
//!
//! An update is ratcheted (KEP-4008): a value that is as it was may stay invalid. Fields are matched with their old values by name, and
//! items by their keys in a map list only.

use super::lists::key_of;
use super::node::{ERRORS_MAX, Node};
use super::{formats, numbers};
use crate::ListType;
use encoding::go::{go_json, go_quote};
use encoding::pattern;
use serde_json::{Map, Number, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use types::error::FieldError;
use types::json::items;

/// How Kubernetes prints the path of an error that belongs to no field.
pub const NO_PATH: &str = "<nil>";

impl Node {
    /// `base` is the path of the value in its object, and empty for the object itself.
    pub fn validate(&self, base: &str, old: Option<&Value>, new: &Value) -> Vec<FieldError> {
        let mut check = Check::new(base, "");
        check.value(self, old, new);
        let mut seen = BTreeSet::new();
        check.errors.retain(|error| seen.insert(error.to_string()));
        check.errors
    }
}

struct Check<'a> {
    base: &'a str,
    /// Relative to `base`.
    path: String,
    errors: Vec<FieldError>,
    /// How many values were checked. Of several failing alternatives, the one that got furthest is reported.
    visited: usize,
}

impl<'a> Check<'a> {
    fn new(base: &'a str, path: &str) -> Self {
        Self {
            base,
            path: path.to_owned(),
            errors: Vec::new(),
            visited: 0,
        }
    }

    fn value(&mut self, node: &Node, old: Option<&Value>, new: &Value) {
        let before = self.errors.len();
        if before >= ERRORS_MAX {
            return;
        }
        self.visited += 1;
        self.type_(node, new);
        if !new.is_null() {
            self.alternatives(node, new);
        }
        match new {
            Value::String(text) => self.string(node, text),
            Value::Number(number) => self.number(node, number),
            Value::Array(items) => self.list(node, old, items),
            _ => {}
        }
        self.allowed(node, new);
        if let Value::Object(fields) = new {
            self.object(node, old, fields);
        }
        if self.errors.len() > before && old == Some(new) {
            self.errors.truncate(before);
        }
    }

    fn type_(&mut self, node: &Node, value: &Value) {
        let (found, found_format) = match value {
            Value::Null if node.nullable => return,
            Value::Null => ("null", ""),
            Value::Bool(_) => ("boolean", ""),
            Value::Number(number) if number.is_i64() => ("integer", "int64"),
            Value::Number(_) => ("number", "float64"),
            Value::String(_) => ("string", ""),
            Value::Array(_) => ("array", ""),
            Value::Object(_) => ("object", ""),
        };
        let types = node.types;
        if types.is_empty() || types.contains(&found) || (found == "integer" && types == ["number"])
        {
            return;
        }
        match node.constraints.format.as_str() {
            format if format.is_empty() || matches!(found, "null" | "string" | "array") => {
                self.wrong_type(&types.join(","), found);
            }
            format => self.wrong_type(format, found_format),
        }
    }

    fn allowed(&mut self, node: &Node, value: &Value) {
        let allowed = &node.constraints.allowed;
        if !allowed.is_empty() && !allowed.contains(value) {
            let shown = |one: &Value| one.as_str().map_or_else(|| go_json(one), str::to_owned);
            let supported: Vec<String> = allowed.iter().map(shown).collect();
            self.errors.push(FieldError::not_supported(
                self.field(),
                value.clone(),
                &supported,
            ));
        }
    }

    fn string(&mut self, node: &Node, text: &str) {
        let constraints = &node.constraints;
        let (length, limits) = (text.chars().count(), constraints.length);
        if length > limits.max {
            self.errors
                .push(FieldError::too_long(self.field(), limits.max));
        } else if length < limits.min {
            self.invalid(text, &format!("be at least {} chars long", limits.min));
        } else if !constraints.pattern.is_empty() {
            let source = &constraints.pattern;
            match constraints.regex.get_or_init(|| pattern::compile(source)) {
                Ok(regex) if regex.is_match(text) => {}
                Ok(_) => self.invalid(text, &format!("match '{source}'")),
                Err(error) => self.invalid(
                    text,
                    &format!("match '{source}, but pattern is invalid: {error}'"),
                ),
            }
        }
        if !constraints.format.is_empty() && !formats::is_valid(&constraints.format, text) {
            self.wrong_type(&constraints.format, text);
        }
    }

    fn number(&mut self, node: &Node, number: &Number) {
        let (format, path) = (&node.constraints.format, &self.path);
        if let [type_] = node.types
            && !numbers::is_in_range(number, type_, format)
        {
            self.without_field(match format.as_str() {
                "" => format!("Checked value must be of type {type_} (default format) in {path}"),
                _ => {
                    format!("Checked value must be of type {type_} with format {format} in {path}")
                }
            });
        }
        for violation in numbers::violations(&node.constraints, number) {
            self.invalid(number.clone(), &format!("be {violation}"));
        }
    }

    fn list(&mut self, node: &Node, old: Option<&Value>, new: &[Value]) {
        if let Some(element) = &node.items {
            let (keys, old_items) = match (&node.list, old) {
                (ListType::Map(keys), Some(old)) => (keys.as_slice(), items(old)),
                _ => Default::default(),
            };
            let key = |item: &Value| key_of(keys, item).to_string();
            let by_key: BTreeMap<String, &Value> = old_items
                .iter()
                .rev()
                .map(|item| (key(item), item))
                .collect();
            let length = self.path.len();
            for (index, item) in new.iter().enumerate() {
                let old = (!by_key.is_empty()).then(|| by_key.get(&key(item)).copied());
                let _ = write!(self.path, "[{index}]");
                self.value(element, old.flatten(), item);
                self.path.truncate(length);
            }
        }
        let limits = node.constraints.item_count;
        if new.len() < limits.min {
            self.invalid(new.len(), &format!("have at least {} items", limits.min));
        }
        if new.len() > limits.max {
            self.errors
                .push(FieldError::too_many(self.field(), new.len(), limits.max));
        }
    }

    fn object(&mut self, node: &Node, old: Option<&Value>, new: &Map<String, Value>) {
        let limits = node.constraints.property_count;
        if new.len() < limits.min {
            self.invalid(
                new.len(),
                &format!("have at least {} properties", limits.min),
            );
        }
        if new.len() > limits.max {
            self.errors
                .push(FieldError::too_many(self.field(), new.len(), limits.max));
        }
        let length = self.path.len();
        for (key, value) in new {
            if let Some(child) = node.child(key) {
                self.enter(key);
                self.value(child, old.and_then(|old| old.get(key)), value);
                self.path.truncate(length);
            } else if node.allows_additional == Some(false) && self.errors.len() < ERRORS_MAX {
                let detail = format!("{}.{key} in body is a forbidden property", self.path);
                self.errors
                    .push(FieldError::invalid(self.field(), key.as_str(), detail));
            }
        }
        for key in &node.constraints.required {
            if !new.contains_key(key) && self.errors.len() < ERRORS_MAX {
                self.enter(key);
                self.errors.push(FieldError::required(self.field(), ""));
                self.path.truncate(length);
            }
        }
    }

    /// `anyOf`, `oneOf`, `allOf` and `not`. Nothing inside them is ratcheted.
    fn alternatives(&mut self, node: &Node, value: &Value) {
        let constraints = &node.constraints;
        if !constraints.any_of.is_empty() {
            let (valid, closest) = self.try_each(&constraints.any_of, value);
            if valid == 0 {
                self.must("validate at least one schema (anyOf)");
                self.errors.extend(closest);
            }
        }
        if !constraints.one_of.is_empty() {
            const ONE: &str = "validate one and only one schema (oneOf). Found";
            match self.try_each(&constraints.one_of, value) {
                (0, closest) => {
                    self.must(&format!("{ONE} none valid"));
                    self.errors.extend(closest);
                }
                (1, _) => {}
                (valid, _) => self.must(&format!("{ONE} {valid} valid alternatives")),
            }
        }
        let mut failed = 0;
        for branch in &constraints.all_of {
            let before = self.errors.len();
            self.value(branch, None, value);
            failed += usize::from(self.errors.len() > before);
        }
        if failed > 0 {
            let none = if failed == constraints.all_of.len() {
                ". None validated"
            } else {
                ""
            };
            self.must(&format!("validate all the schemas (allOf){none}"));
        }
        if let Some(not) = &constraints.not
            && self.try_each(std::slice::from_ref(not), value).0 == 1
        {
            self.must("not validate the schema (not)");
        }
    }

    /// The number of branches that the value fits, and the errors of the failing branch that got furthest.
    fn try_each(&self, branches: &[Node], value: &Value) -> (usize, Vec<FieldError>) {
        let (mut valid, mut closest) = (0, Check::new("", ""));
        for branch in branches {
            let mut check = Check::new(self.base, &self.path);
            check.value(branch, None, value);
            if check.errors.is_empty() {
                valid += 1;
            } else if check.visited > closest.visited {
                closest = check;
            }
        }
        (valid, closest.errors)
    }

    fn enter(&mut self, key: &str) {
        if !self.path.is_empty() {
            self.path.push('.');
        }
        self.path.push_str(key);
    }

    fn field(&self) -> String {
        match (self.base, self.path.as_str()) {
            ("", "") => NO_PATH.to_owned(),
            (only, "") | ("", only) => only.to_owned(),
            (base, path) => format!("{base}.{path}"),
        }
    }

    fn invalid(&mut self, value: impl Into<Value>, should: &str) {
        let detail = format!("{} in body should {should}", self.path);
        self.errors
            .push(FieldError::invalid(self.field(), value, detail));
    }

    fn wrong_type(&mut self, expected: &str, found: &str) {
        let detail = format!(
            "{} in body must be of type {expected}: {}",
            self.path,
            go_quote(found)
        );
        self.errors
            .push(FieldError::type_invalid(self.field(), found, detail));
    }

    fn must(&mut self, what: &str) {
        self.without_field(format!("{} must {what}", go_quote(&self.path)));
    }

    fn without_field(&mut self, detail: String) {
        let path = if self.base.is_empty() {
            NO_PATH
        } else {
            self.base
        };
        self.errors.push(FieldError::invalid(path, "", detail));
    }
}
