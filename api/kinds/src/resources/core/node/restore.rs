//! How a Node is restored: only into a new cluster that keeps its workloads, with its pod CIDRs and a fresh grace period before evictions.

use crate::restore::RestoreHooks;
use serde_json::Value;
use types::json::{object_at, take_from};

#[derive(Debug)]
pub(super) struct NodeRestore;

impl RestoreHooks for NodeRestore {
    /// The node's pods have their addresses from these ranges.
    fn keep_assigned(&self, current: &Value, restored: &mut Value) {
        if current["spec"]["podCIDR"].is_null() || object_at(restored, "spec").is_none() {
            return;
        }
        for field in ["podCIDR", "podCIDRs"] {
            take_from(&current["spec"], &mut restored["spec"], field);
        }
    }

    fn is_kept_with_workloads(&self) -> bool {
        true
    }

    /// Tolerations count from `timeAdded`, which the node controller sets again where it is missing.
    fn restart_timers(&self, node: &mut Value) {
        let taints = node.pointer_mut("/spec/taints");
        for taint in taints.and_then(Value::as_array_mut).into_iter().flatten() {
            if taint["effect"] == "NoExecute"
                && let Some(taint) = taint.as_object_mut()
            {
                taint.shift_remove("timeAdded");
            }
        }
    }
}
