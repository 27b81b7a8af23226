//! One change to one object, as watches deliver it.

use eventstore::{Event, Folded, Key, Object};
use std::sync::{Arc, OnceLock};

/// One change, shared by all watches.
#[derive(Debug)]
pub struct Change {
    pub key: Key,
    pub revision: u64,
    pub before: Option<Arc<Object>>,
    pub after: Option<Arc<Object>>,
    /// The event that it is part of.
    pub event: Arc<Event>,
    deleted: OnceLock<Arc<Object>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    Added,
    Modified,
    Deleted,
}

impl Change {
    pub(crate) fn new(folded: &Folded, event: Arc<Event>) -> Self {
        Self {
            key: folded.key.clone(),
            revision: folded.revision,
            before: folded.before.clone(),
            after: folded.after.clone(),
            event,
            deleted: OnceLock::new(),
        }
    }

    pub fn kind(&self) -> ChangeKind {
        match (&self.before, &self.after) {
            (None, Some(_)) => ChangeKind::Added,
            (_, None) => ChangeKind::Deleted,
            (Some(_), Some(_)) => ChangeKind::Modified,
        }
    }

    /// The object that a watch delivers: the new version or, for a deletion, the last version with the deletion's revision.
    pub fn object(&self) -> &Arc<Object> {
        match (&self.after, &self.before) {
            (Some(after), _) => after,
            (None, Some(before)) => self
                .deleted
                .get_or_init(|| Arc::new(before.at_revision(self.revision))),
            (None, None) => unreachable!("a change has a version before or after"),
        }
    }
}
