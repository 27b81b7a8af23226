//! A Deployment's ReplicaSets: finding or creating the one for the current template, numbering revisions, and writing new sizes.

use super::template::{HASH_LABEL, Template};
use super::written::Written;
use super::{Rollout, annotate, status};
use crate::controllers::deployment::sizes::{Counts, Sized};
use crate::runtime::change::{Write, controller_reference};
use crate::world::{CachedObject, TypedView, World, resource};
use eventstore::{Key, Time};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use types::json::ensure_map;
use types::json::or_default;
use types::k8s_openapi::api::apps::v1::ReplicaSetStatus;

pub const REVISION: &str = "deployment.kubernetes.io/revision";
pub const REVISION_HISTORY: &str = "deployment.kubernetes.io/revision-history";
pub const DESIRED: &str = "deployment.kubernetes.io/desired-replicas";
pub const MAX: &str = "deployment.kubernetes.io/max-replicas";

/// A Deployment's annotations that its ReplicaSets do not get.
const NOT_COPIED: [&str; 6] = [
    "kubectl.kubernetes.io/last-applied-configuration",
    REVISION,
    REVISION_HISTORY,
    DESIRED,
    MAX,
    "deprecated.deployment.rollback.to",
];

/// How long the list of a version's earlier numbers may grow, in letters.
const MAX_HISTORY: usize = 2000;

/// A ReplicaSet of the Deployment, as it was read and as it is to be.
#[derive(Clone, Debug)]
pub struct Version {
    /// None: it is made by this decision.
    pub cached: Option<Arc<CachedObject>>,
    pub key: Key,
    /// `spec.replicas` as it was read; 0 for a new one.
    pub stored_size: i64,
    pub min_ready_s: i64,
    pub status: ReplicaSetStatus,
    /// Its template is the Deployment's.
    pub current: bool,
    pub(super) written: Written,
    /// Its number in the Deployment's history; 0: it has none.
    pub revision: i64,
    /// `spec.replicas` as it is to be.
    pub size: i64,
    /// How many pods it has that are neither finished nor being deleted.
    pub pods: i64,
    /// How many of its pods are available, by the least favourable of what is known.
    pub available: i64,
    pub made_at: Time,
}

impl Version {
    pub fn resized(&self) -> bool {
        self.cached.is_none() || self.size != self.stored_size
    }

    pub fn status_replicas(&self) -> i64 {
        self.status.replicas.into()
    }

    pub fn status_available(&self) -> i64 {
        self.status.available_replicas.unwrap_or(0).into()
    }

    pub fn counts(&self) -> Counts {
        Counts {
            size: self.size,
            pods: self.pods,
            available: self.available.min(self.size),
        }
    }
}

