//! Starts from all that is unhealthy in a namespace or the cluster, and groups it by root.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use eventstore::{Envelope, Key};
use past::Read;
use protocol::{Faults, HealthState, PathStep, UnseenReason};

use crate::case::{self, Case, Context};
use crate::health::{self, Fault, Source, defects};
use crate::impact::{Effect, Impact};
use crate::links;
use crate::object::Decoded;
use crate::resources::{
    API_SERVICES, AUTOSCALERS, BUDGETS, CLAIMS, INGRESSES, NAMESPACES, NODES, SERVICES, VOLUMES,
    WEBHOOKS, has_pod_spec,
};
use crate::scene::Scene;
use crate::verdict::Sandboxes;
use crate::walk::{Hop, Walk, Walker};

/// The built-in kinds without pods that can be unhealthy.
const KINDS: [&str; 10] = [
    API_SERVICES,
    AUTOSCALERS,
    BUDGETS,
    CLAIMS,
    INGRESSES,
    NAMESPACES,
    NODES,
    SERVICES,
    VOLUMES,
    types::definition::DEFINITIONS,
];
const MAX_UNHEALTHY: usize = 1_000;
/// The roots that are diagnosed. The others are only named.
const MAX_ROOTS: usize = 20;
/// The workloads of a healthy namespace whose recent changes are listed.
const MAX_HEALTHY: usize = 20;

#[derive(Clone, Copy, Default)]
pub struct Question<'a> {
    /// Empty for the cluster.
    pub namespace: &'a str,
    /// Empty for all faults.
    pub affected_by: &'a [Envelope],
    pub baseline: Option<u64>,
    pub wants_probes: bool,
}

/// One root's diagnosis, and the other objects whose paths end there.
pub struct Group {
    pub case: Case,
    pub state: HealthState,
    pub affected: Vec<PathStep>,
}

/// The objects that have a health of their own. An empty namespace stands for the cluster.
pub(crate) fn subjects<'a>(
    scene: Scene<'a>,
    namespace: &'a str,
) -> impl Iterator<Item = Decoded> + 'a {
    let kinds = scene.reader.records.catalog().stored().filter(move |kind| {
        let resource = &*kind.resource();
        (kind.namespaced || namespace.is_empty())
            && (kind.definition.is_some()
                || has_pod_spec(resource)
                || KINDS.contains(&resource)
                || WEBHOOKS.contains(&resource))
    });
    let listed = kinds.flat_map(move |kind| scene.list(&kind.resource(), namespace));
    listed
        .filter(move |it| !scene.is_part(it))
        .take_while(move |_| scene.reader.has_time())
}

/// The answer still lacks the groups. The worst come first.
pub fn of(scene: Scene, question: Question, sandboxes: Sandboxes) -> Read<(Faults, Vec<Group>)> {
    let namespace = question.namespace;
    let impact = Impact::of(scene, question.affected_by, question.baseline);
    let mut walker = match impact {
        Some(_) => Walker::without_replaced_claims(scene),
        None => Walker::new(scene),
    };
    let mut faults = Faults {
        revision: scene.at,
        watched: impact.as_ref().map(|_| Vec::new()),
        detailed: impact.is_some(),
        ..Faults::default()
    };
    let mut roots = BTreeMap::<Key, Vec<Walk>>::new();
    let mut healthy = Vec::new();
    let own = scene.get(&Key::namespace_object(namespace));
    let mut examined = Vec::from_iter(subjects(scene, namespace).chain(own));
    if let Some(impact) = &impact {
        examined = impact.narrow(examined);
    }

    for object in examined.iter().take_while(|_| scene.reader.has_time()) {
        if faults.unhealthy == MAX_UNHEALTHY {
            scene.reader.miss(&UnseenReason::Limit, "more objects");
            break;
        }
        faults.checked += 1;
        if let Some(impact) = &impact {
            faults.broken.extend(impact.broken(object));
            if impact.has_lost_pods(object) {
                faults.without_pods.push(object.key().into());
            }
        }

        let hop = walker.hop(object.key());
        if health::is_idle(scene, object)
            || impact
                .as_ref()
                .is_some_and(|it| !watch(it, &hop, &mut faults))
        {
            continue;
        }
        if hop.fault.is_some() {
            faults.unhealthy += 1;
            let walk = walker.walk(hop);
            roots.entry(root_of(scene, &walk)).or_default().push(walk);
        } else if !namespace.is_empty()
            && has_pod_spec(object.resource())
            && healthy.len() <= MAX_HEALTHY
        {
            healthy.push(hop);
        }
    }
    if let Some(impact) = &impact {
        faults.unjudged = impact.unjudged(faults.watched.as_deref().unwrap_or_default());
    }
    if let Some(impact) = impact.as_ref().filter(|_| question.wants_probes) {
        let workloads = examined
            .into_iter()
            .filter(|it| has_pod_spec(it.resource()));
        faults.probe_seconds = Some(impact.probe_seconds(workloads));
    }
    if roots.is_empty() {
        if healthy.len() > MAX_HEALTHY {
            scene
                .reader
                .miss(&UnseenReason::Limit, "the recent changes of more workloads");
        }
        faults.recent = links::recent(scene, &healthy);
    }
    faults.unseen = scene.reader.take_unseen()?;
    let mut roots = Vec::from_iter(roots.into_values());
    roots.sort_by_cached_key(|walks| {
        let is_down = walks.iter().any(|it| it.path[0].is_down());
        let onset = walks[0].path[0].onset.revision(scene);
        Reverse((worst(walks).severity(), is_down, walks.len(), onset))
    });
    for walks in roots.drain(MAX_ROOTS.min(roots.len())..) {
        faults.more_roots.push(PathStep {
            state: worst(&walks),
            ..case::step(walks[0].root())
        });
    }
    let lists_changes = !namespace.is_empty() && impact.is_none();
    let groups = roots
        .into_iter()
        .map(|walks| group(scene, walks, lists_changes, sandboxes));
    Ok((faults, groups.collect::<Read<_>>()?))
}

