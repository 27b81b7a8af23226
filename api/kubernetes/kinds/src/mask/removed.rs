//! Masks the values that a past version has and the present object does not, in the places where people keep passwords outside a
//! Secret: a ConfigMap's data, a last-applied annotation, and the lists `env`, `command` and `args` at any depth.
//!
//! A value counts as present only in the same place. Otherwise `USER=postgres` would reveal a deleted `PASSWORD=postgres`.

use super::{MASK, MASK_AFTER, MASK_BEFORE};
use eventstore::{Body, Key, Object};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use types::error::StatusError;

/// The annotations with a copy of the manifest whose names lack `last-applied`: those of kapp and of Rancher's tools.
const OTHER_COPIES: [&str; 2] = ["kapp.k14s.io/original", "objectset.rio.cattle.io/applied"];
/// In a message, a shorter value is masked only in quotes, because it is likely to be a part of other words.
const MIN_UNQUOTED_BYTES: usize = 4;

/// The mask for the versions of one object.
pub struct RemovedValues {
    is_config_map: bool,
    /// The versions whose values may be shown.
    shown: Vec<Arc<Object>>,
}

/// The hash of a path in which list items have their names. Whole paths could be far larger than their object.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Place(u64);

/// A place has several values if it is `command` or `args`, or a variable that is set twice.
type Values<'a> = BTreeMap<Place, Vec<&'a mut String>>;
type Shown = BTreeMap<Place, BTreeSet<String>>;

impl RemovedValues {
    /// `present` is None for a deleted object. A Secret gets no such mask, because its own covers more.
    pub fn of(key: &Key, present: Option<&Arc<Object>>) -> Option<Self> {
        (key.resource != "secrets").then(|| Self {
            is_config_map: key.resource == "configmaps",
            shown: Vec::from_iter(present.cloned()),
        })
    }

    /// Shows the values of this version too.
    pub fn allow(&mut self, version: Arc<Object>) {
        self.shown.push(version);
    }

    /// Whether a stored version has a value to mask.
    pub fn are_in(&self, version: &Object) -> bool {
        !self.is_shown(version) && self.mask(&mut version.to_value())
    }

    /// A masked copy, which is only for display. None if the version has no value to mask.
    pub fn masked_copy(&self, version: &Object) -> Result<Option<Object>, StatusError> {
        if self.is_shown(version) {
            return Ok(None);
        }
        let mut value = version.to_value();
        if !self.mask(&mut value) {
            return Ok(None);
        }

        let key = version.key.clone();
        let body = Body::cut(&value)
            .map_err(|error| StatusError::internal(&format!("failed to mask {key}: {error}")))?;
        let copy = Object::stamp(key, &body, version.stamps, version.salt);
        Ok(Some(copy))
    }

    /// Returns whether it masked a value.
    pub fn mask(&self, version: &mut Value) -> bool {
        self.mask_pair(version, &mut Value::Null)
    }

    /// Masks two versions, of which an absent one is null. They still differ where they did: as in `kubectl diff`, a changed value
    /// becomes `*** (before)` or `*** (after)`. Returns whether it masked a value.
    pub fn mask_pair(&self, before: &mut Value, after: &mut Value) -> bool {
        let (before, after) = (self.values(before), self.values(after));
        if before.is_empty() && after.is_empty() {
            return false;
        }

        let shown = self.shown_values();
        let masks = [
            masks(&before, &after, &shown, MASK_BEFORE),
            masks(&after, &before, &shown, MASK_AFTER),
        ];
        let values = before.into_values().flatten();
        let values = values.chain(after.into_values().flatten());

        let mut has_masked = false;
        for (value, mask) in values.zip(masks.concat()) {
            if let Some(mask) = mask {
                mask.clone_into(value);
                has_masked = true;
            }
        }
        has_masked
    }

