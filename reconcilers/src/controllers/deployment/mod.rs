//! Deployment: rolls its pods from one template to the next, through ReplicaSets.
//!
//! Where is what: `sizes` is the arithmetic of rollouts and scaling, pure numbers in and out; `version` finds or makes the ReplicaSet of
//! the template; `status` counts and writes conditions; here they are put together. A decision is one proposal: all ReplicaSets it
//! resizes and the Deployment's own status and revision, expecting each as it was read, so that a rollout's step is taken whole or not at
//! all. It never touches pods. Behaviour: Kubernetes 1.36, pkg/controller/deployment.

mod sizes;
mod status;
mod version;
mod written;

use crate::controllers::claim::Ownership;
use crate::runtime::change::{delete, put, unchanged};
use crate::runtime::events::{Severity, Tale, record_event};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers, Waiting};
use crate::world::{
    CachedObject, Delta, Deployment, Index, ReplicaSet, Strategy, TypedView, World, resource,
};
use eventstore::{Change, Expectation, Intent, Key, Time};
use serde_json::{Value, json};
use sizes::{Budget, Counts};
use std::sync::Arc;
use written::Written;

pub const NAME: &str = "deployment-controller";

const REPLICA_SETS: Ownership = Ownership {
    owners: resource::DEPLOYMENTS,
    dependents: resource::REPLICA_SETS,
    adoptable: |set| set.object.living(),
};

#[derive(Debug)]
pub struct Deployments;

impl Reconciler for Deployments {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::DEPLOYMENTS)
            .owns(resource::REPLICA_SETS)
            .watches(resource::REPLICA_SETS, |delta, world| {
                REPLICA_SETS.adopters(delta, world)
            })
            .watches(resource::PODS, deployments_of_pod)
    }

    fn indexes(&self) -> Vec<Index> {
        REPLICA_SETS.indexes()
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        let Some(cached) = world.get(key) else {
            return Decision::nothing();
        };
        match &cached.view {
            TypedView::Deployment(deployment) => decide(world, cached, deployment, now),
            TypedView::Unreadable(why) => Decision::wait(Waiting::Unreadable { why: why.clone() }),
            _ => Decision::nothing(),
        }
    }
}

/// The Deployment that controls a pod's ReplicaSet. A rollout counts pods itself, because a ReplicaSet's status may lag.
fn deployments_of_pod(delta: &Delta, world: &World) -> Vec<Key> {
    let controller = |cached: &CachedObject, resource: &str| {
        let owner = world.controller_of(cached)?;
        (owner.object.key.resource == resource).then_some(owner)
    };
    delta
        .versions()
        .filter_map(|pod| controller(pod, resource::REPLICA_SETS))
        .filter_map(|set| controller(set, resource::DEPLOYMENTS))
        .map(|deployment| deployment.object.key.clone())
        .collect()
}

/// A ReplicaSet of the Deployment, as it was read and as it is to be.
#[derive(Clone, Debug)]
pub(crate) struct Version {
    /// None: it is made by this decision.
    cached: Option<Arc<CachedObject>>,
    key: Key,
    view: ReplicaSet,
    written: Written,
    /// Its number in the Deployment's history; 0: it has none.
    revision: i64,
    /// `spec.replicas` as it is to be.
    size: i64,
    /// How many pods it has that are neither finished nor being deleted.
    pods: i64,
    /// How many of its pods are available, by the least favourable of what is known.
    available: i64,
    made_at: Time,
}

impl Version {
    fn resized(&self) -> bool {
        self.cached.is_none() || self.size != self.view.replicas
    }

    fn counts(&self) -> Counts {
        Counts {
            size: self.size,
            pods: self.pods,
            available: self.available.min(self.size),
        }
    }
}

/// All that a decision about one Deployment works on.
pub(crate) struct Rollout<'a> {
    world: &'a World,
    cached: &'a Arc<CachedObject>,
    deployment: &'a Deployment,
    budget: Budget,
    now: Time,
    /// The Deployment as it was read.
    before: Value,
    /// The ReplicaSet of the current template, if there is one.
    new: Option<Version>,
    /// The others, oldest first.
    old: Vec<Version>,
    /// The Deployment as it is to be.
    object: Value,
    /// What is deleted for the history's limit.
    doomed: Vec<Arc<CachedObject>>,
    waiting: Option<Waiting>,
}