/// The counters of a ReplicaSet. A decision reads every revision that is kept, so it skips their templates and metadata.
#[derive(Deserialize)]
struct Counters {
    spec: SpecCounters,
    #[serde(default, deserialize_with = "or_default")]
    status: ReplicaSetStatus,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SpecCounters {
    replicas: Option<i64>,
    min_ready_seconds: Option<i64>,
}

/// The version of the template (the oldest, should there be several), and the others, oldest first.
pub fn split(
    world: &World,
    template: &Template,
    held: &[Arc<CachedObject>],
    now: Time,
) -> (Option<Version>, Vec<Version>) {
    let mut versions: Vec<Version> = held
        .iter()
        .filter_map(|cached| read(world, cached, template.is_in(cached), now))
        .collect();
    versions.sort_by(|left, right| (left.made_at, &left.key).cmp(&(right.made_at, &right.key)));
    let new = versions
        .iter()
        .position(|version| version.current)
        .map(|index| versions.remove(index));
    (new, versions)
}

fn read(world: &World, cached: &Arc<CachedObject>, current: bool, now: Time) -> Option<Version> {
    let Counters { spec, status } = cached.decode(|json| serde_json::from_slice(json)).ok()?;
    let (size, min_ready_s) = (
        spec.replicas.unwrap_or(1),
        spec.min_ready_seconds.unwrap_or(0),
    );
    let written = Written::read(cached);
    let active: Vec<bool> = world
        .controlled(cached.object.uid(), resource::PODS)
        .filter_map(|pod| match &pod.view {
            TypedView::Pod(view) if view.active(pod) => Some((pod, view)),
            _ => None,
        })
        .map(|(pod, view)| view.available(world, pod, min_ready_s, now).is_ok())
        .collect();
    let available = active.iter().filter(|available| **available).count() as i64;
    Some(Version {
        key: cached.object.key.clone(),
        revision: written.number(REVISION).unwrap_or(0),
        size,
        pods: active.len() as i64,
        // Its status may be older than its pods, and its pods may be more than it is about to keep: the least of all three.
        available: size
            .min(status.available_replicas.unwrap_or(0).into())
            .min(available),
        made_at: cached.object.stamps.created,
        stored_size: size,
        min_ready_s,
        status,
        current,
        cached: Some(cached.clone()),
        written,
    })
}

pub fn sized(version: &Version) -> Sized {
    Sized {
        counts: Counts {
            size: version.size,
            pods: version.pods,
            available: version.available,
        },
        age: version.made_at.ms(),
        max_then: version.written.number(MAX),
        desired_then: version.written.number(DESIRED),
    }
}

/// Brings the new version's number and annotations up to date, if there is one.
pub fn adopt_revision(rollout: &mut Rollout) {
    let next = 1 + rollout
        .old
        .iter()
        .map(|version| version.revision)
        .max()
        .unwrap_or(0);
    let min_ready_s = rollout.min_ready_s();
    let Some(new) = &mut rollout.new else { return };
    let is_rollback = (1..next).contains(&new.revision);
    describe(new, rollout.cached, next);
    if new.min_ready_s != min_ready_s {
        set_min_ready(new.written.change(), min_ready_s);
    }
    let revision = new.revision;
    let name = new.key.name.clone();
    annotate(&mut rollout.object, REVISION, &revision.to_string());
    if is_rollback {
        status::rolled_back(rollout, &name);
    }
    status::found(rollout, &name);
}

/// The version of the template, made if there is none: with size 0, for its growth is decided apart.
pub fn find_or_make(rollout: &mut Rollout) {
    if rollout.new.is_some() {
        adopt_revision(rollout);
        return;
    }
    let next = 1 + rollout
        .old
        .iter()
        .map(|version| version.revision)
        .max()
        .unwrap_or(0);
    let collisions = rollout.before["status"]["collisionCount"].as_i64();
    let hash = rollout.template_hash.clone();
    let owner = &rollout.cached.object.key;
    let key = Key::new(
        resource::REPLICA_SETS,
        owner.namespace.clone(),
        format!("{}-{hash}", owner.name),
    );
    if rollout.world.get(&key).is_some() {
        // The name is taken by something that is not this template's: count the collision, and the hash comes out another.
        let collisions = collisions.unwrap_or(0) + 1;
        ensure_map(&mut rollout.object["status"])
            .insert("collisionCount".into(), json!(collisions));
        return;
    }
    let mut version = Version {
        cached: None,
        stored_size: 0,
        min_ready_s: 0,
        status: ReplicaSetStatus::default(),
        current: true,
        written: Written::made(object(rollout, &key, &hash)),
        key: key.clone(),
        revision: 0,
        size: 0,
        pods: 0,
        available: 0,
        made_at: rollout.now,
    };
    describe(&mut version, rollout.cached, next);
    rollout.new = Some(version);
    annotate(&mut rollout.object, REVISION, &next.to_string());
    status::made(rollout, &key.name);
}

fn object(rollout: &Rollout, key: &Key, hash: &str) -> Value {
    let (owner, written) = (rollout.cached, &rollout.before);
    let mut template = written["spec"]["template"].clone();
    ensure_map(&mut template["metadata"]["labels"]).insert(HASH_LABEL.into(), json!(hash));
    let mut selector = written["spec"]["selector"].clone();
    ensure_map(&mut selector["matchLabels"]).insert(HASH_LABEL.into(), json!(hash));
    let mut spec = json!({ "replicas": 0, "selector": selector, "template": template });
    set_min_ready_in(&mut spec, rollout.min_ready_s());
    json!({
        "kind": "ReplicaSet", "apiVersion": "apps/v1",
        "metadata": {
            "name": &*key.name, "namespace": &*key.namespace, "generation": 1,
            "labels": spec["template"]["metadata"]["labels"].clone(),
            "ownerReferences": [controller_reference(owner)],
        },
        "spec": spec,
        "status": { "replicas": 0 },
    })
}

fn set_min_ready(object: &mut Value, seconds: i64) {
    set_min_ready_in(&mut object["spec"], seconds);
}

fn set_min_ready_in(spec: &mut Value, seconds: i64) {
    if let Some(spec) = spec.as_object_mut() {
        types::json::set_unless_zero(spec, "minReadySeconds", seconds);
    }
}

/// Copies the Deployment's annotations, and numbers the version; an earlier number goes into its history.
fn describe(version: &mut Version, owner: &CachedObject, next: i64) {
    for (name, value) in &owner.meta.annotations {
        if !NOT_COPIED.contains(&&**name) {
            version.written.annotate(name, value);
        }
    }
    if version.revision >= next {
        return;
    }
    if version.revision > 0 && version.cached.is_some() {
        let history = version.written.annotation(REVISION_HISTORY);
        let history = history.unwrap_or("");
        let mut numbers: Vec<String> = history
            .split(',')
            .filter(|number| !number.is_empty())
            .map(str::to_owned)
            .collect();
        numbers.push(version.revision.to_string());
        while numbers.join(",").len() > MAX_HISTORY {
            numbers.remove(0);
        }
        version
            .written
            .annotate(REVISION_HISTORY, &numbers.join(","));
    }
    version.revision = next;
    version.written.annotate(REVISION, &next.to_string());
}

/// The write that brings a version to its new size and annotations; None when it is so already.
pub fn write(rollout: &Rollout, version: &Version) -> Option<Write> {
    let budget = rollout.budget;
    let mut written = version.written.clone();

    // A later proportional scaling divides by these numbers, so a new `maxSurge` alone must not change them.
    let is_in_use = version.size > 0 || version.current;
    let is_sized_anew =
        written.number(DESIRED) != Some(budget.replicas) || rollout.shares_while_paused();
    if version.resized() || (is_in_use && is_sized_anew) {
        written.annotate(DESIRED, &budget.replicas.to_string());
        let most = budget.replicas + budget.max_surge;
        written.annotate(MAX, &most.to_string());
    }
    if version.resized() {
        written.change()["spec"]["replicas"] = json!(version.size);
    }
    written.into_write(&version.key)
}
