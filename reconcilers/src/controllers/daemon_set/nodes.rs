//! Gives each node what it should have of a DaemonSet: creates its missing pod, and deletes misplaced, finished and duplicate ones.

use super::template::{Fit, target_node};
use super::{NAME, Plan, back_off};
use crate::controllers::owned_pods::replica::Replica;
use crate::controllers::owned_pods::{self, BURST, OwnedPod, template};
use crate::runtime::Draft;
use crate::runtime::events::record_event;
use crate::world::{CachedObject, PodPhase};
use eventstore::Text;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::events::{EventSpec, Severity};

/// A node that is eligible or has pods.
pub struct Slot<'a> {
    node: &'a Text,
    pub fit: Fit,
    /// As the drafts so far leave them. Bound pods come first, then older ones.
    pub pods: Vec<Replica<'a>>,
}

impl<'a> Slot<'a> {
    /// The pods that are neither terminating nor finished.
    pub fn running(&self) -> impl Iterator<Item = &Replica<'a>> {
        let pods = self.pods.iter();
        pods.filter(|pod| !pod.terminating && !pod.is_finished())
    }

    fn live(&self) -> Vec<OwnedPod<'a>> {
        self.pods.iter().filter_map(Replica::live).collect()
    }

    fn mark_deleted(&mut self, owned: OwnedPod) {
        let stays = owned.outlasts_deletion() && !owned.pod.finished();
        self.pods.retain_mut(|pod| {
            let is_it = pod.stored.is_some_and(|it| it.name() == owned.name());
            pod.terminating |= is_it;
            stays || !is_it
        });
    }
}

