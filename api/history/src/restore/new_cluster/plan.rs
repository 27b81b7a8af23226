//! Plans the changes that turn the last state of an old cluster into the first state of a new one.
//!
//! Nothing of the old cluster runs any more, so observed kinds are removed and statuses are reset. Other objects keep their uid, or
//! get a new one if they had been deleted or ran on a node. A dependent waits for its owner's new uid, so it appears only in the next plan.
//! If workloads are kept, objects of the kinds that ask for it stay as the backup last saw them, with only their desired state rolled back.

#[cfg(test)]
mod tests;

use super::volume_data;
use crate::restore::definitions::kind_for;
use crate::restore::desired::{recreated, rolled_back};
use crate::restore::owners::{self, Owner, has_controller, is_owned};
use crate::restore::volumes::VOLUMES;
use admission::write::claims::is_claim;
use apiserver::secrets::records;
use apiserver::service_accounts::keys as token_keys;
use eventstore::{Body, Change, Digest, Key, Mutation, Object, View};
use kinds::catalog::Catalog;
use kinds::kind::{Context, Kind, Nature};
use kinds::resources::strategy;
use kinds::restore::RestoreOrder;
use replica::keys;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::error::StatusError;
use types::json::take_from;
use uuid::Uuid;

/// Every object as of the restored revision.
pub(super) type PastObjects = BTreeMap<Key, Arc<Object>>;

/// The changes that can be made now, in order. Each inner list belongs in one event. Empty: the restore is complete.
pub(super) fn plan(
    catalog: &Catalog,
    past: &PastObjects,
    view: &View,
    context: &Context,
    keep_workloads: bool,
) -> Result<Vec<Vec<Change>>, StatusError> {
    let planner = Planner {
        catalog,
        past,
        view,
        context,
        keep_workloads,
    };
    let mut objects: Vec<_> = past.values().collect();
    objects.sort_by_cached_key(|object| {
        let kind = catalog.by_resource(&object.key.resource);
        kind.map_or(RestoreOrder::Normal, |kind| kind.strategy.restore().order())
    });
    let (mut steps, mut kept) = (Vec::new(), BTreeSet::new());
    for object in objects {
        match planner.target(object)? {
            Target::Store(body) => steps.extend(planner.changes(&object.key, body, None)),
            Target::StoreWithUid(body, uid) => {
                steps.extend(planner.changes(&object.key, body, Some(uid)));
            }
            Target::Update(body) => steps.push(vec![change(&object.key, put(body))]),
            Target::Unchanged | Target::WaitForOwner => {}
            Target::Absent => continue,
        }
        kept.insert(&object.key);
    }
    // The new cluster has the same CA, so a certificate stays revoked even if that happened after the restored moment. So does a shred.
    // The public keys of tokens stay as the backup last had them, so that tokens go on working and a retired key stays retired.
    let stays = |key: &Key| {
        kept.contains(key)
            || [keys::REVOCATIONS, token_keys::RESOURCE].contains(&&*key.resource)
            || records::is_record(key)
    };
    for object in view.objects().filter(|object| !stays(&object.key)) {
        match volume_data::newer(view, object) {
            Some(volume) => steps.extend(planner.changes(&object.key, body_of(&volume)?, None)),
            None => steps.push(vec![change(&object.key, Mutation::Remove)]),
        }
    }
    Ok(steps)
}

struct Planner<'a> {
    catalog: &'a Catalog,
    past: &'a PastObjects,
    view: &'a View,
    context: &'a Context,
    keep_workloads: bool,
}

/// What the new cluster has of a past object.
enum Target {
    Store(Body),
    /// The body contains this uid.
    StoreWithUid(Body, Uuid),
    /// A new version of a kept workload object, under the same uid.
    Update(Body),
    Unchanged,
    WaitForOwner,
    Absent,
}

