//! What folding an event changed in the world. Triggers map these changes to the keys that must be reconciled.

use super::CachedObject;
use eventstore::{Key, Text};
use std::sync::Arc;
use types::quota::Quota;

#[derive(Clone, Debug)]
pub enum WorldChange {
    Object(Delta),
    /// A node's session was opened or lost.
    Session {
        node: Text,
        revision: u64,
    },
}

/// One object's change. `before` is None for a creation, and `after` is None for a removal.
#[derive(Clone, Debug)]
pub struct Delta {
    pub key: Key,
    pub revision: u64,
    /// No other change comes before it in its event.
    pub is_first: bool,
    pub before: Option<Arc<CachedObject>>,
    pub after: Option<Arc<CachedObject>>,
}

impl Delta {
    /// The versions that exist, the older one first.
    pub fn versions(&self) -> impl Iterator<Item = &Arc<CachedObject>> {
        self.before.iter().chain(&self.after)
    }

    /// Both versions, if this is an update.
    pub fn update(&self) -> Option<(&CachedObject, &CachedObject)> {
        self.before.as_deref().zip(self.after.as_deref())
    }

    /// Whether this change of a ResourceQuota only raised its usage, for an object before it in the same event.
    pub fn is_quota_charge(&self) -> bool {
        let update = self.update().filter(|_| !self.is_first);
        update.is_some_and(|(before, after)| {
            let [before, after] = [before, after].map(|version| version.decode(Quota::decode));
            matches!((before, after), (Ok(before), Ok(after)) if after.is_charge_of(&before))
        })
    }

    /// Whether this is an update that changed the object's labels.
    pub fn labels_changed(&self) -> bool {
        self.update()
            .is_some_and(|(before, after)| before.meta.labels != after.meta.labels)
    }
}
