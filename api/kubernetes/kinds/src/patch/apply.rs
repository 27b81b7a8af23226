//! Server-side apply: a configuration is merged into the object, its manager owns what it names, and what it no longer names goes
//! unless somebody else owns it.
//!
//! A field that another manager owns and the configuration would change is a conflict, unless forced. kubectl's own manager takes over
//! from its client-side applies without one, as far as the last-applied annotation says what it had applied.
//! Source: KEP-555; structured-merge-diff `merge`; k8s.io/apimachinery `managedfields`.

#[cfg(test)]
mod tests;

use super::fields::{Element, Set, path_text};
use super::managed::{self, Entry, Id, Managers};
use super::prune::prune;
use super::typed::Node;
use super::typed::{check, compare, merge as merging, paths, quantities};
use super::undecodable;
use super::versions::Changes;
use crate::kind::Kind;
use encoding::go::go_quote;
use encoding::yaml;
use schema::Schema;
use schema::decode::{Converted, FieldValidation, convert, empty};
use schema::walk::name_of;
use serde_json::{Value, json};
use std::borrow::Cow;
use types::error::StatusError;

/// What an apply says beside its body.
#[derive(Clone, Copy, Debug)]
pub struct Apply<'a> {
    /// The `fieldManager`: never empty, the caller sees to it.
    pub manager: &'a str,
    pub force: bool,
    /// Empty for the object itself.
    pub subresource: &'a str,
    /// RFC 3339.
    pub now: &'a str,
    pub validation: FieldValidation,
}

/// Applies a body, YAML or JSON, to the live object in `kind`'s version, or to nothing. Gives the object in canonical form, before
/// defaults, with its `managedFields`, and warnings. Where all is as it was, what comes out equals what went in.
pub fn apply(
    kind: &Kind,
    live: Option<&Value>,
    body: &[u8],
    apply: Apply<'_>,
) -> Result<(Value, Vec<String>), StatusError> {
    let schema = kind.schema();
    let (config, repeated) = yaml::parse(body).map_err(|error| {
        // Kubernetes converts a body to JSON first, unless it looks like JSON.
        if body.trim_ascii_start().starts_with(b"{") {
            undecodable(format!("error converting YAML to JSON: {error}"))
        } else {
            StatusError::bad_request(format!("error encoding patch: {error}"))
        }
    })?;
    check_kind(schema, &config)?;
    if config
        .pointer("/metadata/managedFields")
        .is_some_and(|entries| !entries.is_null())
    {
        return Err(StatusError::bad_request(
            "metadata.managedFields must be nil",
        ));
    }
    let node = Node::root(schema);
    if let Some(misfit) = check::misfit(node, &config) {
        let text = format!(
            "failed to create typed patch object ({}): {misfit}",
            title(schema, &config)
        );
        return Err(StatusError::unknown(text));
    }
    let object = live.map_or_else(|| empty(schema), managed::without_entries);
    let attempt = |force| {
        let decoded = Managers::decode(live.map(|live| &live["metadata"]["managedFields"]));
        let mut managers = decoded.map_err(|error| {
            StatusError::unknown(format!("failed to decode managed fields: {error}"))
        })?;
        if managers.entries.is_empty() && live.is_some() {
            managers = before_first_apply(kind, &object, apply);
        }
        merge(kind, &object, &config, managers, apply, force)
    };
    let mut outcome = attempt(apply.force)?;
    if let (Err(conflicts), "kubectl") = (&outcome, apply.manager)
        && let Some(own) = last_applied(kind, &object)
    {
        let foreign = conflicts.iter().filter(|conflict| !own.has(&conflict.path));
        let foreign: Vec<Conflict> = foreign.cloned().collect();
        outcome = if foreign.is_empty() {
            attempt(true)?
        } else {
            Err(foreign)
        };
    }
    let (mut merged, managers) = outcome.map_err(|conflicts| refusal(&conflicts))?;
    if apply.manager == "kubectl" {
        refresh_last_applied(&mut merged, &config);
    }
    let failed = |error: String| {
        StatusError::unknown(format!(
            "failed to convert new typed object ({}) to object: {error}",
            title(schema, &config)
        ))
    };
    let Converted { mut value, .. } = convert(schema, merged).map_err(failed)?;
    value["apiVersion"] = json!(kind.api_version());
    value["kind"] = json!(kind.kind);
    managers.write(&mut value);
    match apply.validation {
        FieldValidation::Strict if !repeated.is_empty() => Err(StatusError::bad_request(format!(
            "error strict decoding patch: error converting YAML to JSON: {}",
            yaml::strict_error(&repeated)
        ))),
        FieldValidation::Ignore => Ok((value, Vec::new())),
        _ => Ok((value, repeated)),
    }
}

