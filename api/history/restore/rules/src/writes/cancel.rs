//! Cancels pending deletions in place. A pass plans over a view in which they are cancelled already, so that what has gone with an
//! object can return in the same event. Its steps for those objects then set their stamps.

use std::collections::BTreeMap;
use std::sync::Arc;

use admission::write::Write;
use eventstore::{Key, Mutation, Object, PODS, View, namespace_of};
use kinds::kind::{Kind, Nature};
use protocol::FieldChange;
use serde_json::Value;
use types::definition::DEFINITIONS;
use types::json::{items, take_from};
use types::write::Operation;

use super::family::Findings;
use super::{Inputs, Planner, claim_swap};
use crate::definitions::kind_for;
use crate::finalizers;
use crate::reason::{Notice, Reason, Risk};
use crate::related::Related;
use crate::step::{Action, Step};
use crate::volumes::{CLAIMS, claim_of};
use past::Read;
use past::Version;
use past::copy_state;
use past::desired::{recreated, with_body};
use past::owners;
use past::owners::definition_key;

/// The view of one pass, and the stored versions of the objects in which it differs from the real one.
pub(super) struct Presumed {
    pub view: View,
    pub cancelled: BTreeMap<Key, Arc<Object>>,
    /// The claims that are ready to be replaced. The view lacks them.
    pub vacated: BTreeMap<Key, Arc<Object>>,
}

impl Presumed {
    pub fn unchanged(view: &View) -> Self {
        Self {
            view: view.clone(),
            cancelled: BTreeMap::new(),
            vacated: BTreeMap::new(),
        }
    }

    pub fn of(inputs: &Inputs, findings: &Findings) -> Read<Self> {
        let Inputs {
            view,
            scope,
            caller,
            catalog,
            ..
        } = *inputs;
        let (mut state, mut presumed) = (copy_state(view.clone()), Self::unchanged(view));
        let is_open = |key: &Key| {
            inputs.sets_stamps
                && key.resource != PODS
                && scope.covers(key)
                && caller.sees(key)
                && !caller.masks(key)
                && !findings.held.contains_key(key)
        };
        let mut terminating = Vec::from_iter(
            view.objects()
                .filter(|it| it.is_terminating() && is_open(&it.key)),
        );
        terminating.sort_by_key(|it| !matches!(&*it.key.resource, "namespaces" | DEFINITIONS));
        for current in terminating {
            let key = &current.key;
            let Some((kind, was)) = catalog
                .by_resource(&key.resource)
                .zip(past::retained(inputs.past.alive(key))?.flatten())
            else {
                continue;
            };
            let mut containers = namespace_of(key).into_iter().chain(definition_key(kind));
            if containers.any(|it| state.view().get(&it).is_some_and(|it| it.is_terminating())) {
                continue;
            }
            if was.uid() != current.uid() {
                if claim_swap::is_ready(inputs, &was, current)? {
                    state.remove_base_object(key);
                    presumed.vacated.insert(key.clone(), current.clone());
                }
            } else if !inputs.restored.contains_key(key)
                && owners::all(catalog, &was.to_value()).all(|it| it.key.resource != PODS)
                && (kind.nature == Nature::Desired || key.resource == "nodes")
            {
                let has_own_status = kind.definition.is_some()
                    || matches!(&*key.resource, "namespaces" | DEFINITIONS);
                state.insert_base_object(revived(
                    current,
                    &inputs.reader.last(&was, Version::is_alive)?.to_value(),
                    has_own_status,
                )?);
                presumed.cancelled.insert(key.clone(), current.clone());
            }
        }
        Ok(Self {
            view: state.view().clone(),
            ..presumed
        })
    }
}

/// `last` is the version before the deletion. `with_status`: the present status describes the deletion.
fn revived(current: &Object, last: &Value, with_status: bool) -> Read<Object> {
    let mut value = current.to_value();
    take_from(&last["metadata"], &mut value["metadata"], "finalizers");
    if with_status && last["apiVersion"] == value["apiVersion"] {
        take_from(last, &mut value, "status");
    }
    if current.key.resource == "namespaces" {
        take_from(last, &mut value, "spec");
    }
    if let Some(generation) = value["metadata"]["generation"].as_i64() {
        value["metadata"]["generation"] = generation.saturating_add(1).into();
    }
    types::local_volume::cancel_deletion(&mut value);
    let mut alive = current.clone();
    alive.stamps.deletion = None;
    with_body(&alive, &value)
}

