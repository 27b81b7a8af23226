//! Turns a planned rollout step into one draft: the resized ReplicaSets, the pruned history, the Deployment itself and their Events.

use super::{NAME, Rollout, status, version};
use crate::controllers::owned_pods::limit;
use crate::runtime::budget::{self, Budget};
use crate::runtime::change::{absent, active_namespace, delete, unchanged, update_status};
use crate::runtime::events::record_event;
use crate::runtime::{Decision, Draft};
use eventstore::{Expectation, Intent};
use types::events::{EventSpec, Severity};

impl Rollout<'_> {
    pub(super) fn into_decision(self) -> Decision {
        let requeue_at = status::look_again(&self);
        let waiting = self.waiting.clone().or_else(|| status::waits_for(&self));
        let mut expectations: Vec<Expectation> = Vec::new();
        let mut writes = Vec::new();
        let mut said: Vec<String> = Vec::new();
        let mut budget = Budget(budget::DRAFT);
        for version in self.all() {
            if budget.is_used_up() {
                break;
            }
            if let Some(write) = version::write(&self, version) {
                budget.admits(write.1.object().map_or(0, encoding::weight::of));
                expectations.push(
                    version
                        .cached
                        .as_ref()
                        .map_or_else(|| absent(&version.key), |cached| unchanged(cached)),
                );
                writes.push(write);
            }
            if version.resized() && (version.size != 0 || version.cached.is_some()) {
                let from = version.stored_size;
                said.push(format!(
                    "scale {} from {from} to {}",
                    version.key.name, version.size
                ));
                let up = if version.size > from { "up" } else { "down" };
                let message = format!(
                    "Scaled {up} replica set {} from {from} to {}",
                    version.key.name, version.size
                );
                let event = EventSpec {
                    component: NAME,
                    severity: Severity::Normal,
                    reason: "ScalingReplicaSet",
                    message,
                };
                writes.extend(record_event(self.world, self.cached, &event, self.now));
            }
        }
        for doomed in self
            .doomed
            .iter()
            .take_while(|it| budget.admits(it.weight()))
        {
            expectations.push(unchanged(doomed));
            writes.push(delete(doomed));
            said.push(format!("forget {}", doomed.object.key.name));
        }
        if self.object != self.before {
            // The revision annotation is part of the status write, so that it does not count as a new generation.
            writes.push(update_status(self.cached, self.object.clone()));
            let replicas = self.budget.replicas;
            writes.extend(limit::replicas_event(
                NAME,
                self.world,
                self.cached,
                replicas,
                self.now,
            ));
        }
        let mut decision = Decision {
            drafts: Vec::new(),
            waiting,
            requeue_at,
        };
        if writes.is_empty() {
            return decision;
        }
        expectations.push(unchanged(self.cached));
        if self.new.as_ref().is_some_and(|new| new.cached.is_none()) {
            expectations.push(active_namespace(&self.cached.object.key.namespace));
        }
        if let Some(new) = self.new.as_ref().filter(|new| new.cached.is_none()) {
            said.insert(0, format!("roll out revision {}", new.revision));
        }
        let intent = if said.is_empty() {
            Intent::Status
        } else {
            Intent::Reconcile {
                what: said.join(", ").into(),
            }
        };
        decision.drafts.push(Draft {
            intent,
            expectations,
            writes,
        });
        decision
    }
}
