//! Which pods of a StatefulSet to create and delete: first the wanted ordinals, then the surplus ones, then the rollout.
//!
//! With OrderedReady each of these steps changes one pod, and only when the steps before it are complete.

use super::{NAME, Plan, Strategy, claims, identity};
use crate::controllers::owned_pods::BURST;
use crate::controllers::owned_pods::limit::Allowance;
use crate::controllers::owned_pods::replica::Replica;
use crate::controllers::share::hundredths;
use crate::runtime::Waiting;
use types::k8s_openapi::api::apps::v1::RollingUpdateStatefulSetStrategy;

const FINISHED: &str = "it has finished, and will be replaced";
const SURPLUS: &str = "scale down";
const OUTDATED: &str = "it has an older template";

impl<'a> Plan<'a> {
    pub(super) fn scale_and_roll(&mut self) {
        if self.strategy() == Strategy::Recreate && !self.old_pods().is_empty() {
            return self.delete_old_pods();
        }

        if self.spec.pod_management_policy.as_deref() == Some("Parallel") {
            self.scale_in_parallel();
        } else if !(self.fill_in_order() && self.shrink_in_order()) {
            return;
        }
        if !self.is_rolling() {
            return;
        }
        let limit = self.rolling().and_then(|it| it.max_unavailable.as_ref());
        match limit {
            None => self.roll_one(),
            Some(limit) => self.roll_many((hundredths(limit, self.replicas()) / 100).max(1)),
        }
    }

    fn is_rolling(&self) -> bool {
        self.strategy() == Strategy::RollingUpdate
    }

    fn rolling(&self) -> Option<&'a RollingUpdateStatefulSetStrategy> {
        self.spec.update_strategy.as_ref()?.rolling_update.as_ref()
    }

    /// The lowest ordinal that a rollout replaces.
    pub(super) fn partition(&self) -> i64 {
        let partition = self.rolling().and_then(|rolling| rolling.partition);
        let partition = i64::from(partition.unwrap_or(0));
        self.wanted.start + partition.clamp(0, self.replicas())
    }

    /// New pods below this ordinal get the current revision. Without `rollingUpdate` that is where the rollout has not been yet.
    fn first_updated(&self) -> i64 {
        if !self.is_rolling() || self.rolling().is_some() {
            return self.partition();
        }
        let is_current = |pod: &&Replica| !pod.terminating && pod.revision == self.current;
        self.wanted.start + self.pods.values().filter(is_current).count() as i64
    }

    /// True if every wanted pod is available.
    fn fill_in_order(&mut self) -> bool {
        let is_serving = |ordinal: &i64| self.pods.get(ordinal).is_some_and(Replica::is_serving);
        let Some(ordinal) = self.wanted.clone().find(|ordinal| !is_serving(ordinal)) else {
            return true;
        };
        match self.pods.get(&ordinal).map(Replica::is_finished) {
            None => self.create(ordinal, ordinal >= self.first_updated()),
            Some(true) => self.delete(ordinal, FINISHED),
            Some(false) => {}
        }
        self.wait_for(ordinal);
        false
    }

    /// True if there is no surplus pod. An unavailable one is deleted only if all below it are available.
    fn shrink_in_order(&mut self) -> bool {
        let surplus = self.surplus();
        let Some(&highest) = surplus.last() else {
            return true;
        };
        let unavailable = surplus.iter().find(|it| !self.pods[*it].is_serving());
        let pod = &self.pods[&highest];
        match unavailable {
            Some(&lower) if lower != highest && !pod.available && !pod.terminating => {
                self.wait_for(lower);
            }
            _ => {
                self.delete(highest, SURPLUS);
                self.wait_for(highest);
            }
        }
        false
    }

    fn scale_in_parallel(&mut self) {
        let present = self.pods.range(self.wanted.clone()).count() as i64;
        let stored = self.pods.values().filter_map(|pod| pod.stored);
        let weight =
            claims::weight(self.object) + self.set.weight().max(self.history.weight(&self.current));
        let allowance = Allowance::new(stored, self.replicas() - present, weight);
        let first_updated = self.first_updated();
        let mut blocked = 0;
        for ordinal in self.wanted.clone() {
            if self.creations.len() >= allowance.pods || blocked >= BURST {
                break;
            }
            if !self.pods.contains_key(&ordinal) {
                self.create(ordinal, ordinal >= first_updated);
                blocked += usize::from(!self.pods.contains_key(&ordinal));
            }
        }
        if let Some(last) = self.creations.last_mut() {
            last.writes
                .extend(allowance.event(NAME, self.world, self.set, self.now));
        }
        self.waiting = self.waiting.take().or(allowance.waiting());
        let wanted = self.pods.range(self.wanted.clone());
        let finished = wanted.filter(|(_, pod)| pod.is_finished());
        for ordinal in Vec::from_iter(finished.map(|(ordinal, _)| *ordinal)) {
            self.delete(ordinal, FINISHED);
        }
        for ordinal in self.surplus().into_iter().rev() {
            self.delete(ordinal, SURPLUS);
        }
    }

    /// Deletes the highest outdated pod, once all above it are updated and available.
    fn roll_one(&mut self) {
        for ordinal in (self.partition()..self.wanted.end).rev() {
            match self.pods.get(&ordinal) {
                Some(pod) if self.is_outdated(pod) => self.delete(ordinal, OUTDATED),
                Some(pod) if pod.is_serving() => continue,
                _ => {}
            }
            return;
        }
    }

    /// Deletes outdated pods from the top, while fewer than `max_unavailable` are unavailable. Replacing an unavailable one costs nothing.
    fn roll_many(&mut self, max_unavailable: i64) {
        let wanted = self.pods.range(self.wanted.clone());
        let serving = wanted.filter(|(_, pod)| pod.is_serving()).count() as i64;
        let mut spare = max_unavailable - (self.replicas() - serving);
        let outdated = self.pods.range(self.partition()..self.wanted.end).rev();
        let outdated = outdated.filter(|(_, pod)| self.is_outdated(pod));
        for (ordinal, available) in Vec::from_iter(outdated.map(|(at, pod)| (*at, pod.available))) {
            if !available || spare > 0 {
                spare -= i64::from(available);
                self.delete(ordinal, OUTDATED);
            }
        }
    }

    pub(super) fn is_outdated(&self, pod: &Replica) -> bool {
        !pod.terminating && !self.history.is_latest(&pod.revision)
    }

    /// The ordinals of the pods that are not wanted, lowest first.
    pub(super) fn surplus(&self) -> Vec<i64> {
        let ordinals = self.pods.keys().copied();
        ordinals.filter(|it| !self.wanted.contains(it)).collect()
    }

    fn wait_for(&mut self, ordinal: i64) {
        let until = match self.pods.get(&ordinal) {
            None => return,
            Some(pod) if pod.terminating => "terminate",
            Some(pod) if pod.ready => "be ready for minReadySeconds",
            Some(_) => "become ready",
        };
        let name = identity::pod_key(self.set, ordinal).name.to_string();
        self.waiting = Some(Waiting::Pod { name, until });
    }
}
