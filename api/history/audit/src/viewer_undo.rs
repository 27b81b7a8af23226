//! What a caller may undo, so that an answer offers no command that would be refused.

use apiserver::filters::own_routes::{RESTORES, own};
use eventstore::{ChangeRecord, Key};
use past::operation::Rights;

use crate::viewer::{Viewer, access_to, namespace_of};

impl Rights for Viewer {
    fn sees(&self, key: &Key) -> bool {
        Viewer::sees(self, key)
    }

    fn may_undo_in(&self, namespace: &str) -> bool {
        self.may(&own("create", RESTORES, namespace))
    }

    fn may_undo(&self, change: &ChangeRecord) -> bool {
        let key = &change.key;
        let verb = match (change.before, change.hash) {
            (0, _) => "delete",
            (_, None) => "create",
            (_, Some(_)) => "update",
        };
        self.sees_change(change)
            && !self.masks(key)
            && self.may_undo_in(namespace_of(key))
            && self.may(&access_to(verb, key))
    }

    fn is_mirror(&self) -> bool {
        self.is_on_mirror()
    }
}
