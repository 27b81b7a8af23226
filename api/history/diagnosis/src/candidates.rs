//! The changes that may be behind a fault: the fields of all that an object depends on which differ between its last good state and
//! the onset, each with the change that last set it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use eventstore::{Envelope, Folded, Intent, Key};
use past::{Version, diff};
use protocol::{ChangeType, FieldChange, UnseenReason};
use serde_json::Value;

use crate::graph::{self, Edge, Relation, facts};
use crate::health::defects;
use crate::onset::RECENT_MS;
use crate::resources::{CONFIG_MAPS, NAMESPACES, NODES, PODS, SECRETS, SERVICE_ACCOUNTS};
use crate::scene::Scene;
use crate::stage::{Stage, Stages, overlap};
use crate::walk::{Hop, MAX_OBJECTS};
use crate::{fields, outsiders};

/// Of one object, before the onset and again after it.
const MAX_EDITS: usize = 32;
const MAX_UNLIKELY_EDITS: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timing {
    /// It came shortly before the onset, and the object has worked since.
    Tested,
    Untested,
    /// It came after the onset.
    Later,
}

#[derive(Clone)]
pub struct Candidate {
    pub version: Version,
    /// The change's event, or the user's request that led to a controller's deletion.
    pub event: Arc<Envelope>,
    pub objects: Folded,
    pub change: ChangeType,
    /// The fields that can matter, and the others.
    pub lines: Vec<FieldChange>,
    pub other_lines: Vec<FieldChange>,
    /// None of its fields usually matters for this fault. `lines` then has them all.
    pub is_unlikely: bool,
    pub timing: Timing,
    pub dependency: Dependency,
    /// A request of the account concerned that the API has refused since.
    pub denial: Option<String>,
}

/// How the object with the fault depends on another.
#[derive(Clone)]
pub struct Dependency {
    /// The last edge. None for the object itself.
    pub relation: Option<Relation>,
    /// It belongs to another program, which this one calls.
    pub is_remote: bool,
    pub is_refuser: bool,
    /// It is cluster-scoped, and so may be a rule of the webhook or the policy that refuses. Only its name in the refusal shows that.
    pub may_be_rule: bool,
    /// The account that it is, or gives rights to.
    pub account: Option<Key>,
    stages: Stages,
    keys: Vec<String>,
}

impl Dependency {
    fn own(stages: Stages) -> Self {
        Self {
            relation: None,
            is_remote: false,
            is_refuser: false,
            may_be_rule: false,
            account: None,
            stages,
            keys: Vec::new(),
        }
    }
}

impl Candidate {
    /// What a mirror found after a gap may be the work of several users, so only the fields that can matter are tried and undone. Empty
    /// for the whole change.
    pub fn only_fields(&self) -> Vec<String> {
        let is_found = matches!(self.event.intent, eventstore::Intent::Listed { .. });
        let lines = self
            .lines
            .iter()
            .filter(|_| is_found && self.change == ChangeType::Updated);
        lines.map(|line| line.path.clone()).collect()
    }

    pub fn key(&self) -> &Key {
        &self.version.record.key
    }

    pub fn is_restart(&self) -> bool {
        !self.lines.is_empty() && self.lines.iter().all(fields::is_restart)
    }

    pub fn sets_own_spec(&self) -> bool {
        self.is_own() && self.lines.iter().any(|it| it.path.starts_with("spec."))
    }

    /// Whether a user has changed the failing object since the onset. An answer never leaves that out.
    pub fn is_own_later(&self) -> bool {
        self.timing == Timing::Later && self.is_own() && self.event.actor.is_user()
    }

    pub fn is_own(&self) -> bool {
        matches!(self.dependency.relation, None | Some(Relation::OwnedBy))
            && !self.dependency.is_remote
    }
}

/// Revisions, in this order.
#[derive(Clone, Copy)]
struct Window {
    start: u64,
    tested: u64,
    onset: u64,
}

