//! The stricter form of a status update, which some kinds have: it cannot change labels, annotations, finalizers or owners.

use crate::kind::keep_all_but_status;
use serde_json::Value;
use types::json::take_from;

/// For `prepare_status` (Kubernetes: `ResetObjectMetaForStatus`).
pub fn keep_all_but_status_and_managers(old: &Value, new: &mut Value) {
    keep_all_but_status(old, new);
    for key in ["labels", "annotations", "finalizers", "ownerReferences"] {
        take_from(&old["metadata"], &mut new["metadata"], key);
    }
}
