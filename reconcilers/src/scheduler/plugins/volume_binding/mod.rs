//! VolumeBinding: a pod runs only where its claims' volumes are, or can be.
//!
//! For a claim that waits for its first consumer, the node is chosen together with a free volume, and all three are bound in one draft.
//! Without a free volume, the claim gets the selected-node annotation, and the pod waits on that node for the provisioner.

mod capacity;
mod need;
mod wakes;

pub(super) use wakes::waiting_pods;

use crate::runtime::Waiting;
use crate::runtime::change::unchanged;
use crate::scheduler::node_info::NodeInfo;
use crate::scheduler::plugin::{Cycle, Plugin, PreBind, PreFilter, Unfit, Wake};
use crate::storage::{
    CLAIMS_BY_VOLUME, Edit, FREE_VOLUMES, FreeVolumes, VOLUMES_BY_CLAIM, Volume, annotation, bind,
};
use crate::world::{Index, PODS_BY_CLAIM, Pod, term_holds};
use capacity::Capacities;
use eventstore::{Key, Text};
use need::{Need, Source};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

const NO_VOLUME: &str = "node(s) didn't find available persistent volumes to bind";
const WRONG_NODE: &str = "node(s) didn't match PersistentVolume's node affinity";
const NO_SPACE: &str = "node(s) did not have enough free storage";
const VOLUME_GONE: &str =
    "node(s) unavailable due to one or more pvc(s) bound to non-existent pv(s)";

#[derive(Clone, Debug, Default)]
pub struct VolumeBinding {
    /// The claims of the current pod, smallest first.
    needs: Vec<Need>,
    /// Copied from the world for the first claim of the round that waits for its pod.
    free: Option<FreeVolumes>,
    capacities: Capacities,
    /// What the round has chosen for each claim, which also binds later pods with the same claim.
    choices: BTreeMap<Key, Choice>,
    /// The claims in `choices`, by the pod for which they were chosen.
    chosen_for: BTreeMap<Key, Vec<Key>>,
}

#[derive(Clone, Debug)]
enum Choice {
    Volume(Box<Volume>),
    /// A new volume for this node.
    Provision(Text),
}