pub fn of(scene: Scene, hop: &Hop) -> Vec<Candidate> {
    let records = scene.reader.records;
    let recent = records.revision_at(hop.onset.time(scene).plus_ms(-RECENT_MS));
    let tested = hop
        .onset
        .tested
        .unwrap_or(if hop.onset.or_earlier { 0 } else { recent });
    let window = Window {
        start: if hop.is_deleted() {
            tested
        } else {
            tested.min(recent)
        },
        tested,
        onset: hop.onset.revision(scene),
    };
    let mut found = Vec::new();
    for (key, dependency) in dependencies(scene, hop, window) {
        // What has refused a workload from its beginning can be of any age.
        let window = if dependency.is_refuser && hop.onset.tested.is_none() {
            Window {
                start: 0,
                tested: 0,
                ..window
            }
        } else {
            window
        };
        if window.start + 1 < scene.reader.past.horizon(&key.resource) {
            scene.reader.miss_pruned(&key);
        }
        let mut changes = of_object(scene, &key, &dependency, window);
        if dependency.may_be_rule {
            changes.retain(|it| it.event.actor.is_user() && !it.version.is_by_service_account());
        }
        found.extend(changes);
    }
    found
}

/// A change of an object that nothing is known to depend on.
pub fn unrelated(scene: Scene, version: Version) -> Option<Candidate> {
    read(
        scene,
        version,
        &Dependency::own(Stage::ALL),
        Timing::Untested,
    )
}

/// If pods lack room in a quota or on the nodes: the workloads that have taken some since the last good state.
fn consumers(scene: Scene, hop: &Hop) -> Option<Vec<Edge>> {
    let fault = hop.fault.as_ref()?;
    let reason = fault.reason.as_deref()?;
    let namespace = match &fault.refused_by {
        Some(refuser) if refuser.resource == types::quota::QUOTAS => &*refuser.namespace,
        None if fault.stage == Stage::Scheduling
            && ["Insufficient ", "Too many pods"]
                .iter()
                .any(|it| reason.contains(it)) =>
        {
            ""
        }
        _ => return None,
    };
    let tested = hop.onset.tested?;
    let event = scene.reader.past.event(tested).ok()??;
    Some(facts::consumers(scene, namespace, event.time))
}

/// By the edges of the present, and by those from before the onset.
fn dependencies(scene: Scene, hop: &Hop, window: Window) -> BTreeMap<Key, Dependency> {
    let is_cut_off = || {
        hop.object.as_ref().is_some_and(|it| {
            defects::of(scene, it, &[Stage::Connection])
                .iter()
                .any(|it| it.stage == Stage::Connection)
        })
    };
    let stages = match hop.stages() {
        _ if hop.fault.is_none() => Stage::ALL,
        [Stage::Runtime] if is_cut_off() || !hop.cut_bare_names(scene).is_empty() => {
            &[Stage::Runtime, Stage::Connection]
        }
        stages => stages,
    };
    let own = Dependency::own(stages);
    let mut found = BTreeMap::from([(hop.key.clone(), own.clone())]);
    let mut queue = VecDeque::from_iter((!hop.is_deleted()).then(|| (hop.key.clone(), own)));
    let refuser = hop.fault.as_ref().and_then(|it| it.refused_by.as_ref());
    let created = || {
        hop.object.as_ref().and_then(|it| {
            scene
                .reader
                .changes(it.key(), window.start, scene.at)
                .find(|it| it.record.before == 0)
        })
    };
    let before = hop
        .onset
        .tested
        .or_else(|| Some(created()?.event.last))
        .unwrap_or(window.start)
        .max(scene.reader.past.horizon(PODS));
    let moments =
        std::collections::BTreeSet::from([before, hop.onset.good.unwrap_or(before), scene.at]);
    while let Some((key, from)) = queue.pop_front() {
        if found.len() > MAX_OBJECTS || !scene.reader.has_time() {
            scene
                .reader
                .miss(&UnseenReason::Limit, "more distant dependencies");
            break;
        }
        let mut edges = Vec::from_iter(
            refuser
                .filter(|_| key == hop.key)
                .map(|it| Edge::new(Relation::GovernedBy, it.clone())),
        );
        for then in moments
            .iter()
            .rev()
            .filter(|at| **at > 0)
            .map(|at| scene.earlier(*at))
        {
            let Some(object) = then.get(&key) else {
                continue;
            };
            edges.extend(graph::edges(then, &object, from.stages));
            if from.stages == [Stage::Scheduling]
                && Some(then.at) == hop.onset.good
                && crate::resources::has_pod_spec(&key.resource)
            {
                edges.extend(facts::preemptor(scene, then, &object));
            }
        }
        if key == hop.key {
            edges.extend(consumers(scene, hop).into_iter().flatten());
        }
        for Edge {
            to, relation, keys, ..
        } in edges
        {
            if let Some(known) = found.get_mut(&to) {
                if keys.is_empty() || known.keys.is_empty() {
                    known.keys.clear()
                } else {
                    known.keys.extend(keys)
                }
                continue;
            }
            let next = Dependency {
                relation: Some(relation),
                is_remote: from.is_remote || relation == Relation::Calls,
                is_refuser: Some(&to) == refuser
                    || (from.is_refuser && relation == Relation::GovernedBy),
                may_be_rule: false,
                account: if to.resource == SERVICE_ACCOUNTS {
                    Some(to.clone())
                } else {
                    from.account
                        .clone()
                        .filter(|_| relation == Relation::GrantedBy)
                },
                stages: relation.onward(from.stages),
                keys,
            };
            found.insert(to.clone(), next.clone());
            // What the other workloads of its Service or its quota depend on is no dependency.
            if !matches!(relation, Relation::SelectedBy | Relation::SharesRoomWith) {
                queue.push_back((to, next));
            }
        }
    }

    for (key, dependency) in without_edges(scene, hop, stages, window.start) {
        found.entry(key).or_insert(dependency);
    }
    found
}

