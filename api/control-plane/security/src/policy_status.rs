//! The leader writes `status.observedGeneration` and `status.typeChecking` of each ValidatingAdmissionPolicy.
//!
//! This is not a reconciler, because type checking needs the catalog's schemas and the CEL engine.

use admission::dynamic::{VALIDATING_POLICIES, checked_status};
use apiserver::control_loop::{ControlLoop, RESYNC_INTERVAL, RunsOn, Schedule, Trigger};
use apiserver::registry::{Plan, Registry, WriteError};
use apiserver::server_write;
use async_trait::async_trait;
use eventstore::{Intent, Key, View};
use seams::blocking;
use std::time::Duration;
use types::write::Operation;

const MIN_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct PolicyStatus {
    pub registry: Registry,
    /// Every version of a policy up to this revision has been handled.
    pub handled: u64,
}

#[async_trait]
impl ControlLoop for PolicyStatus {
    fn schedule(&self) -> Schedule {
        Schedule {
            name: "policy-status",
            runs_on: RunsOn::Leader,
            triggers: vec![Trigger::Resource(VALIDATING_POLICIES)],
            min_interval: MIN_INTERVAL,
        }
    }

    async fn pass(&mut self, view: View, _: bool) -> Duration {
        for key in changed_since(&view, self.handled) {
            match write_status(&self.registry, &key).await {
                Ok(()) => {}
                Err(WriteError::Refused(error)) => {
                    tracing::warn!(%key, error = error.message, "failed to write the policy's status");
                }
                Err(error) => {
                    tracing::debug!(%key, %error, "failed to write the policy's status; retrying");
                    return MIN_INTERVAL;
                }
            }
        }
        self.handled = view.revision;
        RESYNC_INTERVAL
    }
}

fn changed_since(view: &View, revision: u64) -> Vec<Key> {
    let policies = view.list(VALIDATING_POLICIES, None);
    let changed = policies.filter(|policy| policy.revision() > revision);
    changed.map(|policy| policy.key.clone()).collect()
}

async fn write_status(registry: &Registry, key: &Key) -> Result<(), WriteError> {
    let mut planner = |view: &View| {
        let mut policy = view.get(key).map_or_default(|one| one.to_value());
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
