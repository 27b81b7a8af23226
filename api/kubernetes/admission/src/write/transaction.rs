//! The writes of one proposal, which the log accepts or rejects together.

use super::{Effect, Environment, Pending, Refusal, Write, Written, charges, mutations};
use crate::{Effects, Overlay};
use eventstore::{Body, Change, Expectation, Key, Mutation, Object, Proposal};
use std::sync::Arc;
use types::error::StatusError;
use types::quota::QUOTAS;

pub struct Transaction<'a> {
    env: &'a Environment,
    cluster: Overlay,
    effects: Effects,
}

/// A proposal's expectations and changes, and the overlay with those changes in it.
pub struct Prepared {
    pub expectations: Vec<Expectation>,
    pub changes: Vec<Change>,
    pub overlay: Overlay,
}

impl<'a> Transaction<'a> {
    pub fn new(env: &'a Environment, cluster: Overlay) -> Self {
        Self {
            env,
            cluster,
            effects: Effects::default(),
        }
    }

    pub fn environment(&self) -> &'a Environment {
        self.env
    }

    pub fn cluster(&self) -> &Overlay {
        &self.cluster
    }

    /// Adds a precondition on any key.
    pub fn expect(&mut self, expectation: Expectation) {
        if !self.effects.expectations.contains(&expectation) {
            self.effects.expectations.push(expectation);
        }
    }

    /// Runs all stages, without mutating policies and webhooks. A refused write leaves the transaction as it was.
    pub fn write(&mut self, write: Write) -> Result<Written, Refusal> {
        let mut pending = self.begin(write)?;
        self.validate(&mut pending)?;
        if pending.is_named_by_policy(self.env) {
            let mut review = pending.review(self.env)?;
            let warnings = review.check_policies(self.env, &self.cluster)?;
            review.warnings.extend(warnings);
            pending.warn(review.warnings);
        }
        self.commit(pending)
    }

    /// Takes the object as it is, for a dry run of a write that another cluster will judge.
    pub fn write_foreign(&mut self, write: Write) -> Result<Written, Refusal> {
        let pending = Pending {
            is_foreign: true,
            ..self.begin(write)?
        };
        self.commit(pending)
    }

    pub fn begin(&self, write: Write) -> Result<Pending, Refusal> {
        let current = self.current(&write).cloned();
        Pending::begin(self.env, &self.cluster, write, current.as_ref())
    }

    /// Runs the mutating plugins again, over what policies and webhooks have added.
    pub fn reinvoke_plugins(&self, pending: &mut Pending) -> Result<(), Refusal> {
        pending.mutate(self.env, &self.cluster)
    }

    pub fn validate(&self, pending: &mut Pending) -> Result<(), Refusal> {
        pending.validate(self.env, &self.cluster)
    }

    pub fn commit(&mut self, mut pending: Pending) -> Result<Written, Refusal> {
        if !pending.is_foreign {
            pending.run_validating_plugins(self.env, &self.cluster, true)?;
        }
        let effect = pending.commit(self.env, &self.cluster)?;
        if effect != Effect::Unchanged {
            pending.guard_configuration(self.env);
            if !pending.is_optional {
                pending
                    .effects
                    .expectations
                    .into_iter()
                    .for_each(|one| self.expect(one));
            }
            let is_new_quota_write =
                pending.key.resource == QUOTAS && self.position(&pending.key).is_none();
            self.add(&pending.key, pending.effects.changes);
            if is_new_quota_write {
                self.replace_receipt(&pending.key);
            }
            for (quota, body) in pending.effects.charges {
                self.charge(quota, body);
            }
            let record = mutations::record(&pending.key, &pending.mutations);
            self.effects.changes.extend(record);
        }
        Ok(Written {
            key: pending.key,
            object: pending.object,
            previous: pending.stored.map(|stored| stored.object),
            effect,
            warnings: pending.warnings,
        })
    }

    /// The objects that the writes so far store.
    fn bodies(&self) -> impl Iterator<Item = &Body> {
        self.effects
            .changes
            .iter()
            .filter_map(|change| change.what.body())
    }

    /// Fails once the writes no longer fit one proposal.
    pub fn check_size(&self) -> Result<(), StatusError> {
        if self.bodies().map(Body::len).sum::<usize>() <= Proposal::MAX_BYTES {
            Ok(())
        } else {
            Err(StatusError::too_large(&format!(
                "the objects of one write may have {} bytes together",
                Proposal::MAX_BYTES
            )))
        }
    }

    pub fn finish(self) -> Prepared {
        Prepared {
            expectations: self.effects.expectations,
            changes: self.effects.changes,
            overlay: self.cluster,
        }
    }

    /// The version that a write replaces: this transaction's own, or else the view's, because the proposal will expect that one.
    /// An Event expects nothing, and so builds on the pending version.
    fn current(&self, write: &Write) -> Option<&Arc<Object>> {
        let is_event = matches!(write.operation, types::write::Operation::Record(_));
        if is_event || self.position(&write.key).is_some() {
            self.cluster.get(&write.key)
        } else {
            self.cluster.base().get(&write.key)
        }
    }

    /// All charges of one quota in this transaction become one revision.
    fn charge(&mut self, quota: Key, body: Body) {
        let change = Change {
            key: quota,
            what: Mutation::Put {
                body: body.clone(),
                delete_grace_s: None,
            },
        };
        self.cluster.apply(&change);
        let mut changes = self.effects.changes.iter_mut();
        match changes.rfind(|earlier| earlier.key == change.key) {
            Some(Change {
                what: Mutation::Put { body: earlier, .. },
                ..
            }) => *earlier = body,
            _ => {
                self.expect(charges::expectation(&self.cluster, &change.key));
                self.replace_receipt(&change.key);
                self.effects.changes.push(change);
            }
        }
    }

    fn replace_receipt(&mut self, quota: &Key) {
        let changes = charges::replace_receipt(self.env, &mut self.cluster, quota);
        self.effects.changes.extend(changes);
    }

    fn position(&self, key: &Key) -> Option<usize> {
        self.effects
            .changes
            .iter()
            .position(|change| change.key == *key)
    }

    /// `changes` begin with those of `key`. They replace an earlier version of this transaction, so that an update and a status
    /// write of one object become one revision.
    fn add(&mut self, key: &Key, mut changes: Vec<Change>) {
        changes.iter().for_each(|change| self.cluster.apply(change));
        let earlier = self.position(key).map(|at| &mut self.effects.changes[at]);
        if let Some(Change {
            what:
                earlier @ Mutation::Put {
                    delete_grace_s: None,
                    ..
                },
            ..
        }) = earlier
            && self.cluster.base().get(key).is_some()
        {
            *earlier = changes.remove(0).what;
        }
        self.effects.changes.extend(changes);
    }
}