/// The dependencies that `outsiders` finds. A rule counts only if it was written after the revision `start`.
fn without_edges(scene: Scene, hop: &Hop, stages: Stages, start: u64) -> Vec<(Key, Dependency)> {
    let governor = |may_be_rule| Dependency {
        relation: Some(Relation::GovernedBy),
        may_be_rule,
        ..Dependency::own(stages)
    };

    let targeting = outsiders::targeting(scene, hop).into_iter();
    let rules = outsiders::possible_rules(scene, hop, start).into_iter();
    targeting
        .map(|key| (key, governor(false)))
        .chain(rules.map(|key| (key, governor(true))))
        .collect()
}

fn of_object(scene: Scene, key: &Key, dependency: &Dependency, window: Window) -> Vec<Candidate> {
    let is_edit = |it: &Version| {
        !matches!(it.event.intent, Intent::Bind { .. })
            && (it.is_edit() || !it.is_alive() || matches!(it.event.intent, Intent::Scale { .. }))
    };
    let mut found = Vec::new();
    for (timing, after, to) in [
        (Timing::Later, window.onset, scene.at),
        (Timing::Untested, window.tested, window.onset),
        (
            Timing::Tested,
            window.start,
            window.tested.min(window.onset),
        ),
    ] {
        let edits = scene.reader.changes(key, after, to).filter(is_edit);
        let mut unlikely = 0;
        let mut edits = edits
            .filter_map(|it| read(scene, it, dependency, timing))
            .filter(|it| {
                unlikely += usize::from(it.is_unlikely);
                !it.is_unlikely || it.is_own_later() || unlikely <= MAX_UNLIKELY_EDITS
            });
        for mut candidate in edits.by_ref().take(MAX_EDITS) {
            if timing == Timing::Later || still_stands(scene, &mut candidate, after, window.onset) {
                candidate.denial = dependency
                    .account
                    .as_ref()
                    .and_then(|it| facts::denial(scene, it, candidate.event.last));
                found.push(candidate);
            }
        }
        if edits.next().is_some() {
            scene
                .reader
                .miss(&UnseenReason::Limit, format!("earlier changes of {key}"));
        }
    }
    found
}

