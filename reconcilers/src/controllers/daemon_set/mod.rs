//! The DaemonSet controller: one pod on each eligible node. Follows Kubernetes 1.36, pkg/controller/daemon.
//!
//! `template` builds the pods and finds the eligible nodes, `nodes` gives each node its pod, `rollout` replaces outdated pods, and
//! `status` counts the result. A pod is pinned to its node by node affinity, and the scheduler binds it.

mod back_off;
mod nodes;
mod rollout;
mod status;
mod template;

use crate::controllers::claim::Ownership;
use crate::controllers::owned_pods::replica::REVISION_LABEL;
use crate::controllers::owned_pods::{self, failure};
use crate::controllers::revisions::{History, Revisions};
use crate::runtime::{Decision, Draft, Reconciler, Refusal, RoundState, Triggers, Waiting};
use crate::world::{CachedObject, Delta, Index, World, resource};
use eventstore::{Key, Time};
use nodes::Slot;
use serde_json::Value;
use template::Template;
use types::decode;
use types::k8s_openapi::api::apps::v1::DaemonSetSpec;
use types::selector::LabelSelector;

pub const NAME: &str = "daemonset-controller";

const PODS: Ownership = Ownership {
    owners: resource::DAEMON_SETS,
    dependents: resource::PODS,
    adoptable: |pod| !pod.object.is_terminating(),
};

const REVISIONS: Revisions = Revisions {
    owners: resource::DAEMON_SETS,
    hash_label: REVISION_LABEL,
    by_name: false,
};

#[derive(Debug)]
pub struct DaemonSets;

impl Reconciler for DaemonSets {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        let triggers = Triggers::for_resource(resource::DAEMON_SETS)
            .owns(resource::PODS)
            .watches(resource::PODS, |delta, world| PODS.adopters(delta, world))
            .watches(resource::NODES, |_, world| {
                let sets = world.list(resource::DAEMON_SETS, None);
                sets.map(|set| set.object.key.clone()).collect()
            })
            .when(|delta, _| may_change_eligibility(delta));
        REVISIONS.watch(triggers)
    }

    fn indexes(&self) -> Vec<Index> {
        [PODS.indexes(), REVISIONS.indexes()].concat()
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        with_plan(world, key, now, |plan, slots| plan.decide(slots))
    }

    /// The status counts the pods as created or deleted.
    fn stops_at_refusal(&self) -> bool {
        true
    }

    fn refused(&self, world: &World, key: &Key, refusal: &Refusal, now: Time) -> Vec<Draft> {
        let observed = with_plan(world, key, now, |plan, slots| Decision {
            drafts: Vec::from_iter(plan.write_status(&plan.count(&slots))),
            ..Decision::default()
        });
        [
            observed.drafts,
            failure::warning(NAME, world, key, refusal, now),
        ]
        .concat()
    }
}

/// Eligibility depends only on a node's name, labels and taints.
fn may_change_eligibility(delta: &Delta) -> bool {
    delta.update().is_none_or(|(before, after)| {
        let [old, new] = [before, after].map(|cached| cached.node().map(|node| &node.taints));
        old != new || delta.labels_changed()
    })
}

/// One decision in the making.
struct Plan<'a> {
    world: &'a World,
    set: &'a CachedObject,
    /// The JSON of `set`.
    object: &'a Value,
    spec: &'a DaemonSetSpec,
    now: Time,
    history: History,
    template: Template,
    deletions: Vec<Draft>,
    creations: Vec<Draft>,
    max_creations: usize,
    /// The end of the earliest back-off, and the name of its pod.
    back_off: Option<(Time, String)>,
}

/// Reads the set, its dependents and the nodes and calls `then`, unless adoptions or releases must come first.
fn with_plan(
    world: &World,
    key: &Key,
    now: Time,
    then: for<'a> fn(Plan<'a>, Vec<Slot<'a>>) -> Decision,
) -> Decision {
    let Some(set) = world.get(key) else {
        return Decision::nothing();
    };
    let object = set.object.to_value();
    let (spec, selector, template) = match decode_spec(set, &object) {
        Ok(decoded) => decoded,
        Err(why) => return Decision::wait(Waiting::Unreadable { why }),
    };
    let pods = PODS.claim(world, set, &selector);
    let revisions = REVISIONS.ownership().claim(world, set, &selector);
    if !pods.drafts.is_empty() || !revisions.drafts.is_empty() {
        return Decision {
            drafts: [revisions.drafts, pods.drafts].concat(),
            ..Decision::default()
        };
    }
    let plan = Plan {
        world,
        set,
        object: &object,
        spec: &spec,
        now,
        history: REVISIONS.history(world, set, &object, revisions.held),
        template,
        deletions: Vec::new(),
        creations: Vec::new(),
        max_creations: owned_pods::limit::burst(set.weight()),
        back_off: None,
    };
    let slots = plan.slots(&pods.held);
    then(plan, slots)
}

fn decode_spec(
    set: &CachedObject,
    object: &Value,
) -> Result<(DaemonSetSpec, LabelSelector, Template), String> {
    let spec = set.decode(decode::daemon_set)?.spec;
    let spec = decode::present(spec)?;
    let selector = LabelSelector::try_from(&spec.selector).map_err(|error| error.to_string())?;
    Ok((spec, selector, Template::of(object)?))
}

impl<'a> Plan<'a> {
    fn decide(mut self, mut slots: Vec<Slot<'a>>) -> Decision {
        let namespace = &self.set.object.key.namespace;
        let is_active =
            !self.set.object.is_terminating() && self.world.namespace_is_active(namespace);
        let mut drafts = Vec::new();
        if is_active {
            let budget = self.budget(&slots);
            let surges = budget.is_some_and(|budget| budget.surge > 0);
            slots.iter_mut().for_each(|slot| self.manage(slot, surges));
            if let Some(budget) = budget {
                self.roll(&mut slots, budget);
            }
            drafts.extend(self.history.draft.take());
            // Deletions come first, because they may free the quota that creations need.
            for changes in [&mut self.deletions, &mut self.creations] {
                owned_pods::record_events(NAME, self.world, self.set, changes, self.now);
                drafts.append(changes);
            }
        }
        let counts = self.count(&slots);
        drafts.extend(self.write_status(&counts));
        let pods = slots.iter().flat_map(|slot| &slot.pods);
        if is_active {
            let in_use = pods.clone().map(|pod| &*pod.revision).collect();
            drafts.extend(
                self.history
                    .prune(self.spec.revision_history_limit, &in_use),
            );
        }
        let retry_at = self.back_off.as_ref().map(|(until, _)| *until);
        Decision {
            drafts,
            waiting: self.waits_for(&counts),
            requeue_at: pods
                .filter_map(|pod| pod.available_at)
                .chain(retry_at)
                .min(),
        }
    }
}
