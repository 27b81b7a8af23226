//! The kinds that a restore works with: those that the cluster will have once the restore has put its definitions back.
//!
//! A definition and its custom resources can therefore come back in one event, and a dry run needs no controller.

use crate::reason::Reason;
use crate::scope::Scope;
use eventstore::{Object, View};
use kinds::catalog::{Catalog, Definitions};
use kinds::kind::Kind;
use past::Moment;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::definition::DEFINITIONS;
use types::error::StatusError;
use types::json::text;

/// Keeps the compiled definitions from one plan to the next.
#[derive(Clone)]
pub struct RestoreCatalog {
    base: Arc<Catalog>,
    served: Arc<Definitions>,
    own: Arc<Definitions>,
}

impl RestoreCatalog {
    /// `base` has no custom kinds, and `served` the definitions that are compiled already.
    pub fn new(base: Arc<Catalog>, served: Arc<Definitions>) -> Self {
        Self {
            base,
            served,
            own: Arc::default(),
        }
    }

    /// A past definition counts if `scope` covers it, or if `view` lacks it. Without a scope, none is covered.
    pub fn build(
        &mut self,

        past: &Moment,
        view: &View,
        scope: Option<&Scope>,
    ) -> Result<Catalog, StatusError> {
        let live = view.list(DEFINITIONS, None);
        let mut chosen = BTreeMap::from_iter(live.map(|live| (&live.key, live.clone())));
        let past = past.list(DEFINITIONS, None)?;
        for was in &past {
            let is_restored =
                !was.is_terminating() && scope.is_some_and(|scope| scope.covers(&was.key));
            if is_restored || !chosen.contains_key(&was.key) {
                chosen.insert(&was.key, was.clone());
            }
        }
        let objects = Vec::from_iter(chosen.into_values());
        self.own = Arc::new(Definitions::fold(&objects, &[&self.own, &self.served]));
        Ok(self.base.with_kinds(self.own.all()))
    }
}

/// The catalog of a backup that has these objects.
pub fn of_objects<'a>(objects: impl Iterator<Item = &'a Arc<Object>>) -> Catalog {
    let definitions =
        objects.filter(|one| &*one.key.resource == DEFINITIONS && !one.is_terminating());
    let definitions = Definitions::fold(&Vec::from_iter(definitions.cloned()), &[]);
    Catalog::builtin().with_kinds(definitions.all())
}

/// An object's version, which its definition no longer has.
pub struct UnservedVersion(String);

impl From<UnservedVersion> for Reason {
    fn from(UnservedVersion(version): UnservedVersion) -> Self {
        Reason::VersionNotServed { version }
    }
}

/// The kind through which a past object is written. A restore calls no conversion webhook, so an object of a kind that has one stays in
/// its version.
pub fn kind_for(kind: &Kind, past: &Object) -> Result<Kind, UnservedVersion> {
    if kind.webhook().is_none() {
        return Ok(kind.clone());
    }
    let past = past.to_value();
    let version = text(&past["apiVersion"]);
    match kind.in_api_version(version) {
        Some(_) => Ok(kind.pinned_to(version)),
        None => Err(UnservedVersion(version.to_owned())),
    }
}