/// None if it has no effect on what exists or is asked for.
fn read(
    scene: Scene,
    version: Version,
    dependency: &Dependency,
    timing: Timing,
) -> Option<Candidate> {
    let (reader, key) = (scene.reader, &version.record.key);
    if version.is_baseline() {
        reader.miss(
            &UnseenReason::Gap,
            "changes from before the recording began",
        );
        return None;
    }
    let objects = reader.retained(key, reader.past.change(&version.record))?;
    let (mut event, mut lines, mut other_lines) = (version.event.clone(), Vec::new(), Vec::new());
    let mut is_unlikely = false;
    let change = match (
        objects
            .before
            .as_ref()
            .is_some_and(|it| !it.is_terminating()),
        version.is_alive(),
    ) {
        (false, false) => return None,
        (false, true)
            if timing == Timing::Tested || [NAMESPACES, NODES].contains(&&*key.resource) =>
        {
            return None;
        }
        (false, true) => ChangeType::Created,
        (true, false) => {
            event = reader
                .retained(key, reader.records.requested_by(&version))
                .flatten()
                .map_or(event, Arc::new);
            ChangeType::Deleted
        }
        (true, true) => {
            let (before, after) = reader.records.masked(&objects);
            let is_read = |line: &FieldChange| {
                dependency.keys.is_empty()
                    || fields::name(line)
                        .is_none_or(|name| dependency.keys.iter().any(|it| it == name))
            };
            (lines, other_lines) = differences(scene, key, &before, &after)
                .into_iter()
                .partition(|it| {
                    overlap(fields::stages(&key.resource, it), dependency.stages) && is_read(it)
                });
            other_lines.retain(|it| {
                let is_bookkeeping = it.path == "metadata.generation"
                    || it.path.contains("last-applied-configuration");
                !is_bookkeeping
                    && (lines.is_empty() || !it.path.starts_with("metadata.annotations"))
            });
            is_unlikely = lines.is_empty();
            if is_unlikely {
                lines = std::mem::take(&mut other_lines);
            }
            (!lines.is_empty()).then_some(ChangeType::Updated)?
        }
    };
    Some(Candidate {
        version,
        event,
        objects,
        change,
        lines,
        other_lines,
        is_unlikely,
        timing,
        dependency: dependency.clone(),
        denial: None,
    })
}

/// The first and the last key of a ConfigMap or a Secret are named like any other.
fn differences(scene: Scene, key: &Key, before: &Value, after: &Value) -> Vec<FieldChange> {
    let [before, after] = [before, after].map(|side| {
        let mut side = std::borrow::Cow::Borrowed(side);
        if [CONFIG_MAPS, SECRETS].contains(&&*key.resource) && side["data"].is_null() {
            side.to_mut()["data"] = serde_json::json!({});
        }
        side
    });
    diff::of_kind(
        scene.reader.records.catalog().by_resource(&key.resource),
        &before,
        &after,
    )
}

/// Drops the fields that were set again before the onset, and those that have their good values again although the fault lasts.
fn still_stands(scene: Scene, candidate: &mut Candidate, good: u64, onset: u64) -> bool {
    let key = &candidate.key().clone();
    let now = scene.get(key).filter(|it| !it.stored.is_terminating());
    let is_same = now
        .as_ref()
        .is_some_and(|it| it.stored.uid() == candidate.version.record.uid);
    match (
        &candidate.change,
        now,
        &candidate.objects.before,
        &candidate.objects.after,
    ) {
        (ChangeType::Deleted, ..) => !is_same,
        // Comparing a Secret's versions would let its writer test guesses of an earlier value.
        (ChangeType::Updated, Some(now), Some(before), Some(after)) if key.resource != SECRETS => {
            let first = (good >= scene.reader.past.horizon(&key.resource).max(1))
                .then(|| scene.earlier(good).get(key))
                .flatten();
            let lasting = differences(
                scene,
                key,
                &first.unwrap_or_else(|| scene.reader.decode(before.clone())),
                &now,
            );
            let replaced = scene
                .earlier(onset)
                .get(key)
                .map_or_default(|it| differences(scene, key, &after.to_value(), &it));
            let stands = |line: &FieldChange| {
                lasting
                    .iter()
                    .any(|it| fields::overlap(fields::path(it), fields::path(line)))
                    && replaced
                        .iter()
                        .all(|it| fields::path(it) != fields::path(line))
            };
            candidate
                .other_lines
                .extend(candidate.lines.extract_if(.., |it| !stands(it)));
            !candidate.lines.is_empty()
        }
        // A pod keeps what a webhook did to it.
        _ => is_same || candidate.dependency.relation == Some(Relation::MutatedBy),
    }
}
