//! A DaemonSet's status, which counts nodes by their first pod, and what it waits for. Conditions belong to other writers and are kept.

use super::Plan;
use super::nodes::Slot;
use super::template::Fit;
use crate::runtime::change::{unchanged, update_status};
use crate::runtime::{Draft, Waiting};
use eventstore::Intent;
use serde_json::json;
use types::json::{ensure_map, set_unless_zero};

#[derive(Debug, Default)]
pub struct Counts {
    desired: i64,
    scheduled: i64,
    misscheduled: i64,
    ready: i64,
    available: i64,
    updated: i64,
}

impl Plan<'_> {
    pub(super) fn count(&self, slots: &[Slot]) -> Counts {
        let mut counts = Counts::default();
        for slot in slots {
            counts.desired += i64::from(slot.fit == Fit::Eligible);
            match (slot.fit, slot.pods.first()) {
                (Fit::Missing, _) | (_, None) => {}
                (Fit::Tolerated | Fit::Ineligible, Some(_)) => counts.misscheduled += 1,
                (Fit::Eligible, Some(pod)) => {
                    counts.scheduled += 1;
                    counts.ready += i64::from(pod.ready);
                    counts.available += i64::from(pod.available);
                    counts.updated += i64::from(self.history.is_latest(&pod.revision));
                }
            }
        }
        counts
    }

    /// The draft that writes the status, if it differs from the stored one.
    pub(super) fn write_status(&self, counts: &Counts) -> Option<Draft> {
        let mut status = self.object["status"].clone();
        let fields = ensure_map(&mut status);
        set_unless_zero(fields, "observedGeneration", self.set.meta.generation);
        set_unless_zero(fields, "updatedNumberScheduled", counts.updated);
        set_unless_zero(fields, "numberAvailable", counts.available);
        set_unless_zero(
            fields,
            "numberUnavailable",
            counts.desired - counts.available,
        );
        status["currentNumberScheduled"] = json!(counts.scheduled);
        status["numberMisscheduled"] = json!(counts.misscheduled);
        status["desiredNumberScheduled"] = json!(counts.desired);
        status["numberReady"] = json!(counts.ready);
        if let Some(collisions) = self.history.collisions {
            status["collisionCount"] = json!(collisions);
        }
        if status == self.object["status"] {
            return None;
        }
        let mut object = self.object.clone();
        object["status"] = status;
        Some(Draft {
            intent: Intent::Status,
            expectations: vec![unchanged(self.set)],
            writes: vec![update_status(self.set, object)],
        })
    }

    pub(super) fn waits_for(&self, counts: &Counts) -> Option<Waiting> {
        let (wanted, available) = (counts.desired, counts.available);
        let outdated = (counts.scheduled - counts.updated) as usize;
        if let Some((until, name)) = self.back_off.clone() {
            Some(Waiting::PodBackOff { name, until })
        } else if available < wanted {
            Some(Waiting::Pods { wanted, available })
        } else if outdated == 0 {
            None
        } else if self.is_rolling() {
            Some(Waiting::OldPods { left: outdated })
        } else {
            Some(Waiting::OnDelete { outdated })
        }
    }
}
