//! A view plus the changes that were admitted on top of it and are not applied yet.
//!
//! The writes of one round, or of one restore, are admitted over one overlay, so that each sees those before it.

use eventstore::{
    Change, Digest, Expectation, Expected, Key, Mutation, Object, Salt, Stamps, View,
};
use imbl::OrdMap;
use std::sync::Arc;

/// Cloning is O(1).
#[derive(Clone, Debug)]
pub struct Overlay {
    base: View,
    /// None: removed.
    pending: OrdMap<Key, Option<Arc<Object>>>,
}

impl Overlay {
    pub fn new(base: View) -> Self {
        Self {
            base,
            pending: OrdMap::new(),
        }
    }

    /// The view without the pending changes. Expectations refer to it.
    pub fn base(&self) -> &View {
        &self.base
    }

    /// A pending object has the stamps of its version in the view. A new one has revision 0, and the nil uid unless its write chose one.
    pub fn get(&self, key: &Key) -> Option<&Arc<Object>> {
        match self.pending.get(key) {
            Some(pending) => pending.as_ref(),
            None => self.base.get(key),
        }
    }

    /// A resource's objects in one namespace (`""` for a cluster-scoped resource), the pending ones last.
    pub fn list<'a>(
        &'a self,
        resource: &str,
        namespace: &str,
    ) -> impl Iterator<Item = &'a Arc<Object>> + use<'a> {
        let first = Key::new(resource, namespace, "");
        let stored: Vec<_> = self.base.list(resource, Some(namespace)).collect();
        let pending = self.pending.range(first.clone()..);
        let pending = pending.take_while(move |(key, _)| {
            key.resource == first.resource && key.namespace == first.namespace
        });
        let stored = stored
            .into_iter()
            .filter(|object| !self.pending.contains_key(&object.key));
        stored.chain(pending.filter_map(|(_, object)| object.as_ref()))
    }

    /// The expectation that this key is still as the view has it.
    pub fn unchanged(&self, key: &Key) -> Expectation {
        let stored = self.base.get(key);
        Expectation {
            key: key.clone(),
            is: stored.map_or(Expected::Absent, |object| {
                Expected::Revision(object.revision())
            }),
        }
    }

    /// Whether the view meets this expectation. If it does not, the log will reject it.
    pub fn satisfies(&self, expectation: &Expectation) -> bool {
        match (&expectation.is, self.base.get(&expectation.key)) {
            (expected, None) => *expected == Expected::Absent,
            // Only apply knows the policy.
            (Expected::Policy(_), _) => true,
            (Expected::Absent, Some(_)) => false,
            (Expected::Revision(revision), Some(object)) => object.revision() == *revision,
            (Expected::Uid(uid), Some(object)) => object.uid() == *uid,
            (Expected::NotTerminating, Some(object)) => !object.is_terminating(),
        }
    }

    /// Treats these claims as released, for objects that exchange their addresses or ports in one proposal.
    pub fn free_claims(&mut self, claims: impl IntoIterator<Item = Key>) {
        self.pending
            .extend(claims.into_iter().map(|key| (key, None)));
    }

    /// Removes a hidden key, also one that is only pending.
    pub(crate) fn forget(&mut self, key: &Key) {
        match self.base.get(key) {
            Some(_) => self.pending.insert(key.clone(), None),
            None => self.pending.remove(key),
        };
    }

    pub(crate) fn apply(&mut self, change: &Change) {
        let key = &change.key;
        let object = match &change.what {
            // The previous holder releases a claim that another object has taken over already.
            Mutation::Remove if key.hidden() && self.pending.contains_key(key) => return,
            Mutation::Remove => None,
            Mutation::Put { body, .. }
            | Mutation::Create { body, .. }
            | Mutation::Copy { body, .. } => {
                let new = Stamps {
                    uid: match change.what {
                        Mutation::Create { uid, .. } | Mutation::Copy { uid, .. } => uid,
                        Mutation::Put { .. } | Mutation::Remove => Default::default(),
                    },
                    revision: 0,
                    created: self.base.time(),
                    deletion: None,
                };
                let stamps = self.base.get(key).map_or(new, |object| object.stamps);
                Some(Arc::new(Object::with_hash(
                    key.clone(),
                    body,
                    stamps,
                    Salt::default(),
                    Digest::default(),
                )))
            }
        };
        self.pending.insert(key.clone(), object);
    }
}
