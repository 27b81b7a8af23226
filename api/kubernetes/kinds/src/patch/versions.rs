//! Field ownership across versions.
//!
//! A manager's paths are those of the version that it used, so a change is compared once in each version that a manager of the object used.

use super::fields::Set;
use super::typed::Node;
use super::typed::compare::{Comparison, compare};
use crate::kind::Kind;
use serde_json::Value;
use std::borrow::Cow;
use std::collections::BTreeMap;
use types::error::StatusError;

#[cfg(test)]
mod tests;

/// One change of an object, as each version sees it.
pub(super) struct Changes {
    /// In the version of the request.
    pub own: Difference,
    /// By apiVersion.
    others: BTreeMap<String, Difference>,
}

pub(super) struct Difference {
    /// Modified or added.
    pub changed: Set,
    pub removed: Set,
}

impl Changes {
    pub fn new(own: Comparison) -> Self {
        Self {
            own: own.into(),
            others: BTreeMap::new(),
        }
    }

    /// Compares `old` and `new`, which are in `kind`'s version, in each other version among `api_versions`. `relevant` drops the paths
    /// that nobody can own.
    pub fn compare_in<'a>(
        &mut self,
        api_versions: impl Iterator<Item = &'a str>,
        kind: &Kind,
        (old, new): (&Value, &Value),
        relevant: impl Fn(Comparison) -> Comparison,
    ) -> Result<(), StatusError> {
        for other in api_versions.filter_map(|name| kind.in_api_version(name)) {
            if other.version() == kind.version() || self.others.contains_key(&other.api_version()) {
                continue;
            }
            let (old, new) = (converted(kind, &other, old)?, converted(kind, &other, new)?);
            let comparison = relevant(compare(Node::root(other.schema()), &old, &new));
            self.others.insert(other.api_version(), comparison.into());
        }
        Ok(())
    }

    /// The change in a manager's version. Where it was not compared in that version, the paths of the request's version stand in.
    pub fn seen_in(&self, api_version: &str) -> &Difference {
        self.others.get(api_version).unwrap_or(&self.own)
    }
}

impl Difference {
    /// Removes what has changed from another manager's fields.
    pub fn take_from(&self, owned: &mut Set) {
        *owned = std::mem::take(owned)
            .difference(&self.changed)
            .difference(&self.removed);
    }
}

impl From<Comparison> for Difference {
    fn from(comparison: Comparison) -> Self {
        Self {
            changed: comparison.added.union(&comparison.modified),
            removed: comparison.removed,
        }
    }
}

/// Copies the object only if the versions differ.
pub(super) fn converted<'a>(
    from: &Kind,
    to: &Kind,
    object: &'a Value,
) -> Result<Cow<'a, Value>, StatusError> {
    if from.version() == to.version() {
        return Ok(Cow::Borrowed(object));
    }
    from.convert_to(to, object.clone()).map(Cow::Owned)
}
