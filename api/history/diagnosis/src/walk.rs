//! Follows a fault along the graph to the dependency that failed first.

use std::collections::{BTreeMap, BTreeSet};

use eventstore::Key;
use protocol::{Health, HealthState, UnseenReason};

use crate::graph::{self, Edge, Relation, Spread};
use crate::health::{self, Defect, Fault, Source, defects, pods};
use crate::object::Decoded;
use crate::onset::Onset;
use crate::replaced_claims::{self, Predecessor};
use crate::resources::{CLAIMS, NODES, SERVICES, has_pod_spec};
use crate::scene::Scene;
use crate::stage::{Stage, Stages};
use crate::{node_disks, state};

/// The objects that one walk visits.
pub const MAX_OBJECTS: usize = 300;
const MAX_HOPS: usize = 24;
pub const MAX_BRANCHES: usize = 8;
/// Probes can report a dependency's failure this much later than its client's.
const LAG_MS: i64 = 60_000;
/// A program that fails for lack of its data does so within this time of the replacement of its claim.
const REPLACEMENT_MS: i64 = 15 * 60_000;
/// A doubtful defect counts for this long.
const DOUBT_MS: i64 = 86_400_000;

/// One object on a path.
#[derive(Clone)]
pub struct Hop {
    pub key: Key,
    /// None if it is gone.
    pub object: Option<Decoded>,
    pub state: HealthState,
    pub fault: Option<Fault>,
    pub onset: Onset,
    /// From the hop before.
    pub relation: Option<Relation>,
    pub is_inferred: bool,
    /// If its fault is that it replaces another claim.
    pub predecessor: Option<Predecessor>,
}

impl Hop {
    pub fn of(scene: Scene, key: &Key) -> Self {
        let object = scene.get(key);
        let deleted = |text: &str| {
            Some((
                Fault::new((Health::Down, text.to_owned()), Source::Deletion),
                Onset::at(scene.reader.deletion(key, scene.at)?.event),
            ))
        };
        let found = match &object {
            None if scene.lacks(key) => deleted("it was deleted"),
            None => None,
            Some(claim) if key.resource == CLAIMS && claim.stored.is_terminating() => {
                deleted("it is being deleted")
            }
            Some(object) => examine(scene, object),
        };
        let (fault, onset) = found.unzip();
        let onset = onset.unwrap_or_default();
        let state = match (&object, &fault) {
            (Some(object), Some(fault)) => state::with_fault(scene, object, fault, &onset),
            (Some(object), None) => state::without_fault(scene, object),
            (None, Some(_)) => HealthState::Failed,
            (None, None) => HealthState::Unknown,
        };
        Self {
            key: key.clone(),
            object,
            state,
            fault,
            onset,
            relation: None,
            is_inferred: false,
            predecessor: None,
        }
    }

    /// A claim without another fault is at risk if it replaces one whose volume still exists.
    #[must_use]
    pub fn or_replaced(self, scene: Scene) -> Self {
        let claim = self.object.as_ref().filter(|_| self.fault.is_none());
        let Some(predecessor) = claim.and_then(|it| Predecessor::of(scene, it)) else {
            return self;
        };
        Self {
            state: HealthState::AtRisk,
            fault: Some(predecessor.fault()),
            onset: Onset::at(predecessor.since.clone()),
            predecessor: Some(predecessor),
            ..self
        }
    }

    /// A workload whose pods report nothing may fail anywhere.
    pub fn stages(&self) -> Stages {
        match &self.fault {
            Some(fault) if fault.stage == Stage::Status && has_pod_spec(&self.key.resource) => {
                Stage::ALL
            }
            Some(fault) => fault.stage.alone(),
            None => &[Stage::Runtime, Stage::Status],
        }
    }

    /// The Services that its failing program names by a bare word, and has lost the way to since it last worked.
    pub fn cut_bare_names(&self, scene: Scene) -> Vec<Defect> {
        let is_running = self
            .fault
            .as_ref()
            .is_some_and(|it| it.stage == Stage::Runtime);
        let (Some(object), true) = (&self.object, is_running) else {
            return Vec::new();
        };
        let mut cut = defects::of_bare_names(scene, object);
        if cut.is_empty() {
            return cut;
        }

        let then = scene.earlier(self.onset.tested.or(self.onset.good).unwrap_or(scene.at));
        let known = defects::of_bare_names(then, &then.get(&self.key).unwrap_or(object.clone()));
        cut.retain(|it| !known.iter().any(|old| old.is_like(it)));
        cut
    }