const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// All of an object's annotations together may be no larger.
const MAX_ANNOTATIONS_BYTES: usize = 256 * 1024;

/// A field that another manager owns, and that would change.
#[derive(Clone, Debug)]
struct Conflict {
    owner: Id,
    path: Vec<Element>,
}

/// The body must be of the very kind and version.
fn check_kind(schema: &Schema, config: &Value) -> Result<(), StatusError> {
    let Some(map) = config.as_object() else {
        let found = name_of(config);
        return Err(undecodable(format!(
            "json: cannot unmarshal {found} into Go value of type map[string]interface {{}}"
        )));
    };
    let text = |field: &str| map.get(field).and_then(Value::as_str).unwrap_or_default();
    let (group, version) = text("apiVersion")
        .rsplit_once('/')
        .unwrap_or(("", text("apiVersion")));
    let found = (
        group.to_owned(),
        version.to_owned(),
        text("kind").to_owned(),
    );
    if schema.gvk.as_ref() == Some(&found) {
        return Ok(());
    }
    Err(StatusError::bad_request(format!(
        "invalid object type: {group}/{version}, Kind={}",
        found.2
    )))
}

/// `namespace/name; group/version, Kind=Kind`
fn title(schema: &Schema, config: &Value) -> String {
    let text = |field: &str| config["metadata"][field].as_str().unwrap_or_default();
    let (group, version, kind) = schema.gvk.clone().unwrap_or_default();
    format!(
        "{}/{}; {group}/{version}, Kind={kind}",
        text("namespace"),
        text("name")
    )
}

/// An object that was never tracked: what it has belongs to a manager made up for it.
fn before_first_apply(kind: &Kind, object: &Value, apply: Apply<'_>) -> Managers {
    let mut tracked = object.clone();
    managed::update(
        kind,
        None,
        &mut tracked,
        "before-first-apply",
        apply.subresource,
        apply.now,
    );
    Managers::decode(tracked.pointer("/metadata/managedFields")).unwrap_or_default()
}

/// The merged object and its owners, or the conflicts.
type Outcome = Result<(Value, Managers), Vec<Conflict>>;

/// Fails if the object cannot be converted to the version of one of its managers.
fn merge(
    kind: &Kind,
    live: &Value,
    config: &Value,
    mut managers: Managers,
    apply: Apply<'_>,
    force: bool,
) -> Result<Outcome, StatusError> {
    let schema = kind.schema();
    let (node, id) = (
        Node::root(schema),
        Id::apply(apply.manager, apply.subresource),
    );
    managers.forget_unknown_versions(kind);
    let reset = managed::reset_fields(schema, apply.subresource);
    let set = paths::field_set(node, config).recursive_difference(&reset);
    let last = managers.entries.remove(&id);
    let own = Entry {
        set,
        api_version: kind.api_version(),
        time: last.as_ref().and_then(|entry| entry.time.clone()),
    };
    // Most applies name all that they named before, and then there is nothing to prune.
    let last =
        last.filter(|last| last.api_version != own.api_version || !last.set.is_subset(&own.set));
    managers.entries.insert(id.clone(), own);
    let mut merged = merging::merge(node, live, config);
    quantities::keep_spelling(schema, live, &mut merged);
    if let Some(last) = last.filter(|last| !last.set.is_empty()) {
        merged = prune(kind, &merged, &managers, &last)?;
    }
    let relevant = |comparison: compare::Comparison| comparison.without(&reset);
    let mut changes = Changes::new(relevant(compare::compare(node, live, &merged)));
    changes.compare_in(managers.api_versions(), kind, (live, &merged), relevant)?;
    let contested: Vec<(Id, Set)> = managers
        .entries
        .iter()
        .filter(|(owner, _)| **owner != id)
        .map(|(owner, entry)| {
            (
                owner.clone(),
                entry
                    .set
                    .intersection(&changes.seen_in(&entry.api_version).changed),
            )
        })
        .filter(|(_, set)| !set.is_empty())
        .collect();
    if !force && !contested.is_empty() {
        let conflicts = |(owner, set): (Id, Set)| {
            set.paths().into_iter().map(move |path| Conflict {
                owner: owner.clone(),
                path,
            })
        };
        return Ok(Err(contested.into_iter().flat_map(conflicts).collect()));
    }
    for (owner, entry) in &mut managers.entries {
        if *owner != id {
            changes
                .seen_in(&entry.api_version)
                .take_from(&mut entry.set);
        }
    }
    if let Some(own) = managers.entries.get_mut(&id) {
        own.set = std::mem::take(&mut own.set).difference(&managed::STRIPPED);
        if !types::json::equal(live, &merged) {
            own.time = Some(apply.now.to_owned());
        }
    }
    managers.entries.retain(|_, entry| !entry.set.is_empty());
    Ok(Ok((merged, managers)))
}

