//! What validation collects, and the small checks that many fields share. Texts are Kubernetes' own, since clients show
//! and match them. A check never stops at the first finding: a person wants all of them at once.

use serde_json::Value;
use types::error::{FieldError, MAX_FIELD_ERRORS};

/// The findings of one validation, in the order in which they were made.
#[derive(Default)]
pub struct Findings(pub Vec<FieldError>);

impl Findings {
    pub fn new() -> Self {
        Self::default()
    }

    /// Keeps one error more than an answer lists, which tells it that the list is cut.
    pub fn push(&mut self, error: FieldError) {
        if !self.is_full() {
            self.0.push(error);
        }
    }

    pub fn extend(&mut self, errors: impl IntoIterator<Item = FieldError>) {
        errors.into_iter().for_each(|error| self.push(error));
    }

    fn is_full(&self) -> bool {
        self.0.len() > MAX_FIELD_ERRORS
    }

    pub fn required(&mut self, path: impl Into<String>, detail: impl Into<String>) {
        self.push(FieldError::required(path, detail));
    }

    pub fn invalid(
        &mut self,
        path: impl Into<String>,
        value: impl Into<Value>,
        detail: impl Into<String>,
    ) {
        if !self.is_full() {
            self.push(FieldError::invalid(path, value, detail));
        }
    }

    /// For a field whose value is too large to repeat.
    pub fn invalid_without_value(&mut self, path: impl Into<String>, detail: impl Into<String>) {
        let error = FieldError::invalid(path, Value::Null, detail);
        self.push(FieldError {
            value: None,
            ..error
        });
    }

    pub fn forbidden(&mut self, path: impl Into<String>, detail: impl Into<String>) {
        self.push(FieldError::forbidden(path, detail));
    }

    pub fn duplicate(&mut self, path: impl Into<String>, value: impl Into<Value>) {
        self.push(FieldError::duplicate(path, value));
    }

    pub fn not_found(&mut self, path: impl Into<String>, value: impl Into<Value>) {
        self.push(FieldError::not_found(path, value));
    }

    /// The supported values stand in the order given: Kubernetes sorts some of them and not others.
    pub fn not_supported(
        &mut self,
        path: impl Into<String>,
        value: impl Into<Value>,
        supported: &[&str],
    ) {
        self.push(FieldError::not_supported(path, value, supported));
    }

    pub fn too_long(&mut self, path: impl Into<String>, max_bytes: usize) {
        self.push(FieldError::too_long(path, max_bytes));
    }

    pub fn too_many(&mut self, path: impl Into<String>, count: usize, max: usize) {
        self.push(FieldError::too_many(path, count, max));
    }

    /// One finding for each message about the value.
    pub fn all(&mut self, path: &str, value: &str, messages: Vec<String>) {
        for message in messages {
            self.invalid(path, value, message);
        }
    }

    /// An integer that is there must not be negative.
    pub fn not_negative(&mut self, path: impl Into<String>, value: &Value) {
        if value.as_i64().is_some_and(|number| number < 0) {
            self.invalid(path, value.clone(), NOT_NEGATIVE);
        }
    }

    /// A string out of a closed set; an absent one is `Required`.
    pub fn one_of(&mut self, path: impl Into<String>, value: &Value, supported: &[&str]) {
        match value.as_str().unwrap_or_default() {
            "" => self.required(path, ""),
            text if supported.contains(&text) => {}
            text => self.not_supported(path, text, supported),
        }
    }

    pub fn immutable(&mut self, path: impl Into<String>, old: &Value, new: &Value) {
        if old != new {
            self.invalid(path, new.clone(), IMMUTABLE);
        }
    }

    /// For a field that Kubernetes' declarative validation keeps immutable. Its error shows `null` for any value.
    pub fn declared_immutable(&mut self, path: impl Into<String>, old: &Value, new: &Value) {
        if old != new {
            self.invalid(path, Value::Null, IMMUTABLE);
        }
    }
}

pub const NOT_NEGATIVE: &str = "must be greater than or equal to 0";
pub const IMMUTABLE: &str = "field is immutable";
pub const POSITIVE: &str = "must be greater than 0";

/// `must be between 1 and 65535, inclusive`
pub fn range(low: i64, high: i64) -> String {
    format!("must be between {low} and {high}, inclusive")
}
