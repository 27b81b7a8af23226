//! The StatefulSet controller: numbered pods with stable names and claims. Follows Kubernetes' pkg/controller/statefulset.
//!
//! `order` and `recreate` decide which pods to create and delete, `pods` and `claims` write them, and `status` counts the result. A pod's name is its
//! identity and every creation expects that name to be free, so a pod is replaced only when the old one is gone.

mod claims;
mod events;
mod identity;
mod order;
mod pods;
mod recreate;
mod status;

use crate::controllers::claim::Ownership;
use crate::controllers::owned_pods::OwnedPod;
use crate::controllers::owned_pods::replica::Replica;
use crate::controllers::revisions::{History, Revisions};
use crate::runtime::budget::{self, Budget};
use crate::runtime::{
    Decision, Draft, Reconciler, Refusal, RoundState, Triggers, Waiting, give_up,
};
use crate::world::{CachedObject, Index, World, resource};
use eventstore::{Key, Text, Time};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use types::decode;
use types::json::text;
use types::k8s_openapi::api::apps::v1::StatefulSetSpec;
use types::selector::LabelSelector;

pub const NAME: &str = "statefulset-controller";

const PODS: Ownership = Ownership {
    owners: resource::STATEFUL_SETS,
    dependents: resource::PODS,
    adoptable: |pod| !pod.object.is_terminating(),
};

const REVISIONS: Revisions = Revisions {
    owners: resource::STATEFUL_SETS,
    hash_label: "controller.kubernetes.io/hash",
    by_name: true,
};

#[derive(Debug)]
pub struct StatefulSets;

impl Reconciler for StatefulSets {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        let triggers = Triggers::for_resource(resource::STATEFUL_SETS)
            .owns(resource::PODS)
            .watches(resource::PODS, |delta, world| PODS.adopters(delta, world))
            // A pod of another owner may have held the name.
            .watches(resource::PODS, identity::set_of_pod)
            .when(|delta, _| delta.after.is_none())
            .watches(resource::PERSISTENT_VOLUME_CLAIMS, identity::sets_of_claim)
            .when(|delta, _| claims::is_relevant(delta));
        REVISIONS.watch(triggers)
    }

    fn indexes(&self) -> Vec<Index> {
        [PODS.indexes(), REVISIONS.indexes()].concat()
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        with_plan(world, key, now, |plan| plan.decide())
    }

    /// The status counts the pods as created or deleted.
    fn stops_at_refusal(&self) -> bool {
        true
    }

    fn refused(&self, world: &World, key: &Key, refusal: &Refusal, now: Time) -> Vec<Draft> {
        let observe = |mut plan: Plan| Decision {
            drafts: Vec::from_iter(plan.write_status()),
            ..Decision::default()
        };
        let mut drafts = with_plan(world, key, now, observe).drafts;
        drafts.extend(events::refusal(world, key, refusal, now));
        drafts
    }
}

/// `spec.updateStrategy.type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Strategy {
    RollingUpdate,
    OnDelete,
    Recreate,
}

/// One decision in the making.
struct Plan<'a> {
    world: &'a World,
    set: &'a CachedObject,
    /// The JSON of `set`.
    object: &'a Value,
    spec: &'a StatefulSetSpec,
    now: Time,
    history: History,
    /// `status.currentRevision`: the revision from before the rollout.
    current: Text,
    /// The ordinals that should have a pod. It may be huge, so nothing iterates over all of it.
    wanted: Range<i64>,
    /// The pods by ordinal, as the drafts so far leave them.
    pods: BTreeMap<i64, Replica<'a>>,
    deletions: Vec<Draft>,
    deletion_budget: Budget,
    repairs: Vec<Draft>,
    creations: Vec<Draft>,
    /// The ordinals of `deletions`.
    deleted: BTreeSet<i64>,
    waiting: Option<Waiting>,
}

