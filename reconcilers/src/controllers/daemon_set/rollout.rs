//! The rolling update of a DaemonSet: either an outdated pod is deleted before its replacement starts, or after it is available (surge).

use super::Plan;
use super::nodes::Slot;
use super::template::Fit;
use crate::controllers::owned_pods::replica::Replica;
use crate::controllers::share::hundredths;
use types::k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

const OUTDATED: &str = "it has an older template";
const SURGE: &str = "its pod has an older template";

/// How many nodes may have a second pod, or else no available pod.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    pub surge: i64,
    unavailable: i64,
}

impl<'a> Plan<'a> {
    pub(super) fn is_rolling(&self) -> bool {
        let strategy = self.spec.update_strategy.as_ref();
        strategy.is_none_or(|strategy| strategy.type_.as_deref() != Some("OnDelete"))
    }

    /// None for the strategy OnDelete. Percentages are of the eligible nodes, rounded up.
    pub(super) fn budget(&self, slots: &[Slot]) -> Option<Budget> {
        let strategy = self.spec.update_strategy.as_ref();
        let limits = strategy.and_then(|strategy| strategy.rolling_update.as_ref());
        let nodes = slots.iter().filter(|it| it.fit == Fit::Eligible).count() as i64;
        let resolve = |limit: Option<&IntOrString>| {
            limit.map_or(0, |limit| {
                hundredths(limit, nodes.max(1)).saturating_add(99) / 100
            })
        };
        self.is_rolling().then(|| Budget {
            surge: resolve(limits.and_then(|limits| limits.max_surge.as_ref())),
            unavailable: resolve(limits.and_then(|limits| limits.max_unavailable.as_ref())).max(1),
        })
    }

    pub(super) fn roll(&mut self, slots: &mut [Slot<'a>], budget: Budget) {
        let stays = |slot: &&mut Slot| matches!(slot.fit, Fit::Eligible | Fit::Tolerated);
        let slots = Vec::from_iter(slots.iter_mut().filter(stays));
        if budget.surge > 0 {
            self.surge(slots, budget.surge)
        } else {
            self.replace(slots, budget.unavailable)
        }
    }

    /// The node's first running pod that is updated, or outdated.
    fn first(&self, slot: &Slot<'a>, updated: bool) -> Option<Replica<'a>> {
        let is_wanted = |pod: &&Replica| self.history.is_latest(&pod.revision) == updated;
        slot.running().find(is_wanted).cloned()
    }

    /// Deleting an unavailable pod costs nothing.
    fn replace(&mut self, slots: Vec<&mut Slot<'a>>, max_unavailable: i64) {
        let is_unavailable = |slot: &Slot| {
            (slot.fit == Fit::Eligible || !slot.pods.is_empty())
                && !slot.running().any(|pod| pod.available)
        };
        let unavailable = slots.iter().filter(|slot| is_unavailable(slot)).count();
        let mut spare = max_unavailable - unavailable as i64;
        for slot in slots {
            if let Some(old) = self.first(slot, false)
                && let Some(owned) = old.stored
                && (!old.available || spare > 0)
            {
                spare -= i64::from(old.available);
                self.delete(slot, owned, OUTDATED);
            }
        }
    }

    /// A node whose outdated pod is unavailable gets its new pod whatever the budget is.
    fn surge(&mut self, mut slots: Vec<&mut Slot<'a>>, max_surge: i64) {
        let mut spare = max_surge;
        for slot in &mut slots {
            let Some(old) = self.first(slot, false) else {
                continue;
            };
            match (self.first(slot, true), old.stored) {
                (Some(new), Some(owned)) if new.available || !old.ready => {
                    self.delete(slot, owned, OUTDATED);
                }
                // The new pod is starting, or has finished and waits for its back-off.
                _ if slot.pods.iter().filter(|pod| !pod.terminating).count() > 1 => spare -= 1,
                _ => {}
            }
        }
        let is_serving = |slot: &Slot| slot.running().any(|pod| pod.available);
        let mut eligible = slots.iter().filter(|slot| slot.fit == Fit::Eligible);
        let is_covered = eligible.all(|slot| is_serving(slot));
        for slot in slots {
            let is_alone = slot.pods.iter().filter(|pod| !pod.terminating).count() == 1;
            let Some(old) = self.first(slot, false).filter(|_| is_alone) else {
                continue;
            };
            match (slot.fit, old.stored) {
                (Fit::Eligible, Some(owned)) if !old.available || spare > 0 => {
                    spare -= i64::from(old.available);
                    self.create(slot, SURGE);
                    if !old.ready && self.first(slot, true).is_some() {
                        self.delete(slot, owned, OUTDATED);
                    }
                }
                // This node gets no new pod, so its old one stays while an eligible node lacks an available pod.
                (Fit::Tolerated, Some(owned)) if !old.available || is_covered => {
                    self.delete(slot, owned, OUTDATED);
                }
                _ => {}
            }
        }
    }
}