impl Plugin for VolumeBinding {
    fn name(&self) -> &'static str {
        "VolumeBinding"
    }

    fn concerns(&self, pod: &Pod) -> bool {
        !pod.claims.is_empty()
    }

    fn indexes(&self) -> Vec<Index> {
        vec![
            PODS_BY_CLAIM,
            CLAIMS_BY_VOLUME,
            VOLUMES_BY_CLAIM,
            FREE_VOLUMES,
            capacity::BY_CLASS,
        ]
    }

    fn wakes(&self) -> Vec<Wake> {
        wakes::all()
    }

    fn pre_filter(&mut self, cycle: &Cycle<'_>) -> PreFilter {
        if cycle.pod.claims.is_empty() {
            return PreFilter::Skip;
        }
        match self.needs_of(cycle) {
            Ok(needs) => {
                self.needs = needs;
                PreFilter::Run
            }
            Err(why) => PreFilter::Reject(Unfit::unresolvable(why)),
        }
    }

    fn filter(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> Result<(), Unfit> {
        self.plan(cycle, node).map(drop).map_err(|reasons| Unfit {
            reasons: reasons.into_iter().map(Cow::Borrowed).collect(),
            resolvable: false,
        })
    }

    fn nomination_failed(&self) -> bool {
        self.needs.iter().any(Need::was_refused)
    }

    /// A pod that shares a claim with an earlier pod of the round repeats that pod's writes. If both drafts are proposed, the second
    /// conflicts and is decided again.
    fn pre_bind(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> PreBind {
        let mut pre_bind = PreBind::default();
        // Keeps a claim from being deleted while its pod is bound.
        pre_bind
            .expectations
            .extend(self.needs.iter().map(|need| unchanged(&need.claim.cached)));
        let mut claims = Vec::new();
        for (need, choice) in self.plan(cycle, node).unwrap_or_default() {
            let mut edit = Edit::new(&need.claim.cached);
            match choice {
                Choice::Volume(volume) => {
                    pre_bind.expectations.push(unchanged(&volume.cached));
                    let writes = bind(cycle.world, &need.claim, edit, &volume, cycle.now);
                    pre_bind.writes.extend(writes);
                }
                Choice::Provision(node) => {
                    edit.annotate(annotation::SELECTED_NODE, &node);
                    pre_bind.writes.extend(edit.into_writes());
                    claims.push(need.claim.key().name.to_string());
                }
            }
        }
        let node = node.name.to_string();
        pre_bind.wait = (!claims.is_empty()).then_some(Waiting::Provisioning { node, claims });
        pre_bind
    }

    fn reserve(&mut self, cycle: &Cycle<'_>, node: &NodeInfo) {
        let plan = self.plan(cycle, node).unwrap_or_default().into_iter();
        let new: Vec<(Key, Choice)> = plan
            .map(|(need, choice)| (need.claim.key().clone(), choice))
            .filter(|(claim, _)| !self.choices.contains_key(claim))
            .collect();
        for (claim, choice) in new {
            if let (Choice::Volume(volume), Some(free)) = (&choice, &mut self.free) {
                free.take(volume);
            }
            let pod = cycle.cached.object.key.clone();
            self.chosen_for.entry(pod).or_default().push(claim.clone());
            self.choices.insert(claim, choice);
        }
    }

    fn unreserve(&mut self, cycle: &Cycle<'_>, _: &NodeInfo) {
        for claim in self
            .chosen_for
            .remove(&cycle.cached.object.key)
            .unwrap_or_default()
        {
            if let (Some(Choice::Volume(volume)), Some(free)) =
                (self.choices.remove(&claim), &mut self.free)
            {
                free.put_back(&volume);
            }
        }
    }
}

impl VolumeBinding {
    /// The choice for each unbound claim if the pod runs on this node, or the reasons why it cannot.
    fn plan(
        &self,
        cycle: &Cycle<'_>,
        node: &NodeInfo,
    ) -> Result<Vec<(&Need, Choice)>, BTreeSet<&'static str>> {
        let (mut plan, mut reasons) = (Vec::new(), BTreeSet::new());
        for need in &self.needs {
            match self.choose(cycle, node, need, &plan) {
                Ok(choice) => plan.extend(choice.map(|choice| (need, choice))),
                Err(reason) => reasons.extend([reason]),
            }
        }
        if reasons.is_empty() {
            Ok(plan)
        } else {
            Err(reasons)
        }
    }

    /// None for a bound claim. `earlier` holds the choices for the pod's smaller claims.
    fn choose(
        &self,
        cycle: &Cycle<'_>,
        node: &NodeInfo,
        need: &Need,
        earlier: &[(&Need, Choice)],
    ) -> Result<Option<Choice>, &'static str> {
        let open = match &need.source {
            Source::Bound(None) => return Err(VOLUME_GONE),
            Source::Bound(Some(volume)) if reaches(node, volume) => return Ok(None),
            Source::Bound(Some(_)) => return Err(WRONG_NODE),
            Source::Reserved(volume) if reaches(node, volume) => {
                return Ok(Some(Choice::Volume(volume.clone())));
            }
            Source::Reserved(_) => return Err(NO_VOLUME),
            Source::Open(open) => open,
        };
        if let (Some(labels), Some(free)) = (&open.node_labels, &self.free) {
            let is_chosen = |volume: &Volume| {
                let mut choices = earlier.iter();
                choices.any(|(_, choice)| matches!(choice, Choice::Volume(chosen) if chosen.key() == volume.key()))
            };
            let accept = |volume: &Volume| reaches(node, volume) && !is_chosen(volume);
            if let Some(volume) =
                free.smallest_on(cycle.world, &need.claim, &node.cached, labels, &accept)
            {
                return Ok(Some(Choice::Volume(Box::new(volume))));
            }
        }
        if !open.can_provision_on(node) {
            return Err(NO_VOLUME);
        }
        if !self.capacities.has_room(&need.claim, &node.cached) {
            return Err(NO_SPACE);
        }
        Ok(Some(Choice::Provision(node.name.clone())))
    }
}

fn reaches(node: &NodeInfo, volume: &Volume) -> bool {
    let terms = volume.node_terms.as_ref();
    terms.is_none_or(|terms| terms.iter().any(|term| term_holds(term, &node.cached)))
}