/// What kubectl's client-side apply put there and is still as it was.
fn last_applied(kind: &Kind, live: &Value) -> Option<Set> {
    let text = live["metadata"]["annotations"][LAST_APPLIED]
        .as_str()
        .filter(|text| !text.is_empty())?;
    let mut config = encoding::json::parse(text.as_bytes()).ok()?.value;
    quantities::keep_spelling(kind.schema(), live, &mut config);
    let node = Node::root(kind.schema());
    if config["apiVersion"] != kind.api_version().as_str() || check::misfit(node, &config).is_some()
    {
        return None;
    }
    let comparison = compare::compare(node, &config, live);
    let set = paths::field_set(node, &config);
    Some(
        set.difference(&comparison.modified)
            .difference(&comparison.added)
            .difference(&comparison.removed),
    )
}

/// Keeps the annotation true for those who go back to client-side apply.
fn refresh_last_applied(merged: &mut Value, config: &Value) {
    let there = merged["metadata"]["annotations"][LAST_APPLIED]
        .as_str()
        .is_some_and(|text| !text.is_empty());
    if !there {
        return;
    }
    let mut config = Cow::Borrowed(config);
    let carried = config.pointer("/metadata/annotations");
    if carried.is_some_and(|annotations| annotations.get(LAST_APPLIED).is_some())
        && let Some(Value::Object(annotations)) =
            config.to_mut().pointer_mut("/metadata/annotations")
    {
        annotations.shift_remove(LAST_APPLIED);
    }
    let Some(annotations) = merged["metadata"]["annotations"].as_object_mut() else {
        return;
    };
    annotations.insert(
        LAST_APPLIED.into(),
        json!(encoding::go::go_json(&config) + "\n"),
    );
    let size: usize = annotations
        .iter()
        .map(|(key, value)| key.len() + value.as_str().map_or(0, str::len))
        .sum();
    if size > MAX_ANNOTATIONS_BYTES {
        annotations.shift_remove(LAST_APPLIED);
    }
}

fn owner_text(id: &Id) -> String {
    let mut text = go_quote(&id.manager);
    if !id.subresource.is_empty() {
        text.push_str(&format!(" with subresource {}", go_quote(&id.subresource)));
    }
    if !id.applies {
        text.push_str(&format!(" using {}", id.api_version));
    }
    text
}

fn refusal(conflicts: &[Conflict]) -> StatusError {
    let cause = |conflict: &Conflict| json!({"reason": "FieldManagerConflict", "message": format!("conflict with {}", owner_text(&conflict.owner)), "field": path_text(&conflict.path)});
    let message = match conflicts {
        [one] => format!(
            "Apply failed with 1 conflict: conflict with {}: {}",
            owner_text(&one.owner),
            path_text(&one.path)
        ),
        several => {
            let mut lines: Vec<String> = Vec::new();
            let mut owner: Option<&Id> = None;
            for conflict in several {
                if owner != Some(&conflict.owner) {
                    lines.push(format!("conflicts with {}:", owner_text(&conflict.owner)));
                    owner = Some(&conflict.owner);
                }
                lines.push(format!("- {}", path_text(&conflict.path)));
            }
            format!(
                "Apply failed with {} conflicts: {}",
                several.len(),
                lines.join("\n")
            )
        }
    };
    StatusError::new(
        409,
        "Conflict",
        message,
        json!({"causes": conflicts.iter().map(cause).collect::<Value>()}),
    )
}
