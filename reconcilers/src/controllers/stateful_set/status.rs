//! A StatefulSet's status, and what it waits for. The conditions of other writers are kept.

use super::{NAME, Plan, Strategy};
use crate::controllers::owned_pods::limit;
use crate::controllers::owned_pods::replica::Replica;
use crate::runtime::change::{unchanged, update_status};
use crate::runtime::{Draft, Waiting};
use eventstore::Intent;
use serde_json::json;
use types::json::{ensure_map, set_unless_zero};

impl Plan<'_> {
    fn count(&self, counts: &dyn Fn(&Replica) -> bool) -> i64 {
        self.pods.values().filter(|pod| counts(pod)).count() as i64
    }

    /// The draft that writes the status, if it differs from the stored one. It also completes a rollout.
    pub(super) fn write_status(&mut self) -> Option<Draft> {
        let (replicas, ready) = (self.pods.len() as i64, self.count(&|pod| pod.ready));
        let updated = self.count(&|pod| !pod.terminating && self.history.is_latest(&pod.revision));
        let is_complete = [replicas, ready, updated] == [self.replicas(); 3];
        let mut status = self.object["status"].clone();
        self.report_recreation(&mut status, is_complete);
        if is_complete {
            self.current = self.history.latest.clone();
        }

        let current = if self.history.is_latest(&self.current) {
            updated
        } else {
            self.count(&|pod| !pod.terminating && pod.revision == self.current)
        };
        let fields = ensure_map(&mut status);
        set_unless_zero(fields, "observedGeneration", self.set.meta.generation);
        fields.insert("replicas".into(), json!(replicas));
        set_unless_zero(fields, "readyReplicas", ready);
        set_unless_zero(fields, "currentReplicas", current);
        set_unless_zero(fields, "updatedReplicas", updated);
        status["currentRevision"] = json!(&*self.current);
        status["updateRevision"] = json!(&*self.history.latest);
        status["collisionCount"] = json!(self.history.collisions.unwrap_or(0));
        status["availableReplicas"] = json!(self.count(&|pod| pod.available));
        if status == self.object["status"] {
            return None;
        }
        let mut object = self.object.clone();
        object["status"] = status;
        let mut writes = vec![update_status(self.set, object)];
        writes.extend(limit::replicas_event(
            NAME,
            self.world,
            self.set,
            self.replicas(),
            self.now,
        ));
        Some(Draft {
            intent: Intent::Status,
            expectations: vec![unchanged(self.set)],
            writes,
        })
    }

    /// For a set that no single pod holds back.
    pub(super) fn waits_for(&self) -> Option<Waiting> {
        let pods = self.pods.range(self.wanted.clone());
        let available = pods.filter(|(_, pod)| pod.is_serving()).count() as i64;
        let pods = self.pods.range(self.partition()..self.wanted.end);
        let outdated = pods.filter(|(_, pod)| self.is_outdated(pod)).count();
        let (wanted, surplus) = (self.replicas(), self.surplus().len());
        if available < wanted {
            Some(Waiting::Pods { wanted, available })
        } else if surplus > 0 {
            Some(Waiting::OldPods { left: surplus })
        } else {
            let is_stuck = outdated > 0 && self.strategy() == Strategy::OnDelete;
            is_stuck.then_some(Waiting::OnDelete { outdated })
        }
    }
}