fn decide(
    world: &World,
    cached: &Arc<CachedObject>,
    deployment: &Deployment,
    now: Time,
) -> Decision {
    if deployment.selector.is_empty() {
        // It would select every pod there is: Kubernetes only takes note of it.
        return status::observe_only(cached);
    }
    let claim = REPLICA_SETS.claim(world, cached, &deployment.selector);
    if !claim.drafts.is_empty() {
        return Decision {
            drafts: claim.drafts,
            ..Decision::default()
        };
    }
    let mut rollout = Rollout::read(world, cached, deployment, &claim.held, now);
    if cached.object.living() {
        rollout.plan();
    } else {
        status::count(&mut rollout);
    }
    rollout.into_decision()
}

impl<'a> Rollout<'a> {
    fn read(
        world: &'a World,
        cached: &'a Arc<CachedObject>,
        deployment: &'a Deployment,
        held: &[Arc<CachedObject>],
        now: Time,
    ) -> Self {
        let (new, old) = version::split(world, deployment, held, now);
        let budget = Budget::of(deployment);
        let before = cached.object.to_value();
        Self {
            world,
            cached,
            deployment,
            budget,
            now,
            new,
            old,
            object: before.clone(),
            before,
            doomed: Vec::new(),
            waiting: None,
        }
    }

    fn plan(&mut self) {
        status::pause_or_resume(self);
        let scaled = self.scaled_by_user();
        if self.deployment.paused || scaled {
            version::adopt_revision(self);
            self.scale();
        }
        if self.deployment.paused {
            self.limit_history();
            self.waiting = Some(Waiting::Paused);
            status::count(self);
            return;
        }
        let acted = match self.deployment.strategy {
            Strategy::RollingUpdate { .. } => self.roll(),
            Strategy::Recreate => self.recreate(),
        };
        if !acted && !scaled && self.complete() {
            self.limit_history();
        }
        status::count(self);
        status::judge_progress(self);
    }

    /// A living ReplicaSet was last sized for another number of replicas than is asked for now.
    fn scaled_by_user(&self) -> bool {
        self.all()
            .filter(|version| version.size > 0)
            .any(|version| {
                let desired = version.written.number(version::DESIRED);
                desired.is_some_and(|desired| desired != self.deployment.replicas)
            })
    }

    fn scale(&mut self) {
        let rolling = matches!(self.deployment.strategy, Strategy::RollingUpdate { .. });
        let mut sets: Vec<sizes::Sized> = self.all().map(version::sized).collect();
        sizes::scale(&mut sets, self.new.is_some(), self.budget, rolling);
        for (version, sized) in self.all_mut().zip(&sets) {
            version.size = sized.counts.size;
        }
    }

    fn roll(&mut self) -> bool {
        version::find_or_make(self);
        let Some(new) = &mut self.new else {
            return true;
        };
        let olds: Vec<Counts> = self.old.iter().map(Version::counts).collect();
        let (grown, shrunk) = sizes::roll(new.counts(), &olds, self.budget);
        let mut acted = new.cached.is_none() || grown != new.size;
        new.size = grown;
        for (version, size) in self.old.iter_mut().zip(shrunk) {
            acted |= version.size != size;
            version.size = size;
        }
        acted
    }

    fn recreate(&mut self) -> bool {
        version::adopt_revision(self);
        if self.old.iter().any(|version| version.size > 0) {
            self.old.iter_mut().for_each(|version| version.size = 0);
            return true;
        }
        let left = self.old_pods_left();
        if left > 0 {
            self.waiting = Some(Waiting::OldPods { left });
            return true;
        }
        version::find_or_make(self);
        let Some(new) = &mut self.new else {
            return true;
        };
        let grown = new.cached.is_none() || new.size != self.deployment.replicas;
        new.size = self.deployment.replicas;
        grown
    }

    /// Pods of old versions that may still run, those being deleted too.
    fn old_pods_left(&self) -> usize {
        let pods = |version: &Version| {
            let uid = version.cached.as_ref().map(|cached| cached.object.uid());
            let pods = uid
                .into_iter()
                .flat_map(|uid| self.world.controlled(uid, resource::PODS));
            pods.filter(|cached| !matches!(&cached.view, TypedView::Pod(pod) if pod.finished()))
                .count()
        };
        self.old
            .iter()
            .map(|version| pods(version).max(version.view.status_replicas.max(0) as usize))
            .sum()
    }

