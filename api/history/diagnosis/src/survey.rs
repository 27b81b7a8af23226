//! Starts from all that is unhealthy in a namespace or the cluster, and groups it by root.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use eventstore::Key;
use protocol::{Faults, PathStep, UnseenReason};
use restore_rules::Read;

use crate::case::{self, Case};
use crate::health;
use crate::impact::{Effect, Impact};
use crate::object::Decoded;
use crate::resources::{
    API_SERVICES, AUTOSCALERS, BUDGETS, CLAIMS, INGRESSES, NAMESPACES, NODES, SERVICES, VOLUMES,
    WEBHOOKS, has_pod_spec,
};
use crate::scene::Scene;
use crate::verdict::Sandboxes;
use crate::walk::{Hop, Walker};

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
const MAX_ROOTS: usize = 20;
/// The workloads of a healthy namespace whose recent changes are listed.
const MAX_HEALTHY: usize = 20;

/// One root's diagnosis, and the other objects whose paths end there.
pub struct Group {
    pub case: Case,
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

/// The answer still lacks the groups. Those that affect the most objects come first.
pub fn of(
    scene: Scene,
    namespace: &str,
    affected_by: Option<&eventstore::Envelope>,
    sandboxes: Sandboxes,
) -> Read<(Faults, Vec<Group>)> {
    let impact = affected_by.map(|it| Impact::of(scene, it));
    let (mut walker, mut faults) = (
        Walker::new(scene),
        Faults {
            revision: scene.at,
            ..Faults::default()
        },
    );
    let (mut roots, mut healthy) = (BTreeMap::<Key, Vec<Vec<Hop>>>::new(), Vec::new());
    for object in subjects(scene, namespace).chain(scene.get(&Key::namespace_object(namespace))) {
        if faults.unhealthy == MAX_UNHEALTHY {
            scene.reader.miss(&UnseenReason::Limit, "more objects");
            break;
        }
        faults.checked += 1;
        let hop = walker.hop(object.key());
        match impact.as_ref().map(|it| it.on(&hop)) {
            _ if health::is_idle(scene, &object) => continue,
            Some(Effect::None) => continue,
            Some(Effect::Unfinished) => {
                faults.unfinished.push(object.key().into());
                continue;
            }
            Some(Effect::NewFault) | None => {}
        }
        if hop.fault.is_some() {
            faults.unhealthy += 1;
            let path = walker.path(hop);
            roots
                .entry(path[path.len() - 1].key.clone())
                .or_default()
                .push(path);
        } else if !namespace.is_empty()
            && has_pod_spec(object.resource())
            && healthy.len() <= MAX_HEALTHY
        {
            healthy.push(hop);
        }
    }
    if roots.is_empty() {
        if healthy.len() > MAX_HEALTHY {
            scene
                .reader
                .miss(&UnseenReason::Limit, "the recent changes of more workloads");
        }
        faults.recent = case::recent(scene, &healthy);
    } else if roots.len() > MAX_ROOTS {
        scene.reader.miss(
            &UnseenReason::Limit,
            format!("{} more roots", roots.len() - MAX_ROOTS),
        );
    }
    faults.unseen = scene.reader.take_unseen()?;
    let mut roots = Vec::from_iter(roots.into_values());
    roots.sort_by_key(|paths| Reverse((paths.len(), paths[0][0].onset.revision(scene))));
    let group = |mut paths: Vec<Vec<Hop>>| {
        // The longest path without a guess is the one that can have a cause.
        paths.sort_by_key(|path| {
            (
                path.iter().filter(|it| it.is_inferred).count(),
                !path[0].is_down(),
                Reverse(path.len()),
            )
        });
        let shown = paths.remove(0);
        paths.retain(|path| shown.iter().all(|it| it.key != path[0].key));
        let case = Case::of_path(scene, shown, sandboxes)?;
        Ok(Group {
            case,
            affected: paths.iter().map(|path| case::step(&path[0])).collect(),
        })
    };
    Ok((
        faults,
        roots
            .into_iter()
            .take(MAX_ROOTS)
            .map(group)
            .collect::<Read<_>>()?,
    ))
}