    pub fn is_down(&self) -> bool {
        self.fault
            .as_ref()
            .is_some_and(|it| it.health == Health::Down)
    }

    pub fn is_deleted(&self) -> bool {
        self.fault
            .as_ref()
            .is_some_and(|it| it.source == Source::Deletion)
    }
}

fn examine(scene: Scene, object: &Decoded) -> Option<(Fault, Onset)> {
    if let Some(mut fault) = health::reported(scene, object) {
        let explains = |it: &Defect| match fault.stage {
            Stage::Status => !it.is_doubtful,
            _ => it.since.is_some(),
        };
        let stages = match fault.stage {
            Stage::Status => Stage::ALL,
            stage => stage.alone(),
        };
        if matches!(fault.stage, Stage::Status | Stage::Runtime)
            && let Some(defect) = defects::of(scene, object, stages)
                .into_iter()
                .find(explains)
        {
            fault.reason = Some(fault.reason.map_or_default(|it| it + "; ") + &defect.text);
        }
        let onset = Onset::of(scene, object, &fault);
        return Some((fault, onset));
    }
    if let Some(found) = node_disks::claim_fault(scene, object) {
        return Some(found);
    }
    defects::of(scene, object, Stage::ALL)
        .into_iter()
        .find_map(|defect| {
            let health = if has_pod_spec(object.resource()) || object.resource() == NODES {
                Health::Degraded
            } else {
                Health::Down
            };
            let fault = Fault {
                stage: defect.stage,
                ..Fault::new(
                    (health, defect.text.clone()),
                    Source::Defect(defect.clone()),
                )
            };
            let onset = Onset::of(scene, object, &fault);
            let is_new = onset.good.is_some() && scene.time.since_ms(onset.time(scene)) < DOUBT_MS;
            (is_new || !defect.is_doubtful).then_some((fault, onset))
        })
}

pub struct Walk {
    /// From the start to the root.
    pub path: Vec<Hop>,
    /// The other failing dependencies, each from the hop at which it branches off.
    pub branches: Vec<Vec<Hop>>,
}

impl Walk {
    pub fn root(&self) -> &Hop {
        &self.path[self.path.len() - 1]
    }
}

/// Remembers each object's health, for many walks in one scene.
pub struct Walker<'a> {
    scene: Scene<'a>,
    known: BTreeMap<Key, Hop>,
    visited: BTreeSet<Key>,
    /// From the start to the hop whose dependencies are being visited.
    trail: Vec<Key>,
    branches: Vec<Vec<Hop>>,
    finds_replaced_claims: bool,
}

impl<'a> Walker<'a> {
    pub fn new(scene: Scene<'a>) -> Self {
        Self {
            scene,
            known: BTreeMap::new(),
            visited: BTreeSet::new(),
            trail: Vec::new(),
            branches: Vec::new(),
            finds_replaced_claims: true,
        }
    }

    /// For a search of failures. A replaced claim may be meant, so it is none.
    pub fn without_replaced_claims(scene: Scene<'a>) -> Self {
        Self {
            finds_replaced_claims: false,
            ..Self::new(scene)
        }
    }

    pub fn hop(&mut self, key: &Key) -> Hop {
        if self.known.len() > MAX_OBJECTS {
            self.known.clear();
        }
        let examine = || {
            let hop = Hop::of(self.scene, key);
            if self.finds_replaced_claims {
                return hop.or_replaced(self.scene);
            }
            hop
        };
        self.known
            .entry(key.clone())
            .or_insert_with(examine)
            .clone()
    }

    pub fn walk(&mut self, start: Hop) -> Walk {
        self.visited = [start.key.clone()].into();
        let rest = self.beyond(&start, &start, 1);
        Walk {
            path: [start].into_iter().chain(rest).collect(),
            branches: std::mem::take(&mut self.branches),
        }
    }

    fn branch_off(&mut self, from: &Hop, path: Vec<Hop>) {
        if self.branches.len() < MAX_BRANCHES {
            self.branches
                .push([from.clone()].into_iter().chain(path).collect());
        } else {
            self.scene
                .reader
                .miss(&UnseenReason::Limit, "more failing dependencies");
        }
    }