/// Reads the set and its dependents and calls `then`, unless adoptions or releases must come first.
fn with_plan(world: &World, key: &Key, now: Time, then: fn(Plan) -> Decision) -> Decision {
    let Some(set) = world.get(key) else {
        return Decision::nothing();
    };
    let (spec, selector) = match decode_spec(set) {
        Ok(decoded) => decoded,
        Err(why) => return Decision::wait(Waiting::Unreadable { why }),
    };
    let is_member = |pod: &CachedObject| identity::ordinal(set, pod).is_some();
    let pods = PODS.claim_if(world, set, &selector, &is_member);
    let revisions = REVISIONS.ownership().claim(world, set, &selector);
    if !pods.drafts.is_empty() || !revisions.drafts.is_empty() {
        return Decision {
            drafts: [revisions.drafts, pods.drafts].concat(),
            ..Decision::default()
        };
    }
    let object = set.object.to_value();
    if let Err(why) = claims::check_size(&object) {
        return give_up(NAME, world, key, Waiting::TooLarge { why }, now);
    }
    let history = REVISIONS.history(world, set, &object, revisions.held);
    then(Plan::new(
        world, set, &object, &spec, history, &pods.held, now,
    ))
}

fn decode_spec(set: &CachedObject) -> Result<(StatefulSetSpec, LabelSelector), String> {
    let spec = set.decode(decode::stateful_set)?.spec;
    let spec = decode::present(spec)?;
    let selector = LabelSelector::try_from(&spec.selector).map_err(|error| error.to_string())?;
    Ok((spec, selector))
}

impl<'a> Plan<'a> {
    fn new(
        world: &'a World,
        set: &'a CachedObject,
        object: &'a Value,
        spec: &'a StatefulSetSpec,
        history: History,
        pods: &'a [Arc<CachedObject>],
        now: Time,
    ) -> Self {
        let min_ready_s = spec.min_ready_seconds.unwrap_or(0).into();
        let pods = OwnedPod::all(pods).filter_map(|owned| {
            let replica = Replica::stored(world, owned, min_ready_s, now);
            Some((identity::ordinal(set, owned.cached)?, replica))
        });
        let pods: BTreeMap<i64, Replica> = pods.collect();
        // A set that was created again has no status, but the pods that it adopted tell how far its rollout was.
        let current = match text(&object["status"]["currentRevision"]) {
            "" => pods.values().next().map(|lowest| lowest.revision.clone()),
            stored => Some(stored.into()),
        };
        let current = current.filter(|current| history.contains(current));
        let start = spec.ordinals.as_ref().and_then(|ordinals| ordinals.start);
        let start = i64::from(start.unwrap_or(0));
        Self {
            world,
            set,
            object,
            spec,
            now,
            current: current.unwrap_or_else(|| history.latest.clone()),
            history,
            wanted: start..start + i64::from(spec.replicas.unwrap_or(1).max(0)),
            pods,
            deletions: Vec::new(),
            deletion_budget: Budget(budget::DECISION),
            repairs: Vec::new(),
            creations: Vec::new(),
            deleted: BTreeSet::new(),
            waiting: None,
        }
    }

    fn replicas(&self) -> i64 {
        self.wanted.end - self.wanted.start
    }

    fn strategy(&self) -> Strategy {
        let strategy = self.spec.update_strategy.as_ref();
        match strategy.and_then(|strategy| strategy.type_.as_deref()) {
            Some("OnDelete") => Strategy::OnDelete,
            Some("Recreate") => Strategy::Recreate,
            _ => Strategy::RollingUpdate,
        }
    }

    /// False while the set or its namespace is being deleted. Only the status is written then.
    fn is_active(&self) -> bool {
        let namespace = &self.set.object.key.namespace;
        !self.set.object.is_terminating() && self.world.namespace_is_active(namespace)
    }

    fn decide(mut self) -> Decision {
        let is_active = self.is_active();
        let mut drafts = Vec::new();
        if is_active {
            self.scale_and_roll();
            self.repair();
            self.record_events();
            drafts.extend(self.history.draft.take());
            // Deletions come first, because they may free the quota that creations need.
            drafts.append(&mut self.deletions);
            drafts.append(&mut self.creations);
            drafts.append(&mut self.repairs);
        }
        drafts.extend(self.write_status());
        if is_active {
            let revisions = self.pods.values().map(|pod| &*pod.revision);
            let in_use = revisions.chain([&*self.current]).collect();
            drafts.extend(
                self.history
                    .prune(self.spec.revision_history_limit, &in_use),
            );
        }
        Decision {
            drafts,
            waiting: self.waiting.take().or_else(|| self.waits_for()),
            requeue_at: self.pods.values().filter_map(|pod| pod.available_at).min(),
        }
    }
}
