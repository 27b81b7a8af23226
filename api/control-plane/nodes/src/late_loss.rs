//! Notices a Node that is marked as lost after its agent has opened a new session.
//!
//! The node controller may have decided before the opening. Its write then succeeds, because a session that resumes leaves an unchanged
//! Node alone, and the agent has no new status that would correct it.

use eventstore::{Key, View};
use types::conditions;

const LOST_REASON: &str = "NodeStatusUnknown";

pub(crate) struct LateLoss {
    node: Key,
    /// The Node is parsed only if it has changed since this revision.
    checked: u64,
}

impl LateLoss {
    pub(crate) fn new(node: Key, epoch: u64) -> Self {
        Self {
            node,
            checked: epoch,
        }
    }

    /// Valid only after the session has registered its Node.
    pub(crate) fn has_happened(&mut self, view: &View) -> bool {
        let node = view.get(&self.node);
        let Some(node) = node.filter(|node| node.revision() > self.checked) else {
            return false;
        };
        self.checked = node.revision();
        let node = node.to_value();
        conditions::find(&node["status"], "Ready").is_some_and(|it| it["reason"] == LOST_REASON)
    }
}
