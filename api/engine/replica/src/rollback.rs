//! What a server whose disk was rolled back tells clients and operators. Raft finds the rollback, and mends it.

use std::sync::Arc;
use std::time::Duration;

use crate::Replica;

/// How long the status names a rollback that has been made good.
const WARNING_LIFETIME: Duration = Duration::from_hours(1);

impl Replica {
    /// Why this server serves no reads or writes: it is fenced, or has not caught up after a rollback.
    pub fn refusal(&self) -> Option<Arc<str>> {
        self.fenced().or_else(|| {
            let rollback = self.node().rollback().filter(|it| self.store().position().index < it.acknowledged.index)?;
            let why = format!(
                "{}'s disk was rolled back: its log ended at entry {}, but it had acknowledged entry {}. It serves again once it has caught up. \
                 Start the other servers; if those that have the entries are lost, use 'reckon server --recover-from-disk'",
                self.name(), rollback.found.index, rollback.acknowledged.index
            );
            Some(why.into())
        })
    }

    pub(crate) fn rollback_warning(&self) -> Option<String> {
        let rollback = self
            .node()
            .rollback()
            .filter(|it| it.noticed.elapsed() < WARNING_LIFETIME && self.refusal().is_none())?;
        Some(format!(
            "{}'s disk was rolled back to entry {} of the log, and it has caught up. Check its configuration, key files and manifests, which may be old too",
            self.name(),
            rollback.found.index
        ))
    }
}