impl<'a> Plan<'a> {
    pub(super) fn slots(&self, pods: &'a [Arc<CachedObject>]) -> Vec<Slot<'a>> {
        let min_ready_s = self.spec.min_ready_seconds.unwrap_or(0).into();
        let mut pods = Vec::from_iter(OwnedPod::all(pods));
        // Only finalizers keep such a pod, and it runs nothing.
        pods.retain(|owned| !(owned.pod.finished() && owned.cached.object.is_terminating()));
        pods.sort_by_key(|owned| (owned.pod.node.is_none(), owned.cached.object.stamps.created));
        let mut by_node: BTreeMap<&Text, Vec<Replica>> = BTreeMap::new();
        for owned in pods {
            if let Some(node) = target_node(owned.pod) {
                let replica = Replica::stored(self.world, owned, min_ready_s, self.now);
                by_node.entry(node).or_default().push(replica);
            }
        }
        let mut slots = Vec::new();
        for (cached, view) in self.world.nodes() {
            let (node, fit) = (&cached.object.key.name, self.template.fit(cached, view));
            let pods = by_node.remove(node).unwrap_or_default();
            if fit == Fit::Eligible || !pods.is_empty() {
                slots.push(Slot { node, fit, pods });
            }
        }
        let fit = Fit::Missing;
        slots.extend(
            by_node
                .into_iter()
                .map(|(node, pods)| Slot { node, fit, pods }),
        );
        slots
    }

    /// With `surges`, a node may have an outdated and an updated pod at once, and a new pod does not wait for a terminating one.
    pub(super) fn manage(&mut self, slot: &mut Slot<'a>, surges: bool) {
        for owned in slot.live() {
            match slot.fit {
                // Bound pods are left to the pod garbage collector, which gives the node time to come back.
                Fit::Missing if owned.pod.node.is_some() => {}
                Fit::Missing => self.delete(slot, owned, "the node does not exist"),
                Fit::Ineligible => self.delete(slot, owned, "the node is not eligible"),
                _ if owned.pod.finished() => self.replace_finished(slot, owned, surges),
                _ => {}
            }
        }
        if matches!(slot.fit, Fit::Eligible | Fit::Tolerated) {
            self.delete_duplicates(slot, surges);
        }
        if slot.fit == Fit::Eligible && slot.pods.iter().all(|pod| surges && pod.terminating) {
            self.create(slot, "it has none");
        }
    }

    fn delete_duplicates(&mut self, slot: &mut Slot<'a>, surges: bool) {
        // The first outdated and the first updated pod. Without a surge, the first of any.
        let mut seen = [false; 2];
        let duplicates = slot.running().filter(|pod| {
            let is_updated = surges && self.history.is_latest(&pod.revision);
            std::mem::replace(&mut seen[usize::from(is_updated)], true)
        });
        for owned in Vec::from_iter(duplicates.filter_map(Replica::live)) {
            self.delete(slot, owned, "the node has another one");
        }
    }

    /// The deletion and the creation are one draft, so that the count of the back-off is never lost.
    fn replace_finished(&mut self, slot: &mut Slot<'a>, owned: OwnedPod<'a>, surges: bool) {
        let revision = Replica::stored(self.world, owned, 0, self.now).revision;
        let count = if self.history.is_latest(&revision) {
            back_off::next_count(self.world, owned.cached, self.now)
        } else {
            Ok(0)
        };
        let count = match count {
            Ok(count) => count,
            Err(until) => {
                let own = (until, owned.name().to_string());
                self.back_off = self.back_off.take().into_iter().chain([own]).min();
                return;
            }
        };
        if self.creations.len() >= self.max_creations || self.deletions.len() >= BURST {
            return;
        }
        let intent = format!("delete the pod on {}: it has finished", slot.node);
        let mut deletion = owned_pods::delete(self.set, owned.cached, intent);
        let event = self.finished_event(owned, slot.node);
        deletion
            .writes
            .extend(record_event(self.world, self.set, &event, self.now));
        slot.mark_deleted(owned);
        // A surge also replaces an updated pod that has finished next to an outdated one.
        let may_stay = |pod: &Replica| {
            surges && (pod.terminating || (count > 0 && !self.history.is_latest(&pod.revision)))
        };
        if slot.fit != Fit::Eligible || !slot.pods.iter().all(may_stay) {
            return self.deletions.push(deletion);
        }
        let mut draft = self.creation(slot, count, "its pod has finished, and is deleted");
        draft.expectations.append(&mut deletion.expectations);
        // The deletion frees the quota for the creation, and so comes first.
        draft.writes.splice(..0, deletion.writes);
        self.creations.push(draft);
    }

    fn finished_event(&self, owned: OwnedPod, node: &str) -> EventSpec<'static> {
        let (severity, reason, state, action) = match owned.pod.phase {
            PodPhase::Failed => (Severity::Warning, "FailedDaemonPod", "failed", "kill"),
            _ => (
                Severity::Normal,
                "SucceededDaemonPod",
                "succeeded",
                "delete",
            ),
        };
        let (namespace, name) = (&self.set.object.key.namespace, owned.name());
        EventSpec {
            component: NAME,
            severity,
            reason,
            message: format!(
                "Found {state} daemon pod {namespace}/{name} on node {node}, will try to {action} it"
            ),
        }
    }

    /// Does nothing if the decision has enough creations.
    pub(super) fn create(&mut self, slot: &mut Slot<'a>, why: &str) {
        if self.creations.len() < self.max_creations {
            let draft = self.creation(slot, 0, why);
            self.creations.push(draft);
        }
    }

    fn creation(&self, slot: &mut Slot<'a>, replaced: u32, why: &str) -> Draft {
        let (set, hash) = (self.set, &self.history.latest);
        let key = template::free_name(self.world, set, &set.object.key.name, self.creations.len());
        let mut pod = self.template.pod(set, &key.name, slot.node, hash);
        if replaced > 0 {
            pod["metadata"]["annotations"][back_off::ANNOTATION] = json!(replaced.to_string());
        }
        slot.pods.push(Replica::created(hash.clone()));
        owned_pods::create(
            set,
            &key,
            pod,
            format!("create a pod for {}: {why}", slot.node),
        )
    }

    /// Does nothing if the decision has enough deletions.
    pub(super) fn delete(&mut self, slot: &mut Slot<'a>, owned: OwnedPod<'a>, why: &str) {
        if self.deletions.len() < BURST {
            let intent = format!("delete the pod on {}: {why}", slot.node);
            self.deletions
                .push(owned_pods::delete(self.set, owned.cached, intent));
            slot.mark_deleted(owned);
        }
    }
}