impl Planner<'_> {
    /// Gives each cancelled object a step. Cancelling takes the right to update it, and must pass the checks of its creation.
    pub(super) fn cancel_deletions(&mut self) -> Read<()> {
        let Inputs {
            view,
            catalog,
            caller,
            ..
        } = *self.inputs;
        let planned = std::collections::BTreeSet::from_iter(
            self.plan.steps.iter().map(|step| step.key.clone()),
        );
        for key in self.presumed.cancelled.keys() {
            let Some((kind, object)) = catalog.by_resource(&key.resource).zip(view.get(key)) else {
                continue;
            };
            let mut writes = [Operation::Create, Operation::Update]
                .into_iter()
                .map(|verb| Write::new(kind, key.clone(), verb(Value::Null)));
            if let Err(refusal) = writes.try_for_each(|write| caller.check_write(&write)) {
                self.note(key, Reason::Refused(refusal.status.message));
            } else if self.check_as_creation(kind, key)? && !planned.contains(key) {
                let step = Step::direct(
                    kind,
                    object,
                    Action::Update,
                    Mutation::Put {
                        body: object.body(),
                        delete_grace_s: None,
                    },
                );
                self.plan.steps.push(Step {
                    new_owners: self.new_owners(&object.to_value()),
                    ..step
                });
            }
        }
        Ok(())
    }

    /// Records the creation that stands for a cancelled deletion in the caller's checks. False: the object is skipped.
    fn check_as_creation(&mut self, kind: &Kind, key: &Key) -> Read<bool> {
        let planned = self.overlay.get(key).filter(|_| self.needs_check());
        let Some(object) = planned.cloned() else {
            return Ok(true);
        };
        let kind = match kind_for(kind, &object) {
            Ok(kind) => kind,
            Err(why) => {
                self.note(key, why.into());
                return Ok(false);
            }
        };
        let Some(value) = self.open_or_skip(&kind, &object)? else {
            return Ok(false);
        };
        let owners = items(&value["metadata"]["ownerReferences"]).to_vec();
        let create = Operation::Create(recreated(&kind, value, owners));
        let write = Write::new(&kind, key.clone(), create);
        self.plan.cancellations.push(write);
        Ok(true)
    }

    /// An operator may be in the middle of its clean-up, and no expectation stops it.
    pub(super) fn guard_against_operators(&mut self) -> Read<()> {
        let Inputs {
            view,
            catalog,
            reader,
            ..
        } = *self.inputs;
        let (mut related, mut watched) = (Related::default(), Vec::new());
        for key in self.presumed.cancelled.keys() {
            let Some(last) = reader.newest(key, u64::MAX, Version::is_alive)? else {
                continue;
            };
            let finalizers = finalizers::foreign(&last);
            if !finalizers.is_empty() {
                self.notify(key, Notice::CleanUpMayHaveRun { finalizers });
                related.insert(&last);
                watched.push(last);
            }
        }
        let mut candidates = Vec::new();
        for name in view
            .list("namespaces", None)
            .map(|it| &it.key.name)
            .filter(|name| {
                related.mentions(name) || watched.iter().any(|it| it.key.namespace == **name)
            })
        {
            let kinds = catalog.stored().filter(|kind| {
                kind.definition.is_some() || kind.group == "apps" || kind.resource() == CLAIMS
            });
            candidates.extend(
                kinds
                    .flat_map(|kind| self.overlay.list(&kind.resource(), name))
                    .cloned(),
            );
        }
        watched.extend(related.absorb(&mut candidates, |it| it));
        let claims = watched.iter().filter_map(|it| {
            if it.key.resource == CLAIMS {
                Some(it.key.clone())
            } else {
                claim_of(&it.to_value())
            }
        });
        self.at_risk
            .extend(claims.map(|claim| (claim, Risk::OperatorsCleanUp)));
        self.plan.watched = watched;
        Ok(())
    }

    /// Makes the steps fit the real view.
    pub(super) fn set_presumed_stamps(&mut self) {
        for step in &mut self.plan.steps {
            if let Some(stored) = self.presumed.vacated.get(&step.key) {
                step.replace(stored);
                self.plan.freed.insert(step.key.clone());
            }
            if let Some(stored) = self
                .presumed
                .cancelled
                .get(&step.key)
                .filter(|_| step.action == Action::Update)
            {
                step.set_stamps(stored.uid(), stored.stamps.created);
                step.is_silent = false;
                let from = stored.to_value()["metadata"]["deletionTimestamp"].take();
                step.diff.insert(
                    0,
                    FieldChange {
                        path: "metadata.deletionTimestamp".to_owned(),
                        from,
                        ..FieldChange::default()
                    },
                );
            }
        }
    }
}
