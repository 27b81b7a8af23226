//! Finds how far a deleted object had come. A Job may have finished after the restored moment, and must not run again.

use super::Planner;
use apiserver::response::past_error;
use eventstore::Object;
use kinds::kind::Kind;
use serde_json::Value;
use types::error::StatusError;

/// How many changes of a name are searched for the object's last version. That is the newest one, unless the name was used again.
const SEARCHES: [usize; 2] = [1, 1_000];

impl Planner<'_> {
    /// The status that the past object `was` is created with, if its kind keeps one.
    pub(super) fn carried_status(
        &self,
        kind: &Kind,
        past: &Object,
        was: &Value,
    ) -> Result<Option<Value>, StatusError> {
        let hooks = kind.strategy.restore();
        let Some(status) = hooks.carried_status(was, was) else {
            return Ok(None);
        };
        for limit in SEARCHES {
            let changes = self.inputs.store.history(&past.key, None, limit);
            let changes = changes.map_err(past_error)?.into_iter();
            let mut versions = changes.filter_map(|change| change.after.or(change.before));
            if let Some(last) = versions.find(|version| version.uid() == past.uid()) {
                return Ok(hooks.carried_status(was, &kind.from_storage(last.to_value())?));
            }
        }
        Ok(Some(status))
    }
}