/// Notes an object that the event concerns, and returns whether it has a new fault.
fn watch(impact: &Impact, hop: &Hop, faults: &mut Faults) -> bool {
    let effect = impact.on(hop);
    if effect == Effect::Changed && (hop.fault.is_some() || hop.state.is_unwell()) {
        faults.unfinished.push((&hop.key).into());
    }
    if effect != Effect::None {
        faults
            .watched
            .get_or_insert_default()
            .push(impact.watched(hop));
    }
    // The Service of a workload that was scaled to zero has a symptom, and no fault to explain.
    effect == Effect::NewFault && hop.state != HealthState::AsAsked
}

/// All that lacks the same object has one root, even if that object has never existed.
fn root_of(scene: Scene, walk: &Walk) -> Key {
    let root = walk.root();
    let missing = || {
        let object = root.object.as_ref()?;
        let stages = root.stages();
        let defects = defects::of(scene, object, stages).into_iter();
        let mut targets = defects
            .filter(|it| stages.contains(&it.stage))
            .filter_map(|it| it.target);
        let metrics = || Key::new(API_SERVICES, "", "v1beta1.metrics.k8s.io");
        let lacks_metrics =
            object.resource() == AUTOSCALERS && object.mentions("FailedGetResourceMetric");
        targets
            .find(|it| scene.lacks(it))
            .or_else(|| lacks_metrics.then(metrics))
    };
    missing().unwrap_or_else(|| root.key.clone())
}

fn worst(walks: &[Walk]) -> HealthState {
    HealthState::worst(walks.iter().map(|it| it.path[0].state.clone()))
}

fn group(
    scene: Scene,
    mut walks: Vec<Walk>,
    lists_changes: bool,
    sandboxes: Sandboxes,
) -> Read<Group> {
    let state = worst(&walks);
    // The longest path without a guess is the one that can have a cause.
    walks.sort_by_key(|walk| {
        let guesses = walk.path.iter().filter(|it| it.is_inferred).count();
        (guesses, !walk.path[0].is_down(), Reverse(walk.path.len()))
    });
    let shown = walks.remove(0);
    walks.retain(|walk| shown.path.iter().all(|it| it.key != walk.path[0].key));
    // What a taint has broken is a root of its own, with that taint as its cause.
    let start = &shown.path[0];
    let is_defect = |it: &Fault| matches!(it.source, Source::Defect(_));
    let is_taint = start.key.resource == NODES && start.fault.as_ref().is_some_and(is_defect);
    let context = Context {
        is_as_asked: state == HealthState::AsAsked || is_taint,
        lists_changes,
        lists_faults: false,
    };
    Ok(Group {
        case: Case::of_walk(scene, shown, context, sandboxes)?,
        state,
        affected: walks.iter().map(|walk| case::step(&walk.path[0])).collect(),
    })
}
