//! The steps that a write takes through a kind's hooks, in Kubernetes' order: metadata, prepare, validate, warn.
//! The object comes with schema defaults and the kind's own (`Strategy::default`) already in it.
//! Nothing here stores, authorizes or looks at another object: that is the server's.

use super::{disabled_fields, metadata};
use crate::kind::{Checked, Context, Kind};
use serde_json::{Value, json};
use types::error::{FieldError, StatusError};
use types::json::{object_at, take_from};

pub use crate::kind::{keep_all_but, keep_all_but_status};

/// Makes the object one that can be created. Gives the warnings to answer with.
pub fn create(kind: &Kind, object: &mut Value, context: &Context) -> Checked<Vec<String>> {
    let mut warnings = disabled_fields::drop_from(kind, None, object, context.level);
    metadata::prepare_create(kind, object, context);
    kind.strategy.prepare_create(object, context);
    let mut errors = metadata::validate(kind, object);
    errors.extend(kind.strategy.validate(object));
    errors.extend(kind.strategy.validate_create(object));
    errors.extend(
        context
            .client_rules
            .into_iter()
            .flat_map(|rules| rules(kind, object)),
    );
    refuse(kind, object, errors)?;
    warnings.extend(kind.strategy.warnings(None, object));
    Ok(warnings)
}

/// Makes `new` what may follow `old` through the object's own path.
pub fn update(
    kind: &Kind,
    old: &Value,
    new: &mut Value,
    context: &Context,
) -> Checked<Vec<String>> {
    metadata::prepare_update(old, new);
    let dropped = drop_disabled(kind, old, new, context);
    kind.strategy.prepare_update(old, new, context);
    let mut errors = metadata::validate_update(old, new);
    errors.extend(metadata::validate(kind, new));
    errors.extend(kind.strategy.validate(new));
    let mut tolerated = Vec::new();
    errors.extend(kind.strategy.validate_update(old, new, &mut tolerated));
    errors.extend(added_client_errors(kind, old, new, context));
    refuse(kind, new, errors)?;
    Ok([kind.strategy.warnings(Some(old), new), tolerated, dropped].concat())
}

/// The same through `…/status`.
pub fn update_status(
    kind: &Kind,
    old: &Value,
    new: &mut Value,
    context: &Context,
) -> Checked<Vec<String>> {
    metadata::prepare_update(old, new);
    let dropped = drop_disabled(kind, old, new, context);
    kind.strategy.prepare_status(old, new, context);
    let mut errors = metadata::validate_update(old, new);
    errors.extend(metadata::validate(kind, new));
    errors.extend(kind.strategy.validate_status(old, new));
    errors.extend(kind.strategy.validate_status_time(old, new, context));
    refuse(kind, new, errors)?;
    Ok([kind.strategy.status_warnings(new), dropped].concat())
}

/// Drops the fields of features that are not built from an update. Returns the warnings.
pub fn drop_disabled(kind: &Kind, old: &Value, new: &mut Value, context: &Context) -> Vec<String> {
    disabled_fields::drop_from(kind, Some(old), new, context.level)
}

/// What an update breaks of the rules for clients, unless the stored object breaks it too.
pub fn added_client_errors(
    kind: &Kind,
    old: &Value,
    new: &Value,
    context: &Context,
) -> Vec<FieldError> {
    (context.client_rules).map_or_default(|rules| added_errors(rules, kind, Some(old), new))
}

/// The errors of `new` that `old` does not have.
pub fn added_errors(
    rules: fn(&Kind, &Value) -> Vec<FieldError>,
    kind: &Kind,
    old: Option<&Value>,
    new: &Value,
) -> Vec<FieldError> {
    let known = std::cell::LazyCell::new(|| old.map_or_default(|old| rules(kind, old)));
    let mut errors = rules(kind, new);
    errors.retain(|error| !known.contains(error));
    errors
}

/// A deletion that does not end at once begins: what that changes in the body. Not to be called again when the grace is only
/// shortened, for the generation counts the decision and not its haste.
pub fn begin_delete(kind: &Kind, object: &mut Value) {
    let generation = object["metadata"]["generation"].as_i64().unwrap_or(0);
    // Of some kinds, such as autoscalers, only some objects have a generation.
    if (kind.generation || generation > 0)
        && let Some(metadata) = object_at(object, "metadata")
    {
        metadata.insert("generation".to_owned(), json!(generation.saturating_add(1)));
    }
    kind.strategy.begin_delete(object);
}

/// For `prepare_update` of a kind with a status: it is as it was.
pub fn keep_status(old: &Value, new: &mut Value) {
    take_from(old, new, "status");
}

/// For `prepare_status` of a kind whose labels, annotations, finalizers and owners cannot be changed through the status.
pub fn keep_metadata_and_spec(old: &Value, new: &mut Value) {
    keep_all_but_status(old, new);
    for field in ["labels", "annotations", "finalizers", "ownerReferences"] {
        take_from(&old["metadata"], &mut new["metadata"], field);
    }
}

/// For `validate_update` of a kind whose whole spec is immutable.
pub fn validate_fixed_spec(old: &Value, new: &Value) -> Vec<FieldError> {
    let mut found = super::checks::Findings::new();
    found.immutable("spec", &old["spec"], &new["spec"]);
    found.0
}

/// For `prepare_update` of a kind with a generation: one more if the desired state is another.
pub fn count_generation(old: &Value, new: &mut Value, changed: bool) {
    if changed {
        let generation = old["metadata"]["generation"].as_i64().unwrap_or_default() + 1;
        if let Some(metadata) = object_at(new, "metadata") {
            metadata.insert("generation".to_owned(), json!(generation));
        }
    }
}

/// The 422 for these errors, if there are any.
pub fn refuse(kind: &Kind, object: &Value, errors: Vec<FieldError>) -> Checked<()> {
    if errors.is_empty() {
        return Ok(());
    }
    let name = object["metadata"]["name"].as_str().unwrap_or_default();
    Err(StatusError::invalid(&kind.group, &kind.kind, name, &errors))
}
