//! The update strategy Recreate: every pod with an older template is deleted, and none is created until all of them are gone.
//!
//! The new pods then follow the pod management policy. The condition Progressing reports both phases.

use super::{Plan, Strategy};
use crate::runtime::Waiting;
use serde_json::Value;
use types::conditions::{self, Condition};

const PROGRESSING: &str = "Progressing";

impl Plan<'_> {
    /// The ordinals of the pods with an older template, lowest first. Terminating and surplus pods count.
    pub(super) fn old_pods(&self) -> Vec<i64> {
        let pods = self.pods.iter();
        let old = pods.filter(|(_, pod)| !self.history.is_latest(&pod.revision));
        old.map(|(ordinal, _)| *ordinal).collect()
    }

    /// Whether a pod is ready does not matter, so the pod of a broken template never blocks its correction.
    pub(super) fn delete_old_pods(&mut self) {
        for ordinal in self.old_pods().into_iter().rev() {
            self.delete(
                ordinal,
                "it has an older template, and the strategy is Recreate",
            );
        }

        let left = self.old_pods().len();
        self.waiting = (left > 0).then_some(Waiting::OldPods { left });
    }

    /// Sets the condition Progressing. Call it before a complete rollout changes `current`.
    pub(super) fn report_recreation(&self, status: &mut Value, is_complete: bool) {
        if self.strategy() != Strategy::Recreate {
            return;
        }

        let is_updating = !self.history.is_latest(&self.current);
        let in_progress =
            |message: &str| Condition::new(PROGRESSING, "True", "RecreateInProgress", message);
        let condition = if is_complete {
            // A set that has never been updated has no condition.
            let was_recreated = is_updating || conditions::find(status, PROGRESSING).is_some();
            let message = "All pods recreated successfully";
            was_recreated
                .then(|| Condition::new(PROGRESSING, "False", "RecreateCompleted", message))
        } else if !self.is_active() {
            None
        } else if !self.old_pods().is_empty() {
            Some(in_progress("Deleting old revision pods"))
        } else {
            is_updating.then(|| in_progress("Waiting for new-revision pods to be created"))
        };

        if let Some(condition) = condition {
            conditions::set(status, &condition, &Value::Null, self.now);
        }
    }
}