    /// The graph has a running workload's claims at no stage, so these are added here.
    fn replaced_claims(&mut self, from: &Hop) -> Vec<(Edge, Spread)> {
        let workload = from.object.as_ref().filter(|_| self.finds_replaced_claims);
        let mut claims = workload.map_or_default(|it| replaced_claims::of_workload(self.scene, it));
        // One with another fault keeps the graph's edge.
        claims.retain(|it| self.hop(it).predecessor.is_some());

        let edges = claims.into_iter().map(|to| Edge::new(Relation::Uses, to));
        edges.map(|it| (it, Spread::Inferred)).collect()
    }

    /// `victim` is the last hop with a fault, which the rest must explain.
    fn beyond(&mut self, from: &Hop, victim: &Hop, depth: usize) -> Vec<Hop> {
        let (scene, mut paths) = (self.scene, Vec::new());
        let edges = [self.replaced_claims(from), leads(scene, from)];
        self.trail.push(from.key.clone());
        for (edge, spread) in edges.into_iter().flatten() {
            if self.visited.len() >= MAX_OBJECTS || depth >= MAX_HOPS || !scene.reader.has_time() {
                scene
                    .reader
                    .miss(&UnseenReason::Limit, "more distant dependencies");
                break;
            }
            if !self.visited.insert(edge.to.clone()) {
                continue;
            }
            let is_inferred = spread == Spread::Inferred || from.fault.is_none();
            let mut next = Hop {
                relation: Some(edge.relation),
                is_inferred,
                ..self.hop(&edge.to)
            };
            let is_reported = next
                .fault
                .as_ref()
                .is_some_and(|it| it.source == Source::Status);
            let is_replaced = next.predecessor.is_some();
            let is_enough = next.is_down()
                || is_replaced
                || node_disks::keeps_pod_off(from, &next)
                || (!is_inferred
                    && !from.is_down()
                    && is_reported
                    && edge.relation == Relation::Selects);
            // A container that has recovered from a restart explains no failure.
            let works = is_reported
                && next.state == HealthState::AtRisk
                && has_pod_spec(&next.key.resource);
            if !is_enough
                || works
                || next
                    .object
                    .as_ref()
                    .is_some_and(|it| health::is_idle(scene, it))
            {
                (next.fault, next.onset) = (
                    None,
                    Onset {
                        good: victim.onset.good,
                        ..Onset::default()
                    },
                );
                // A Service's own fault is not explained by what its healthy pods call.
                if edge.relation == Relation::Selects && from.fault.is_some()
                    || edge.relation == Relation::Scales
                {
                    continue;
                }
            }
            let rest = self.beyond(
                &next,
                if next.fault.is_some() { &next } else { victim },
                depth + 1,
            );
            let path = Vec::from_iter([next].into_iter().chain(rest));
            match path[0].fault {
                None if path.len() == 1 => {}
                Some(_) if is_replaced && may_lack_data(scene, victim, &path[0]) => {
                    paths.push(path)
                }
                Some(_) if is_replaced => self.branch_off(from, path),
                Some(_) if is_inferred && !is_in_time(scene, victim, &path, &self.trail) => {
                    self.branch_off(from, path)
                }
                _ => paths.push(path),
            }
        }
        self.trail.pop();

        paths.sort_by_cached_key(|path| {
            let is_guess = path[0].is_inferred || path[0].fault.is_none();
            let onset = path.iter().map(|it| it.onset.revision(scene)).min();
            let is_replaced = path.iter().any(|it| it.predecessor.is_some());
            let may_be_unneeded = has_started_since(scene, victim, path);
            (is_replaced, is_guess, may_be_unneeded, onset)
        });
        let mut paths = paths.into_iter();
        let first = paths.next().unwrap_or_default();
        paths.for_each(|path| self.branch_off(from, path));
        first
    }
}

/// Whether a replaced claim can be the root. Such a state may last for days, and explains only a program that failed right away.
fn may_lack_data(scene: Scene, victim: &Hop, claim: &Hop) -> bool {
    let Some(fault) = &victim.fault else {
        return true;
    };

    let is_program = fault.stage == Stage::Runtime || !has_pod_spec(&victim.key.resource);
    let has_worked_since = victim.onset.tested > Some(claim.onset.revision(scene));
    let apart_ms = victim.onset.time(scene).since_ms(claim.onset.time(scene));
    is_program && !has_worked_since && apart_ms.abs() <= REPLACEMENT_MS
}