impl Planner<'_> {
    fn target(&self, object: &Object) -> Result<Target, StatusError> {
        // All claims come from the same revision as their holders, so nothing needs allocating. Key-value entries are opaque.
        if is_claim(&object.key) || &*object.key.resource == keys::KEY_VALUES {
            return Ok(Target::Store(object.body()));
        }
        let Some(kind) = self.catalog.by_resource(&object.key.resource) else {
            return Ok(Target::Absent);
        };
        // The backup may be the only copy of an object whose version its definition has dropped.
        let Ok(kind) = &kind_for(kind, object) else {
            return Ok(Target::Store(object.body()));
        };
        let was = kind.from_storage(object.to_value())?;
        if !self.is_restored(kind, object, &was) {
            return Ok(Target::Absent);
        }
        let Ok(owners) = self.owners(&was) else {
            return Ok(Target::WaitForOwner);
        };
        // The garbage collector would delete an object whose owners are all gone.
        if is_owned(&was) && owners.is_empty() {
            return Ok(Target::Absent);
        }
        if let Some(current) = self.survivor(kind, object) {
            let current = kind.from_storage(current.to_value())?;
            let mut kept = rolled_back(kind, &was, &current, owners);
            kind.strategy.restore().restart_timers(&mut kept);
            if object.key.resource == VOLUMES {
                volume_data::settle(self.view, &was, &mut kept);
            }
            return Ok(match kept == current {
                true => Target::Unchanged,
                false => Target::Update(body_of(&kept)?),
            });
        }
        let mut new = recreated(kind, was.clone(), owners);
        if object.key.resource == VOLUMES {
            volume_data::settle(self.view, &was, &mut new);
        }
        let uid = kind.strategy.needs_uid().then(|| self.future_uid(object));
        if let Some(uid) = uid {
            new["metadata"]["uid"] = uid.to_string().into();
        }
        // This stage of the write path sets the initial status. Its verdict is ignored: the backup may be the only copy of an object that
        // an earlier release admitted under other rules.
        let _ = strategy::create(kind, &mut new, self.context);
        take_from(&was["metadata"], &mut new["metadata"], "generation");
        if kind.strategy.restore().keeps_status_in_new_cluster() {
            take_from(&was, &mut new, "status");
        }
        if let Some(status) = self.carried_status(kind, object, &was)? {
            new["status"] = status;
        }
        Ok(match uid {
            Some(uid) => Target::StoreWithUid(body_of(&new)?, uid),
            None => Target::Store(body_of(&new)?),
        })
    }

    /// The backup's last state may be later than the restored one, and then knows of more finished work.
    fn carried_status(
        &self,
        kind: &Kind,
        past: &Object,
        was: &Value,
    ) -> Result<Option<Value>, StatusError> {
        let hooks = kind.strategy.restore();
        let status = hooks.carried_status(was, was);
        let last = self.view.get(&past.key).filter(|_| status.is_some());
        match last.filter(|last| !last.is_terminating()) {
            Some(last) => Ok(hooks.carried_status(was, &kind.from_storage(last.to_value())?)),
            None => Ok(status),
        }
    }

    /// The uid that a past object will have: that of the object which it overwrites, or else a new one.
    fn future_uid(&self, past: &Object) -> Uuid {
        match self.view.get(&past.key) {
            Some(current) if !current.is_terminating() => current.uid(),
            _ => {
                let (cluster, old) = (self.view.cluster, past.uid());
                let digest = Digest::of(&[b"restored uid", cluster.as_bytes(), old.as_bytes()]);
                let bytes = std::array::from_fn(|index| digest.0[index]);
                uuid::Builder::from_custom_bytes(bytes).into_uuid()
            }
        }
    }

    fn keeps(&self, kind: &Kind) -> bool {
        self.keep_workloads && kind.strategy.restore().is_kept_with_workloads()
    }

    /// The current version of a past object that is kept with the workloads. Processes belong to a uid, so an object that runs on a node
    /// does not survive in another of the same name.
    fn survivor(&self, kind: &Kind, past: &Object) -> Option<&Object> {
        let current = self.view.get(&past.key).filter(|_| self.keeps(kind))?;
        let is_same = current.uid() == past.uid() || !kind.strategy.restore().runs_on_node();
        (is_same && !current.is_terminating()).then_some(&**current)
    }

    fn is_restored(&self, kind: &Kind, object: &Object, value: &Value) -> bool {
        let hooks = kind.strategy.restore();
        let left_to_controller =
            hooks.runs_on_node() && has_controller(value) || hooks.is_derived(value);
        let can_be_recreated = (kind.nature == Nature::Desired || self.keeps(kind))
            && !left_to_controller
            && !hooks.has_completed(value);
        !object.is_terminating() && (can_be_recreated || self.survivor(kind, object).is_some())
    }

    /// None: the view has this body already.
    fn changes(&self, key: &Key, body: Body, uid: Option<Uuid>) -> Option<Vec<Change>> {
        let kind = self.catalog.by_resource(&key.resource);
        let runs_on_node = kind.is_some_and(|kind| kind.strategy.restore().runs_on_node());
        let needs_new_uid = match self.view.get(key) {
            Some(current) if !current.is_terminating() && current.body() == body => return None,
            Some(current) => runs_on_node || current.is_terminating(),
            None => false,
        };
        let steps = needs_new_uid
            .then_some(Mutation::Remove)
            .into_iter()
            .chain([match uid {
                Some(uid) => Mutation::Create { body, uid },
                None => put(body),
            }]);
        Some(steps.map(|what| change(key, what)).collect())
    }

    /// References to the past owners that are restored too. The error names one that is not there yet.
    fn owners(&self, was: &Value) -> Result<Vec<Value>, Key> {
        let may_own = |owner: &Owner| {
            self.past.get(&owner.key).is_some_and(|past| {
                past.uid().to_string() == owner.uid
                    && self.is_restored(owner.kind, past, &past.to_value())
            })
        };
        owners::references(self.catalog, was, self.view, may_own, |_| true)
    }
}

fn body_of(object: &Value) -> Result<Body, StatusError> {
    Body::cut(object).map_err(|error| StatusError::internal(&error.to_string()))
}

fn put(body: Body) -> Mutation {
    Mutation::Put {
        body,
        delete_grace_s: None,
    }
}

fn change(key: &Key, what: Mutation) -> Change {
    let key = key.clone();
    Change { key, what }
}
