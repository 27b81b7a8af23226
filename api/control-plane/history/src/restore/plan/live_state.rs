//! Leaves alone what running programs maintain: locks, what only their holders have changed, and an autoscaler's count.

use super::{Inputs, Planner};
use crate::restore::definitions::definition_key;
use crate::restore::dependents::RECORDS;
use crate::restore::locks::{self, LEASES};
use crate::restore::owners::is_owned;
use crate::restore::scope::list;
use crate::restore::step::Note;
use crate::restore::writers::{Identity, MAX_VERSIONS, Role, Version, editors};
use apiserver::registry::read_at::Moment;
use eventstore::{Intent, Key, Object, Text};
use kinds::kind::{Kind, Nature, Subresource};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::error::StatusError;
use types::json::{items, text};

pub(super) const AUTOSCALERS: &str = "autoscaling/horizontalpodautoscalers";
pub(super) const NODE_LEASES: &str = "kube-node-lease";

/// The holders of the locks in a namespace, and under None those of all Leases.
pub(super) type Holders = BTreeMap<Option<Text>, BTreeSet<Identity>>;

impl Planner<'_> {
    /// The changes that lead from the past version to the live one, newest first.
    pub(super) fn later_versions(
        &self,
        past: Option<&Object>,
        current: Option<&Object>,
    ) -> Result<Vec<Version>, StatusError> {
        let Inputs { writers, since, .. } = *self.inputs;
        let mut versions = match current {
            Some(current) => writers.up_to(current, since, MAX_VERSIONS)?,
            None => Vec::new(),
        };
        if let Some(past) =
            past.filter(|past| current.is_none_or(|current| current.uid() != past.uid()))
        {
            versions.extend(writers.up_to_removal(past, since, MAX_VERSIONS)?);
        }
        Ok(versions)
    }

    /// Whether an existing object that differs from the past stays as it is. If so, it is listed.
    pub(super) fn is_live_state(
        &mut self,
        kind: &Kind,
        past: Option<&Object>,
        current: &Object,
    ) -> Result<bool, StatusError> {
        let (inputs, key) = (self.inputs, &current.key);
        if inputs.request.include_live_state {
            return Ok(false);
        }
        let is_declared =
            |object: &Object| locks::declared_holder(&key.resource, &object.to_value()).is_some();
        if past.is_some_and(is_declared) || is_declared(current) {
            self.leave_live_state(key, "it is a lock");
            return Ok(true);
        }
        if let Some(holders) = locks::holders(inputs.writers, current, inputs.env.now)? {
            let users = Vec::from_iter(holders.iter().map(|(user, _)| user.as_str())).join(", ");
            self.leave_live_state(
                key,
                &format!("it is renewed steadily by {users}, as a lock is"),
            );
            return Ok(true);
        }
        let mut edits = self.later_versions(past, Some(current))?;
        // A deletion by the garbage collector carries out somebody else's.
        edits.retain(|version| {
            version.is_edit()
                || matches!(version.event.intent, Intent::Collect { .. }) && !version.is_alive()
        });
        if edits.is_empty()
            || edits
                .iter()
                .any(|edit| matches!(edit.role(), Role::Person | Role::Cluster))
        {
            return Ok(false);
        }
        let users = editors(&edits).join(", ");
        if kind.nature == Nature::Observed
            && edits.iter().all(|edit| edit.role() == Role::ServiceAccount)
        {
            self.leave_live_state(key, &format!("it is reported by {users}"));
            return Ok(true);
        }
        for identity in BTreeSet::from_iter(edits.iter().filter_map(Version::identity)) {
            if !self.holds_a_lock(&identity, &key.namespace)? {
                return Ok(false);
            }
        }
        self.leave_live_state(
            key,
            &format!("only the holder of a lock has changed it: {users}"),
        );
        Ok(true)
    }

    /// The version in which a deleted object returns. That of a lock is its last. None: a program has released or withdrawn it.
    pub(super) fn returning_version(
        &mut self,
        kind: &Kind,
        past: &Arc<Object>,
        was: &Value,
    ) -> Result<Option<Arc<Object>>, StatusError> {
        let (writers, key) = (self.inputs.writers, &past.key);
        // Such a pod may be a former primary, and its operator has replaced it already.
        if key.resource == "pods"
            && is_owned(was)
            && self.has_all_owners(was)
            && !self.inputs.request.include_live_state
        {
            let versions = writers.after(past, MAX_VERSIONS)?;
            let deletion = versions.iter().rfind(|version| !version.is_alive());
            if let Some(operator) = deletion
                .filter(|it| it.role() != Role::Person)
                .and_then(Version::identity)
                && self.holds_a_lock(&operator, &key.namespace)?
            {
                self.leave_live_state(key, &format!("it was withdrawn by {}", operator.0));
                return Ok(None);
            }
        }
        let is_lock = locks::declared_holder(&key.resource, was).is_some();
        if self.inputs.request.include_live_state || !(is_lock || kind.nature == Nature::Observed) {
            return Ok(Some(past.clone()));
        }
        let removal = writers.up_to_removal(past, self.inputs.since, 1)?;
        if removal.iter().any(|it| it.role() == Role::ServiceAccount) {
            self.leave_live_state(
                key,
                &format!("it was withdrawn by {}", editors(&removal).join(", ")),
            );
            return Ok(None);
        }
        if !is_lock {
            return Ok(Some(past.clone()));
        }
        if key.resource == LEASES {
            self.leave_live_state(key, "it was a lock, which its next holder creates again");
            return Ok(None);
        }
        self.plan.live_state.push(Note::new(
            key,
            "it is a lock, so it returns as its last holder left it",
        ));
        writers.last(past, Version::is_alive).map(Some)
    }

    /// Gives `new` the count that its autoscaler last chose. `current` is the live object, if there is one.
    pub(super) fn keep_count(
        &mut self,
        kind: &Kind,
        past: &Arc<Object>,
        current: Option<&Value>,
        new: &mut Value,
    ) -> Result<(), StatusError> {
        let path = self.count_path(kind, new);
        let Some(count) = new
            .pointer_mut(&path)
            .filter(|_| !self.inputs.request.include_live_state)
        else {
            return Ok(());
        };
        let last = match current {
            Some(current) => current.pointer(&path).cloned(),
            None => self
                .inputs
                .writers
                .last(past, Version::is_alive)?
                .to_value()
                .pointer(&path)
                .cloned(),
        };
        // An autoscaler does not scale up from 0, so that count is somebody else's.
        if let Some(last) = last.filter(|last| last != &*count && last != 0)
            && let Some(autoscaler) = self.autoscaler_of(kind, &past.key)?
        {
            let why = format!(
                "it keeps {last} replicas instead of {count}, because the autoscaler {autoscaler} sets them"
            );
            self.plan.live_state.push(Note::new(&past.key, why));
            *count = last;
        }
        Ok(())
    }

    /// The JSON pointer of the field behind the `scale` subresource.
    fn count_path(&self, kind: &Kind, object: &Value) -> String {
        let definition = definition_key(kind).filter(|_| kind.has(Subresource::Scale));
        let definition = definition
            .and_then(|key| Some(self.overlay.get(&key)?.to_value()))
            .unwrap_or_default();
        let name = text(&object["apiVersion"]).rsplit('/').next();
        let version = items(&definition["spec"]["versions"])
            .iter()
            .find(|version| version["name"].as_str() == name);
        let path = version
            .and_then(|version| version["subresources"]["scale"]["specReplicasPath"].as_str());
        path.unwrap_or(".spec.replicas").replace('.', "/")
    }

    /// The autoscaler that the object will have after the restore.
    fn autoscaler_of(&self, kind: &Kind, key: &Key) -> Result<Option<Text>, StatusError> {
        let Inputs {
            past, view, scope, ..
        } = *self.inputs;
        for (moment, is_covered) in [(past, true), (&Moment::now(view.clone()), false)] {
            for autoscaler in list(moment, AUTOSCALERS, Some(&key.namespace))? {
                let target = &autoscaler.to_value()["spec"]["scaleTargetRef"];
                let stays =
                    scope.covers(&autoscaler.key) == is_covered && !autoscaler.is_terminating();
                if stays && target["kind"] == *kind.kind && target["name"] == *key.name {
                    return Ok(Some(autoscaler.key.name.clone()));
                }
            }
        }
        Ok(None)
    }

    /// Looks at all Leases, at the object's `namespace`, and at that of the service account.
    fn holds_a_lock(&mut self, identity: &Identity, namespace: &Text) -> Result<bool, StatusError> {
        let Inputs {
            view, writers, env, ..
        } = *self.inputs;
        let home = identity
            .0
            .strip_prefix("system:serviceaccount:")
            .and_then(|rest| rest.split(':').next());
        for place in [None, Some(namespace.clone()), home.map(Text::from)] {
            if !self.holders.contains_key(&place) {
                let resources = view.resources().filter(|resource| match place {
                    Some(_) => !resource.starts_with('~') && !RECORDS.contains(&resource.as_str()),
                    None => *resource == LEASES,
                });
                let mut holders = BTreeSet::new();
                let objects = resources.flat_map(|resource| view.list(resource, place.as_deref()));
                for object in objects.filter(|object| object.key.namespace != NODE_LEASES) {
                    holders.extend(locks::holders(writers, object, env.now)?.unwrap_or_default());
                }
                self.holders.insert(place.clone(), holders);
            }
            // A program's leader election often has a client of its own.
            if self.holders[&place]
                .iter()
                .any(|holder| holder == identity || home.is_some() && holder.0 == identity.0)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn leave_live_state(&mut self, key: &Key, why: &str) {
        match self.inputs.scope.names_object(key) {
            true => self.skip(
                key,
                &format!("{why}; use --include-live-state to restore it anyway"),
            ),
            false => self.plan.live_state.push(Note::new(key, why)),
        }
    }
}
