//! The strategy of a custom resource. It validates by the schema of the version that an object names.

use super::columns::Columns;
use super::rules::LazyRules;
use crate::kind::{Context, Strategy, keep_all_but};
use crate::resources::apiextensions::embedded;
use crate::resources::metadata::STANDARD_FINALIZERS;
use crate::resources::scale;
use crate::resources::strategy::{count_generation, keep_status};
use cel::rules::Violations;
use encoding::go::go_quote;
use schema::structural::Node;
use schema::{Definition, Reference};
use serde_json::Value;
use std::collections::BTreeSet;
use types::error::FieldError;
use types::json::{entries, items, take_from, text};

pub(super) struct CustomStrategy {
    versions: Vec<VersionStrategy>,
    /// An index into `versions`.
    storage: usize,
}

pub(super) struct VersionStrategy {
    api_version: String,
    schema: Reference,
    columns: Columns,
    rules: LazyRules,
}

impl CustomStrategy {
    pub(super) fn new(versions: Vec<VersionStrategy>, storage: usize) -> Self {
        Self { versions, storage }
    }

    fn version(&self, object: &Value) -> &VersionStrategy {
        let named = self
            .versions
            .iter()
            .find(|version| object["apiVersion"] == version.api_version);
        named.unwrap_or(&self.versions[self.storage])
    }
}

impl Strategy for CustomStrategy {
    fn prepare_create(&self, object: &mut Value, _: &Context) {
        let version = self.version(object);
        if version.definition().has_status {
            take_from(&Value::Null, object, "status");
        }
        // Kubernetes sets a default of the dropped status when it reads the object back. Storing it saves that work on every read.
        version.node().apply_defaults(object);
    }

    fn prepare_update(&self, old: &Value, new: &mut Value, _: &Context) {
        let version = self.version(new);
        if version.definition().has_status {
            keep_status(old, new);
        }
        let differs = |one: &Value, other: &Value| {
            entries(one).any(|(key, value)| key != "metadata" && other.get(key) != Some(value))
        };
        count_generation(old, new, differs(old, new) || differs(new, old));
    }

    fn prepare_status(&self, old: &Value, new: &mut Value, _: &Context) {
        let sent = new["metadata"].take();
        keep_all_but(old, new, &["status"]);
        take_from(&sent, &mut new["metadata"], "managedFields");
    }

    fn validate_create(&self, object: &Value) -> Vec<FieldError> {
        self.version(object).validate(None, object).errors
    }

    fn validate_update(
        &self,
        old: &Value,
        new: &Value,
        warnings: &mut Vec<String>,
    ) -> Vec<FieldError> {
        let found = self.version(new).validate(Some(old), new);
        warnings.extend(found.warnings);
        found.errors
    }

    fn validate_status(&self, old: &Value, new: &Value) -> Vec<FieldError> {
        let version = self.version(new);
        let mut errors = match (version.node().properties.get("status"), new.get("status")) {
            (Some(node), Some(status)) => node.validate("status", old.get("status"), status),
            _ => Vec::new(),
        };
        errors.extend(version.validate_scale(new, true));
        version
            .validate_lists_and_rules(Some(old), new, errors)
            .errors
    }

    /// A finalizer without a domain is an error for built-in kinds, and only a warning here.
    fn warnings(&self, old: Option<&Value>, new: &Value) -> Vec<String> {
        let known = old.map_or_default(finalizers);
        let warning = |name: &&str| {
            let path = if name.contains('.') {
                " including a path (/)"
            } else {
                ""
            };
            format!(
                "metadata.finalizers: {}: prefer a domain-qualified finalizer name{path} to avoid accidental conflicts with other finalizer writers",
                go_quote(name)
            )
        };
        let is_unqualified =
            |name: &&&str| !name.contains('/') && !STANDARD_FINALIZERS.contains(*name);
        finalizers(new)
            .difference(&known)
            .filter(is_unqualified)
            .map(warning)
            .collect()
    }

    fn cells(&self, object: &Value, now_ms: i64) -> Vec<Value> {
        self.version(object).columns.cells(object, now_ms)
    }

    fn field(&self, object: &Value, name: &str) -> Option<String> {
        match name
            .split('.')
            .try_fold(object, |value, key| value.get(key))?
        {
            Value::Null => None,
            Value::String(text) => Some(text.clone()),
            other => Some(other.to_string()),
        }
    }
}

impl VersionStrategy {
    pub(super) fn new(api_version: String, schema: Reference, columns: Columns) -> Self {
        Self {
            api_version,
            schema,
            columns,
            rules: LazyRules::default(),
        }
    }

    fn definition(&self) -> &Definition {
        self.schema
            .schema()
            .definition()
            .expect("the schema is from a definition")
    }

    fn node(&self) -> &Node {
        self.schema
            .schema()
            .structural()
            .expect("the schema is from a definition")
    }

    fn validate(&self, old: Option<&Value>, new: &Value) -> Violations {
        let mut errors = self.node().validate("", old, new);
        errors.extend(self.validate_scale(new, false));
        errors.extend(embedded::validate(self.node(), new, ""));
        self.validate_lists_and_rules(old, new, errors)
    }

    fn validate_scale(&self, object: &Value, only_status: bool) -> Vec<FieldError> {
        let paths = self.definition().scale.as_ref();
        paths.map_or_default(|paths| scale::validate_paths(paths, object, only_status))
    }

    /// The last checks of every write, which follow the `errors` of the others.
    fn validate_lists_and_rules(
        &self,
        old: Option<&Value>,
        new: &Value,
        mut errors: Vec<FieldError>,
    ) -> Violations {
        let duplicates = self.node().validate_lists(new);
        if !duplicates.is_empty()
            && old.is_none_or(|old| self.node().validate_lists(old).is_empty())
        {
            errors.extend(duplicates);
        }
        self.rules.validate(self.schema.schema(), old, new, errors)
    }
}

fn finalizers(object: &Value) -> BTreeSet<&str> {
    items(&object["metadata"]["finalizers"])
        .iter()
        .map(text)
        .collect()
}