    /// Every replica is of the new version and available.
    fn complete(&self) -> bool {
        let wanted = self.deployment.replicas;
        let all: i64 = self.all().map(|version| version.view.status_replicas).sum();
        let available: i64 = self
            .all()
            .map(|version| version.view.status_available)
            .sum();
        all == wanted
            && available == wanted
            && self
                .new
                .as_ref()
                .is_some_and(|new| new.view.status_replicas == wanted)
    }

    /// Old versions past `spec.revisionHistoryLimit` go, once they are empty.
    fn limit_history(&mut self) {
        let living = self.old.iter().filter(|version| {
            version
                .cached
                .as_ref()
                .is_some_and(|cached| cached.object.living())
        });
        let mut living: Vec<&Version> = living.collect();
        living.sort_by_key(|version| (version.revision, version.made_at));
        let too_many = living
            .len()
            .saturating_sub(self.deployment.revision_history_limit.max(0) as usize);
        let doomed = living.into_iter().take(too_many).filter(|version| {
            let view = &version.view;
            let seen = version
                .cached
                .as_ref()
                .is_some_and(|cached| cached.meta.generation <= view.observed_generation);
            view.status_replicas == 0 && view.replicas == 0 && version.size == 0 && seen
        });
        self.doomed = doomed
            .filter_map(|version| version.cached.clone())
            .collect();
    }

    /// The new version first, then the old ones.
    fn all(&self) -> impl Iterator<Item = &Version> {
        self.new.iter().chain(&self.old)
    }

    fn all_mut(&mut self) -> impl Iterator<Item = &mut Version> {
        self.new.iter_mut().chain(&mut self.old)
    }

    fn into_decision(self) -> Decision {
        let requeue_at = status::look_again(&self);
        let waiting = self.waiting.clone().or_else(|| status::waits_for(&self));
        let mut expectations: Vec<Expectation> = Vec::new();
        let mut changes: Vec<Change> = Vec::new();
        let mut said: Vec<String> = Vec::new();
        for version in self.all() {
            if let Some(change) = version::write(version, self.deployment, self.budget) {
                expectations.push(version.cached.as_ref().map_or_else(
                    || crate::runtime::change::absent(&version.key),
                    |cached| unchanged(cached),
                ));
                changes.push(change);
            }
            if version.resized() && (version.size != 0 || version.cached.is_some()) {
                let from = version.cached.as_ref().map_or(0, |_| version.view.replicas);
                said.push(format!(
                    "scale {} from {from} to {}",
                    version.key.name, version.size
                ));
                let up = if version.size > from { "up" } else { "down" };
                let message = format!(
                    "Scaled {up} replica set {} from {from} to {}",
                    version.key.name, version.size
                );
                let tale = Tale {
                    component: NAME,
                    severity: Severity::Normal,
                    reason: "ScalingReplicaSet",
                    message,
                };
                changes.extend(record_event(self.world, self.cached, &tale, self.now));
            }
        }
        for doomed in &self.doomed {
            expectations.push(unchanged(doomed));
            changes.extend(delete(doomed));
            said.push(format!("forget {}", doomed.object.key.name));
        }
        if self.object != self.before {
            changes.push(put(&self.cached.object.key, &self.object));
        }
        let mut decision = Decision {
            drafts: Vec::new(),
            waiting,
            requeue_at,
        };
        if changes.is_empty() {
            return decision;
        }
        expectations.push(unchanged(self.cached));
        if self.new.as_ref().is_some_and(|new| new.cached.is_none()) {
            expectations.push(crate::runtime::change::active_namespace(
                &self.cached.object.key.namespace,
            ));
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
            changes,
        });
        decision
    }
}

/// Sets an annotation; whether that changed anything.
fn annotate(object: &mut Value, name: &str, value: &str) -> bool {
    if object["metadata"]["annotations"][name] == value {
        return false;
    }
    let metadata = crate::runtime::change::map_at(object, "metadata");
    if !metadata.get("annotations").is_some_and(Value::is_object) {
        metadata.insert("annotations".into(), json!({}));
    }
    metadata["annotations"][name] = json!(value);
    true
}