/// Whether a healthy workload's newest pod has started without this dependency, which it may therefore not need.
fn has_started_since(scene: Scene, victim: &Hop, path: &[Hop]) -> bool {
    let workload = victim
        .object
        .as_ref()
        .filter(|it| victim.fault.is_none() && has_pod_spec(it.resource()));
    let newest = workload.and_then(|it| scene.pods(it).pop());
    let began = path.iter().map(|it| it.onset.time(scene)).min();
    newest
        .zip(began)
        .is_some_and(|(pod, began)| pod.stored.stamps.created > began)
}

/// The edges along which a fault can have come: the present ones, and former ones whose targets are gone.
fn leads(scene: Scene, hop: &Hop) -> Vec<(Edge, Spread)> {
    let Some(object) = hop
        .object
        .as_ref()
        .filter(|_| hop.predecessor.is_none())
        .filter(|it| !hop.is_deleted() || graph::is_custom(scene, it.resource()))
    else {
        return Vec::new();
    };
    let (stages, fault) = (hop.stages(), hop.fault.as_ref());
    let mut edges = graph::edges(scene, object, stages);
    if let Some(good) = hop.onset.good {
        edges.extend(
            graph::edges(scene.earlier(good), object, stages)
                .into_iter()
                .filter(|it| it.spread(stages) != Spread::Never && scene.lacks(&it.to)),
        );
    }
    let only = fault.and_then(|it| match &it.source {
        Source::Defect(defect) => defect.target.as_ref(),
        _ => it.refused_by.as_ref(),
    });
    edges.retain(|it| only.is_none_or(|only| *only == it.to));
    let spread = |edge: &Edge| {
        if only.is_some() && edge.relation == Relation::AdmittedBy {
            Spread::Certain
        } else {
            edge.spread(stages)
        }
    };
    edges
        .into_iter()
        .map(|it| {
            let spread = spread(&it);
            (it, spread)
        })
        .filter(|(_, spread)| *spread != Spread::Never)
        .collect()
}

/// A dependency explains nothing if its client has started and worked without it, or failed well before it.
/// `trail` has the objects that lead to `path`.
fn is_in_time(scene: Scene, victim: &Hop, path: &[Hop], trail: &[Key]) -> bool {
    let Some(fault) = &victim.fault else {
        return true;
    };
    let leads_back = |hop: &Hop| {
        let mut edges = leads(scene, hop).into_iter();
        edges.any(|(edge, _)| trail.contains(&edge.to))
    };
    // The client's own Service, which a dependency calls, has failed with the client.
    let began = path
        .iter()
        .enumerate()
        .filter(|(at, it)| *at == 0 || it.key.resource != SERVICES || !leads_back(it))
        .map(|(_, it)| &it.onset)
        .min_by_key(|it| it.revision(scene))
        .unwrap_or(&victim.onset);
    let was_needed =
        has_pod_spec(&victim.key.resource) || path[0].relation == Some(Relation::Calls);
    let is_old = was_needed
        && fault.stage != Stage::Start
        && victim
            .onset
            .tested
            .is_some_and(|it| path[0].onset.revision(scene) < it);
    if is_old {
        return false;
    }
    if began.revision(scene) <= victim.onset.revision(scene) {
        return true;
    }
    if began.time(scene).since_ms(victim.onset.time(scene)) > LAG_MS {
        return false;
    }

    let Some((pod, good)) = fault.pod.as_ref().zip(victim.onset.good) else {
        return true;
    };
    let pod_at = |revision| {
        let earlier = scene.earlier(revision).get(pod.key());
        earlier.filter(|it| it.stored.uid() == pod.stored.uid())
    };
    if pod_at(good).is_some() {
        return true;
    }

    // The pod is new, so the onset is only the start of its rollout. That may have taken down a dependency which calls back.
    let had_crashed = pod_at(began.revision(scene)).is_some_and(|it| pods::has_crashed(&it));
    fault.stage == Stage::Runtime && !had_crashed && !path.iter().any(leads_back)
}
