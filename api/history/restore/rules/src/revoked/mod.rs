//! The one rule by which restore and recovery tell a revocation from a loss.
//!
//! An earlier version of a token, an account or a binding has `grants` that the present one lacks. For each of them, the change that
//! last ended it decides: it is a revocation if a `person` made it, and not in a `teardown` of what it belonged to. If history no
//! longer has that change, the grant counts as revoked.

mod grants;
mod person;
mod teardown;

use std::collections::BTreeSet;
use std::sync::Arc;

use admission::write::SECRETS;
use eventstore::{Key, Object};
use kinds::catalog::Catalog;
use past::{Read, Reader, Version, retained};
use serde_json::Value;

use crate::live_state::LiveState;
use crate::programs::Programs;
use crate::revocation::{Access, Revocation, Revoker};
use grants::Grant;
use teardown::Teardowns;

pub const ACCOUNTS: &str = "serviceaccounts";
const ROLE_BINDINGS: &str = "rbac.authorization.k8s.io/rolebindings";
const CLUSTER_ROLE_BINDINGS: &str = "rbac.authorization.k8s.io/clusterrolebindings";
/// The resources of tokens and bindings.
pub const RESOURCES: [&str; 3] = [SECRETS, ROLE_BINDINGS, CLUSTER_ROLE_BINDINGS];

/// A Secret with its data. None if that cannot be read.
pub type OpenSecret<'a> = &'a dyn Fn(&Arc<Object>) -> Option<Value>;
/// The version of an object that the restore or the recovery goes back to. None if it has none, or leaves the object alone.
pub type Returning<'a> = &'a dyn Fn(&Key) -> Read<Option<Arc<Object>>>;

/// What the rule reads.
#[derive(Clone, Copy)]
pub struct Evidence<'a> {
    pub reader: &'a Reader,
    pub catalog: &'a Catalog,
    pub table: &'a LiveState,
    pub programs: &'a Programs<'a>,
    /// The revision of the moment. 0 for another cluster's objects.
    pub since: u64,
    pub open: OpenSecret<'a>,
    pub returning: Returning<'a>,
}

/// It caches what it has read of the log, so use one for all objects of a plan.
pub struct Search<'a> {
    evidence: Evidence<'a>,
    teardowns: Teardowns<'a>,
}

impl<'a> Search<'a> {
    pub fn new(evidence: Evidence<'a>) -> Self {
        Self {
            evidence,
            teardowns: Teardowns::new(evidence),
        }
    }

    /// The revocations that would be undone if `earlier` took the place of `present`. Fails if a read of retained history fails.
    pub fn find(
        &mut self,
        earlier: &Arc<Object>,
        present: Option<&Arc<Object>>,
    ) -> Read<Vec<Revocation>> {
        let Evidence {
            reader,
            since,
            open,
            ..
        } = self.evidence;
        let mut lost = grants::of(Some(earlier), open);
        if !lost.is_empty() {
            lost = &lost - &grants::of(present, open);
        }

        // The version before a change at the horizon is pruned.
        let after = since.max(reader.horizon(&earlier.key.resource));
        let mut changes = reader.changes(&earlier.key, after, u64::MAX);
        let mut found = Vec::new();
        while !lost.is_empty()
            && let Some(version) = retained(changes.next().transpose())?.flatten()
            && let Some(change) = retained(reader.change(&version.record))?
        {
            let held = grants::of(change.before.as_ref(), open);
            let ended = BTreeSet::from_iter(lost.extract_if(.., |it| held.contains(it)));
            if !ended.is_empty()
                && let Some(by) = self.revoker(&version, &held)?
            {
                found.extend(revocations(ended, &by));
            }
        }

        // This cluster has never had most grants of another cluster's objects.
        if since > 0 {
            found.extend(revocations(lost, &Revoker::NotInHistory));
        }
        Ok(found)
    }

    /// None if the change is no revocation. `held` are the object's grants before it.
    fn revoker(&mut self, version: &Version, held: &BTreeSet<Grant>) -> Read<Option<Revoker>> {
        let Some(revoker) = person::behind(&self.evidence, version)? else {
            return Ok(None);
        };
        let is_teardown = self.teardowns.include(version, held)?;
        Ok((!is_teardown).then_some(revoker))
    }
}

/// For grants that ended together. The revocation of a binding stands for those of its subjects.
fn revocations(ended: BTreeSet<Grant>, by: &Revoker) -> impl Iterator<Item = Revocation> {
    let mut accesses = Vec::from_iter(ended.into_iter().map(Grant::into_access));
    if accesses.contains(&Access::Binding) {
        accesses = vec![Access::Binding];
    }
    accesses.into_iter().map(|access| Revocation {
        access,
        by: by.clone(),
    })
}
