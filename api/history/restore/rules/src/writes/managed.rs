//! Objects that a built-in controller manages. A restore leaves them to it, apart from history that the controller cannot create again.

use super::Planner;
use eventstore::{Key, View};
use kinds::kind::Kind;
use kinds::restore::Dependents;
use past::owners::controller;
use past::owners::{self, Owner};
use serde_json::Value;
use std::collections::BTreeMap;
use types::error::StatusError;
use types::json::text;

/// The owner whose built-in controller manages an object.
pub(super) struct Manager {
    kind: Kind,
    key: Key,
    uid: String,
    keeps_history: bool,
}

impl Manager {
    pub fn exists(&self, view: &View) -> bool {
        let owner = view.get(&self.key);
        owner.is_some_and(|owner| owner.uid().to_string() == self.uid)
    }
}

/// Live and planned dependents: by their resource and namespace, then by the uid of their controller, or its key if it is absent.
pub(super) type Counts = BTreeMap<(String, String), BTreeMap<String, usize>>;

impl Planner<'_> {
    pub(super) fn manager(&self, kind: &Kind, object: &Value) -> Option<Manager> {
        let owner = owners::resolve(self.inputs.catalog, object, controller(object)?)?;
        let Owner { key, uid, .. } = owner;
        let keeps_history = match owner.kind.strategy.restore().dependents(&kind.resource()) {
            Dependents::Restored => return None,
            Dependents::Managed => false,
            Dependents::ManagedWithHistory => true,
        };
        Some(Manager {
            kind: owner.kind.clone(),
            key,
            uid: uid.to_owned(),
            keeps_history,
        })
    }

    /// True if the past object `was` must be restored although it is managed.
    pub(super) fn is_history(
        &mut self,
        kind: &Kind,
        manager: &Manager,
        was: &Value,
    ) -> Result<bool, StatusError> {
        if !manager.keeps_history {
            return Ok(false);
        }
        let owner = past::retained(self.inputs.past.get(&manager.key))?.flatten();
        let owner =
            owner.filter(|owner| !owner.is_terminating() && owner.uid().to_string() == manager.uid);
        let Some(owner) = owner else {
            return Ok(false);
        };
        let owner = manager.kind.from_storage(owner.to_value())?;
        let present = *self.dependent_count(kind, manager);
        let hooks = manager.kind.strategy.restore();
        Ok(hooks.is_history(&owner, was, present))
    }

    /// The number of objects of `kind` that the live object with the manager's name controls.
    pub(super) fn dependent_count(&mut self, kind: &Kind, manager: &Manager) -> &mut usize {
        let (view, resource) = (self.inputs.view, kind.resource());
        let namespace = manager.key.namespace.as_str();
        let count = || {
            let mut counts = BTreeMap::new();
            for object in view.list(&resource, Some(namespace).filter(|name| !name.is_empty())) {
                if let Some(reference) = controller(&object.to_value()) {
                    *counts
                        .entry(text(&reference["uid"]).to_owned())
                        .or_default() += 1;
                }
            }
            counts
        };
        let place = (resource.clone(), namespace.to_owned());
        let uid = view
            .get(&manager.key)
            .map_or_else(|| manager.key.to_string(), |owner| owner.uid().to_string());
        self.counts
            .entry(place)
            .or_insert_with(count)
            .entry(uid)
            .or_default()
    }
}
