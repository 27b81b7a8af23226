//! A resource's behaviour beyond its schema: defaults, validation, allocation, table cells.

use super::column::name_and_age;
use crate::claim::{Claim, Want};
use crate::restore::{DefaultRestore, RestoreHooks};
use encoding::scan::Part;
use serde_json::Value;
use types::error::FieldError;

/// What a hook may know besides the objects: everything that is not a pure function of them.
#[derive(Clone, Debug)]
pub struct Context {
    /// The log's clock, RFC 3339 with seconds, for times that a writer puts into a body.
    pub now: String,
    /// Who asks.
    pub user: String,
    /// A random suffix of five characters out of `bcdfghjklmnpqrstvwxz2456789`, for `generateName` and what else needs one.
    pub suffix: String,
    /// The log's format level.
    pub level: u32,
    /// The object was stored before, and gets no defaults that it did not have then.
    pub is_restore: bool,
    /// Further validation of a client's write. What the stored object already breaks is not reported.
    pub client_rules: Option<fn(&super::Kind, &Value) -> Vec<FieldError>>,
}

/// The code of a resource. All methods are pure, and the defaults suit a kind that its schema describes fully.
///
/// One strategy serves all versions. It gets objects in the version of the [`Kind`](super::Kind) that it is called through, and can tell
/// them apart by `apiVersion`.
pub trait Strategy: Send + Sync {
    /// Sets the defaults that the schema does not state. Runs on every decode, after the schema's own (Kubernetes: `SetDefaults_…`).
    fn default(&self, _object: &mut Value) {}

    /// Runs before a create is validated, and drops what a client may not set (Kubernetes: `PrepareForCreate`).
    fn prepare_create(&self, _object: &mut Value, _context: &Context) {}

    /// True if `prepare_create` copies the object's uid into its body. The writer then chooses the uid and sets `metadata.uid` first.
    fn needs_uid(&self) -> bool {
        false
    }

    /// Runs after an update was converted to the storage version. Takes from `stored` what the request's version cannot express.
    fn keep_unconverted(&self, _stored: &Value, _converted: &mut Value) {}

    /// The warning for a deletion that names no propagation policy.
    fn default_propagation_warning(&self) -> Option<&str> {
        None
    }

    /// Runs before an update is validated. Restores from `old` what this path may not change, and bumps the generation.
    fn prepare_update(&self, _old: &Value, _new: &mut Value, _context: &Context) {}

    /// The same for the status subresource. By default only `status` and `metadata` may change.
    fn prepare_status(&self, old: &Value, new: &mut Value, _context: &Context) {
        keep_all_but_status(old, new);
    }

    /// Validates an object on create and on update.
    fn validate(&self, _object: &Value) -> Vec<FieldError> {
        Vec::new()
    }

    /// Validates a new object. `validate` runs too.
    fn validate_create(&self, _object: &Value) -> Vec<FieldError> {
        Vec::new()
    }

    /// Validates the change itself, such as immutable fields. `validate` runs too. An error that is tolerated becomes a warning.
    fn validate_update(
        &self,
        _old: &Value,
        _new: &Value,
        _warnings: &mut Vec<String>,
    ) -> Vec<FieldError> {
        Vec::new()
    }

    /// Validates an update of the status subresource.
    fn validate_status(&self, _old: &Value, _new: &Value) -> Vec<FieldError> {
        Vec::new()
    }

    /// Checks a new status against the time of the request.
    fn validate_status_time(
        &self,
        _old: &Value,
        _new: &Value,
        _context: &Context,
    ) -> Option<FieldError> {
        None
    }

    /// The values that the object holds. After an update the server claims the new ones and releases the rest.
    fn claims(&self, _object: &Value) -> Vec<Claim> {
        Vec::new()
    }

    /// The values that a valid object needs and does not hold yet. Also sets the fields that follow from the cluster's IP
    /// families (true for IPv6; the primary family is first).
    fn wants(&self, _object: &mut Value, _families: &[bool]) -> Vec<Want> {
        Vec::new()
    }

    /// Writes the allocated values into the object: one for each want, in the same order.
    fn grant(&self, _object: &mut Value, _granted: &[Claim]) {}

    /// The texts of `Warning` headers.
    fn warnings(&self, _old: Option<&Value>, _new: &Value) -> Vec<String> {
        Vec::new()
    }

    /// The same for an update of the status subresource.
    fn status_warnings(&self, _new: &Value) -> Vec<String> {
        Vec::new()
    }

    /// The part of an object that `cells` and `field` read.
    fn summary(&self) -> &Part {
        &Part::All
    }

    /// One row of `kubectl get`: a cell for each column of the object's version.
    fn cells(&self, object: &Value, now_ms: i64) -> Vec<Value> {
        name_and_age(object, now_ms)
    }

    /// Changes the body when a graceful deletion starts, apart from the timestamps and the generation.
    fn begin_delete(&self, _object: &mut Value) {}

    /// For a kind whose contents a controller must delete first: adds that controller's finalizer at the first DELETE, and returns true.
    /// The deletion then has no grace period and no propagation policy, and keeps the generation. `now` is RFC 3339.
    fn hold_for_contents(&self, _object: &mut Value, _now: &str) -> bool {
        false
    }

    /// The grace period in seconds, given the request's `gracePeriodSeconds`. None if the kind is not deleted gracefully.
    fn delete_grace(&self, _object: &Value, _requested_s: Option<i64>) -> Option<i64> {
        None
    }

    /// The value of one of the version's selectable fields.
    fn field(&self, _object: &Value, _name: &str) -> Option<String> {
        None
    }

    /// The top-level fields whose values are masked when history is shown.
    fn sensitive_fields(&self) -> &[&str] {
        &[]
    }

    /// What a restore does differently for this resource.
    fn restore(&self) -> &dyn RestoreHooks {
        &DefaultRestore
    }
}

/// The strategy of a resource that has no code of its own.
#[derive(Clone, Copy, Debug)]
pub struct DefaultStrategy;

impl Strategy for DefaultStrategy {}

/// For `prepare_status`: undoes every change outside `status`, `metadata` and the type.
pub fn keep_all_but_status(old: &Value, new: &mut Value) {
    keep_all_but(old, new, &["apiVersion", "kind", "metadata", "status"]);
}

/// Undoes every change outside the top-level fields `but`.
pub fn keep_all_but(old: &Value, new: &mut Value, but: &[&str]) {
    let Some(new) = new.as_object_mut() else {
        return;
    };
    new.retain(|key, _| but.contains(&key.as_str()) || old.get(key).is_some());
    for (key, value) in old.as_object().into_iter().flatten() {
        if !but.contains(&key.as_str()) {
            new.insert(key.clone(), value.clone());
        }
    }
}
