//! The strategy of a built-in kind, written as a table of functions so that it fits into a `const` row.

use super::column::name_and_age;
use super::strategy::{Context, Strategy, keep_all_but_status};
use crate::claim::{Claim, Want};
use crate::restore::{DefaultRestore, RestoreHooks};
use encoding::scan::Part;
use serde_json::Value;
use types::error::FieldError;

/// One function for each method of [`Strategy`], which documents them.
#[derive(Clone, Copy, Debug)]
pub struct Hooks {
    pub default: fn(&mut Value),
    pub prepare_create: fn(&mut Value, &Context),
    pub needs_uid: bool,
    pub keep_unconverted: fn(&Value, &mut Value),
    pub default_propagation_warning: Option<&'static str>,
    pub prepare_update: fn(&Value, &mut Value, &Context),
    pub prepare_status: fn(&Value, &mut Value, &Context),
    pub validate: fn(&Value) -> Vec<FieldError>,
    pub validate_create: fn(&Value) -> Vec<FieldError>,
    pub validate_update: fn(&Value, &Value) -> Vec<FieldError>,
    pub validate_status: fn(&Value, &Value) -> Vec<FieldError>,
    pub validate_status_time: fn(&Value, &Value, &Context) -> Option<FieldError>,
    pub claims: fn(&Value) -> Vec<Claim>,
    pub wants: fn(&mut Value, &[bool]) -> Vec<Want>,
    pub grant: fn(&mut Value, &[Claim]),
    pub warnings: fn(Option<&Value>, &Value) -> Vec<String>,
    pub status_warnings: fn(&Value) -> Vec<String>,
    pub summary: &'static Part,
    pub cells: fn(&Value, now_ms: i64) -> Vec<Value>,
    pub begin_delete: fn(&mut Value),
    pub hold_for_contents: fn(&mut Value, now: &str) -> bool,
    pub delete_grace: fn(&Value, Option<i64>) -> Option<i64>,
    pub field: fn(&Value, &str) -> Option<String>,
    pub sensitive_fields: &'static [&'static str],
    pub restore: &'static dyn RestoreHooks,
}

impl Hooks {
    /// The defaults of [`Strategy`].
    pub const NONE: Self = Self {
        default: |_| {},
        prepare_create: |_, _| {},
        needs_uid: false,
        keep_unconverted: |_, _| {},
        default_propagation_warning: None,
        prepare_update: |_, _, _| {},
        prepare_status: |old, new, _| keep_all_but_status(old, new),
        validate: |_| Vec::new(),
        validate_create: |_| Vec::new(),
        validate_update: |_, _| Vec::new(),
        validate_status: |_, _| Vec::new(),
        validate_status_time: |_, _, _| None,
        claims: |_| Vec::new(),
        wants: |_, _| Vec::new(),
        grant: |_, _| {},
        warnings: |_, _| Vec::new(),
        status_warnings: |_| Vec::new(),
        summary: &Part::AllBut(&[(
            "metadata",
            Part::AllBut(&[("managedFields", Part::Nothing)]),
        )]),
        cells: name_and_age,
        begin_delete: |_| {},
        hold_for_contents: |_, _| false,
        delete_grace: |_, _| None,
        field: |_, _| None,
        sensitive_fields: &[],
        restore: &DefaultRestore,
    };
}

impl Strategy for Hooks {
    fn default(&self, object: &mut Value) {
        (self.default)(object);
    }

    fn prepare_create(&self, object: &mut Value, context: &Context) {
        (self.prepare_create)(object, context);
    }

    fn needs_uid(&self) -> bool {
        self.needs_uid
    }

    fn keep_unconverted(&self, stored: &Value, converted: &mut Value) {
        (self.keep_unconverted)(stored, converted);
    }

    fn default_propagation_warning(&self) -> Option<&str> {
        self.default_propagation_warning
    }

    fn prepare_update(&self, old: &Value, new: &mut Value, context: &Context) {
        (self.prepare_update)(old, new, context);
    }

    fn prepare_status(&self, old: &Value, new: &mut Value, context: &Context) {
        (self.prepare_status)(old, new, context);
    }

    fn validate(&self, object: &Value) -> Vec<FieldError> {
        (self.validate)(object)
    }

    fn validate_create(&self, object: &Value) -> Vec<FieldError> {
        (self.validate_create)(object)
    }

    fn validate_update(&self, old: &Value, new: &Value, _: &mut Vec<String>) -> Vec<FieldError> {
        (self.validate_update)(old, new)
    }

    fn validate_status(&self, old: &Value, new: &Value) -> Vec<FieldError> {
        (self.validate_status)(old, new)
    }

    fn validate_status_time(
        &self,
        old: &Value,
        new: &Value,
        context: &Context,
    ) -> Option<FieldError> {
        (self.validate_status_time)(old, new, context)
    }

    fn claims(&self, object: &Value) -> Vec<Claim> {
        (self.claims)(object)
    }

    fn wants(&self, object: &mut Value, families: &[bool]) -> Vec<Want> {
        (self.wants)(object, families)
    }

    fn grant(&self, object: &mut Value, granted: &[Claim]) {
        (self.grant)(object, granted);
    }

    fn warnings(&self, old: Option<&Value>, new: &Value) -> Vec<String> {
        (self.warnings)(old, new)
    }

    fn status_warnings(&self, new: &Value) -> Vec<String> {
        (self.status_warnings)(new)
    }

    fn summary(&self) -> &Part {
        self.summary
    }

    fn cells(&self, object: &Value, now_ms: i64) -> Vec<Value> {
        (self.cells)(object, now_ms)
    }

    fn begin_delete(&self, object: &mut Value) {
        (self.begin_delete)(object);
    }

    fn hold_for_contents(&self, object: &mut Value, now: &str) -> bool {
        (self.hold_for_contents)(object, now)
    }

    fn delete_grace(&self, object: &Value, requested_s: Option<i64>) -> Option<i64> {
        (self.delete_grace)(object, requested_s)
    }

    fn field(&self, object: &Value, name: &str) -> Option<String> {
        (self.field)(object, name)
    }

    fn sensitive_fields(&self) -> &[&str] {
        self.sensitive_fields
    }

    fn restore(&self) -> &dyn RestoreHooks {
        self.restore
    }
}