    /// Masks the removed values of `version` in texts that may quote them, such as the messages of refusals.
    pub fn mask_messages<'a>(
        &self,
        mut version: Value,
        messages: impl IntoIterator<Item = &'a mut String>,
    ) {
        let shown = self.shown_values();
        let mut removed = Vec::new();
        for (place, values) in self.values(&mut version) {
            let values = values.into_iter().map(std::mem::take);
            removed.extend(values.filter(|it| !it.is_empty() && !has(&shown, place, it)));
        }

        // One value may be a part of another.
        removed.sort_by_key(|it| std::cmp::Reverse(it.len()));
        let quoted_mask = format!("{MASK:?}");
        let mut replacements = Vec::new();
        for value in removed {
            replacements.push((
                Value::from(value.as_str()).to_string(),
                quoted_mask.as_str(),
            ));
            if value.len() >= MIN_UNQUOTED_BYTES {
                replacements.push((value, MASK));
            }
        }

        for message in messages {
            for (value, mask) in &replacements {
                if message.contains(value) {
                    *message = message.replace(value, mask);
                }
            }
        }
    }

    /// By its revision, because it may have been converted to another API version.
    fn is_shown(&self, version: &Object) -> bool {
        let mut revisions = self.shown.iter().map(|it| it.revision());
        revisions.any(|it| it == version.revision())
    }

    fn shown_values(&self) -> Shown {
        let mut shown = Shown::new();
        for version in &self.shown {
            let mut version = version.to_value();
            for (place, values) in self.values(&mut version) {
                let values = values.into_iter().map(std::mem::take);
                shown.entry(place).or_default().extend(values);
            }
        }
        shown
    }

    fn values<'a>(&self, object: &'a mut Value) -> Values<'a> {
        let mut found = Values::new();
        for (name, field) in fields(object) {
            let place = Place::default().below(name);
            if self.is_config_map && matches!(name.as_str(), "data" | "binaryData") {
                fields(field).for_each(|(key, value)| add(&mut found, place.below(key), value));
            } else {
                collect(&mut found, place, name, field);
            }
        }
        found
    }
}

impl Place {
    fn below(self, step: impl Hash) -> Self {
        let mut hasher = DefaultHasher::new();
        (self.0, step).hash(&mut hasher);
        Self(hasher.finish())
    }

    fn of_item(self, index: usize, item: &Value) -> Self {
        match item["name"].as_str() {
            Some(name) => self.below(name),
            None => self.below(index),
        }
    }
}

/// Adds the values in the field `name`, which is at `place`.
fn collect<'a>(found: &mut Values<'a>, place: Place, name: &str, field: &'a mut Value) {
    match (name, field) {
        ("managedFields", _) => {}
        ("annotations", Value::Object(annotations)) => {
            for (key, value) in annotations {
                if key.contains("last-applied") || OTHER_COPIES.contains(&key.as_str()) {
                    add(found, place.below(key), value);
                }
            }
        }
        (_, Value::Object(children)) => {
            for (name, child) in children {
                collect(found, place.below(name), name, child);
            }
        }
        (_, Value::Array(items)) => {
            for (index, item) in items.iter_mut().enumerate() {
                let own_place = place.of_item(index, item);
                match name {
                    "command" | "args" | "env" if item.is_string() => add(found, place, item),
                    "env" => {
                        if let Some(value) = item.get_mut("value") {
                            add(found, own_place, value);
                        }
                    }
                    _ => collect(found, own_place, "", item),
                }
            }
        }
        _ => {}
    }
}

fn fields(value: &mut Value) -> impl Iterator<Item = (&String, &mut Value)> {
    value.as_object_mut().into_iter().flatten()
}

fn add<'a>(found: &mut Values<'a>, place: Place, value: &'a mut Value) {
    if let Value::String(text) = value {
        found.entry(place).or_default().push(text);
    }
}

fn has(shown: &Shown, place: Place, value: &str) -> bool {
    shown.get(&place).is_some_and(|it| it.contains(value))
}

/// The mask of each of `own`, in order. `changed` is for a value that differs from the `other` version's.
fn masks(
    own: &Values,
    other: &Values,
    shown: &Shown,
    changed: &'static str,
) -> Vec<Option<&'static str>> {
    let mut masks = Vec::new();
    for (place, values) in own {
        for (index, value) in values.iter().enumerate() {
            let counterpart = other.get(place).and_then(|it| it.get(index));
            // A writer must not be able to hide a change by writing the text of the mask.
            let differs = counterpart
                .is_some_and(|it| it.as_str() != value.as_str() && it.as_str() != changed);
            let mask = if differs { changed } else { MASK };
            masks.push((!has(shown, *place, value)).then_some(mask));
        }
    }
    masks
}

#[cfg(test)]
mod tests;
