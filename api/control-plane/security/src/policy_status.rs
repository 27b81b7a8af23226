//! The leader writes `status.observedGeneration` and `status.typeChecking` of each ValidatingAdmissionPolicy.
//!
//! This is not a reconciler, because type checking needs the catalog's schemas and the CEL engine.

use admission::dynamic::{VALIDATING_POLICIES, checked_status};
use apiserver::registry::{Plan, Registry, WriteError};
use apiserver::server_write;
use eventstore::{Intent, Key, View};
use seams::blocking;
use std::time::Duration;
use tokio::time::sleep;
use types::write::Operation;

const CHECK_EVERY: Duration = Duration::from_millis(500);

/// Never returns.
pub(super) async fn run(registry: Registry) {
    // Every version of a policy up to this revision has been handled.
    let mut handled = 0;
    loop {
        sleep(CHECK_EVERY).await;
        let changed = registry.replica().view().last_change(VALIDATING_POLICIES);
        if changed <= handled || !registry.replica().node().status().leads() {
            continue;
        }
        let keys = changed_since(&registry.replica().view(), handled);
        let mut is_complete = true;
        for key in keys {
            match write_status(&registry, &key).await {
                Ok(()) => {}
                Err(WriteError::Refused(error)) => {
                    tracing::warn!(%key, error = error.message, "failed to write the policy's status");
                }
                Err(error) => {
                    tracing::debug!(%key, %error, "failed to write the policy's status; retrying");
                    is_complete = false;
                    break;
                }
            }
        }
        if is_complete {
            handled = changed;
        }
    }
}

fn changed_since(view: &View, revision: u64) -> Vec<Key> {
    let policies = view.list(VALIDATING_POLICIES, None);
    let changed = policies.filter(|policy| policy.revision() > revision);
    changed.map(|policy| policy.key.clone()).collect()
}

async fn write_status(registry: &Registry, key: &Key) -> Result<(), WriteError> {
    let mut planner = |view: &View| {
        let mut policy = view.get(key).map(|one| one.to_value()).unwrap_or_default();
        let catalog = registry.catalogs().refreshed();
        let mut writes = Vec::new();
        if let Some(status) = blocking(|| checked_status(&policy, &catalog)) {
            policy["status"] = status;
            writes.push(registry.resolve(key.clone(), Operation::Status(policy))?);
        }
        let intent = Intent::Reconcile {
            what: "check the policy's types".into(),
        };
        Ok(Plan::new(intent, writes))
    };
    server_write::objects(registry, &mut planner).await
}
