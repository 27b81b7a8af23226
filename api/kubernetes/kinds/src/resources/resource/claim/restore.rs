//! How a ResourceClaim is restored: its allocation never goes back, because another claim may have the devices now.

use serde_json::Value;
use types::json::{ensure_list, items};
use types::pod::PodResourceClaim;

use crate::restore::RestoreHooks;

#[derive(Debug)]
pub(super) struct ClaimRestore;

impl RestoreHooks for ClaimRestore {
    /// Without the finalizer, nothing would give its devices back.
    fn keep_assigned(&self, current: &Value, restored: &mut Value) {
        let has = |claim: &Value| {
            items(&claim["metadata"]["finalizers"])
                .iter()
                .any(|it| it == PodResourceClaim::FINALIZER)
        };
        match (has(current), has(restored)) {
            (true, false) => ensure_list(&mut restored["metadata"]["finalizers"])
                .push(PodResourceClaim::FINALIZER.into()),
            (false, true) => self.prepare_recreate(restored),
            _ => {}
        }
    }

    fn prepare_recreate(&self, claim: &mut Value) {
        ensure_list(&mut claim["metadata"]["finalizers"])
            .retain(|it| it != PodResourceClaim::FINALIZER);
    }
}
