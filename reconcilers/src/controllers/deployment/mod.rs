//! The Deployment controller: rolls pods from one template to the next by resizing ReplicaSets. It never writes pods.
//!
//! `sizes` is the arithmetic, `version` finds or creates the template's ReplicaSet, `status` writes counts and conditions, and `draft`
//! turns the result into one proposal, so that a step of a rollout is atomic. Follows Kubernetes 1.36, pkg/controller/deployment.

mod draft;
mod sizes;
mod status;
mod template;
mod version;
mod written;

use crate::controllers::claim::Ownership;
use crate::runtime::{Decision, Reconciler, RoundState, Triggers, Waiting};
use crate::world::{CachedObject, Delta, Index, TypedView, World, resource};
use eventstore::{Key, Time};
use serde_json::{Value, json};
use sizes::{Budget, Counts};
use std::sync::Arc;
use template::Template;
use types::decode;
use types::json::ensure_map;
use types::k8s_openapi::api::apps::v1::DeploymentSpec;
use types::selector::LabelSelector;
use version::Version;

pub const NAME: &str = "deployment-controller";

const REPLICA_SETS: Ownership = Ownership {
    owners: resource::DEPLOYMENTS,
    dependents: resource::REPLICA_SETS,
    adoptable: |set| !set.object.is_terminating() && set.decode(decode::replica_set).is_ok(),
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
        [REPLICA_SETS.indexes(), vec![template::BY_TEMPLATE]].concat()
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        let Some(cached) = world.get(key) else {
            return Decision::nothing();
        };
        match decode_spec(cached) {
            Ok((spec, selector)) => decide(world, cached, &spec, &selector, now),
            Err(why) => Decision::wait(Waiting::Unreadable { why }),
        }
    }
}

/// The spec, and its selector in the form that matches labels.
fn decode_spec(cached: &CachedObject) -> Result<(DeploymentSpec, LabelSelector), String> {
    let spec = decode::present(cached.decode(decode::deployment)?.spec)?;
    let selector = LabelSelector::try_from(&spec.selector).map_err(|error| error.to_string())?;
    Ok((spec, selector))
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

/// All that a decision about one Deployment works on.
pub(crate) struct Rollout<'a> {
    world: &'a World,
    cached: &'a Arc<CachedObject>,
    spec: &'a DeploymentSpec,
    /// The value of the hash label for the current template.
    template_hash: String,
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
    spec: &DeploymentSpec,
    selector: &LabelSelector,
    now: Time,
) -> Decision {
    if selector.is_empty() {
        // It would select every pod there is: Kubernetes only takes note of it.
        return status::observe_only(cached);
    }
    let claim = REPLICA_SETS.claim(world, cached, selector);
    if !claim.drafts.is_empty() {
        return Decision {
            drafts: claim.drafts,
            ..Decision::default()
        };
    }
    let mut rollout = Rollout::read(world, cached, spec, &claim.held, now);
    if !cached.object.is_terminating() {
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
        spec: &'a DeploymentSpec,
        held: &[Arc<CachedObject>],
        now: Time,
    ) -> Self {
        let before = cached.object.to_value();
        let template = Template::of(world, cached, &before);
        let (new, old) = version::split(world, &template, held, now);
        let budget = Budget::of(spec);
        Self {
            world,
            cached,
            spec,
            template_hash: template.hash,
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

    fn paused(&self) -> bool {
        self.spec.paused == Some(true)
    }

    fn min_ready_s(&self) -> i64 {
        self.spec.min_ready_seconds.unwrap_or(0).into()
    }

    /// None: there is no deadline. As in Kubernetes, the largest number means that too.
    fn progress_deadline_s(&self) -> Option<i64> {
        let seconds = self.spec.progress_deadline_seconds?;
        (seconds != i32::MAX).then_some(seconds.into())
    }

    fn plan(&mut self) {
        status::pause_or_resume(self);
        let scaled = self.scaled_by_user();
        if self.paused() || scaled {
            version::adopt_revision(self);
            self.scale();
        }
        if self.paused() {
            self.limit_history();
            self.waiting = Some(Waiting::Paused);
            status::count(self);
            return;
        }
        let acted = if sizes::is_rolling(self.spec) {
            self.roll()
        } else {
            self.recreate()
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
                desired.is_some_and(|desired| desired != self.budget.replicas)
            })
    }

    /// Whether each decision divides the replicas and the surge among several ReplicaSets.
    fn shares_while_paused(&self) -> bool {
        let with_pods = self.all().filter(|version| version.size > 0);
        self.paused() && sizes::is_rolling(self.spec) && with_pods.count() > 1
    }

    fn scale(&mut self) {
        let rolling = sizes::is_rolling(self.spec);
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
        let grown = new.cached.is_none() || new.size != self.budget.replicas;
        new.size = self.budget.replicas;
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
            .map(|version| pods(version).max(version.status_replicas().max(0) as usize))
            .sum()
    }

    /// Every replica is of the new version and available.
    fn complete(&self) -> bool {
        let wanted = self.budget.replicas;
        let all: i64 = self.all().map(Version::status_replicas).sum();
        let available: i64 = self.all().map(Version::status_available).sum();
        all == wanted
            && available == wanted
            && self
                .new
                .as_ref()
                .is_some_and(|new| new.status_replicas() == wanted)
    }

    /// Old versions past `spec.revisionHistoryLimit` go, once they are empty.
    fn limit_history(&mut self) {
        let living = self.old.iter().filter(|version| {
            version
                .cached
                .as_ref()
                .is_some_and(|cached| !cached.object.is_terminating())
        });
        let mut living: Vec<&Version> = living.collect();
        living.sort_by_key(|version| (version.revision, version.made_at));
        let too_many = living
            .len()
            .saturating_sub(self.spec.revision_history_limit.unwrap_or(10).max(0) as usize);
        let doomed = living.into_iter().take(too_many).filter(|version| {
            let seen = version.cached.as_ref().is_some_and(|cached| {
                cached.meta.generation <= version.status.observed_generation.unwrap_or(0)
            });
            version.status_replicas() == 0 && version.stored_size == 0 && version.size == 0 && seen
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
}

/// Sets an annotation; whether that changed anything.
fn annotate(object: &mut Value, name: &str, value: &str) -> bool {
    if object["metadata"]["annotations"][name] == value {
        return false;
    }
    let metadata = ensure_map(&mut object["metadata"]);
    if !metadata.get("annotations").is_some_and(Value::is_object) {
        metadata.insert("annotations".into(), json!({}));
    }
    metadata["annotations"][name] = json!(value);
    true
}
