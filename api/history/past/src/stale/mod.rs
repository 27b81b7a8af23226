//! Finds the pods that would go on carrying a change after its objects are back: they were made from its template (`workload`), or started
//! with its `settings`, and no controller is about to replace them.

mod pod;
mod settings;
mod workload;

use std::collections::BTreeSet;
use std::sync::Arc;

use eventstore::{Key, Object, PODS, View};
use kinds::catalog::Catalog;
use serde_json::Value;

use crate::history::Read;
use crate::reader::Reader;
use pod::Pod;
use settings::Settings;
use workload::{Rollout, Workload};

/// The resources whose changes a pod can carry.
pub const RESOURCES: [&str; 9] = [
    "configmaps",
    "secrets",
    settings::LIMIT_RANGES,
    settings::SERVICE_ACCOUNTS,
    "apps/daemonsets",
    "apps/deployments",
    "apps/replicasets",
    "apps/statefulsets",
    "replicationcontrollers",
];

/// What a search depends on.
#[derive(Clone, Copy)]
pub struct Search<'a> {
    pub reader: &'a Reader,
    pub catalog: &'a Catalog,
    /// The cluster with the objects back.
    pub view: &'a View,
    /// The revision before the change.
    pub since: u64,
    /// The objects whose changes are taken back.
    pub changed: &'a BTreeSet<Key>,
    /// Whether the caller may read an object. An empty name stands for the collection.
    pub sees: &'a dyn Fn(&Key) -> bool,
    /// An object in plaintext. None if it is masked, or cannot be decrypted.
    pub open: &'a dyn Fn(&Arc<Object>) -> Option<Value>,
}

#[derive(Default)]
pub struct Found {
    pub pods: Vec<StalePod>,
    /// The changed objects that a pod which is not in `pods` may carry too.
    pub gaps: BTreeSet<(Key, Gap)>,
}

/// Why the search could not tell.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Gap {
    /// The caller may not list the pods of the namespace.
    Forbidden,
    /// A walk that this pod's answer depends on reached its bound.
    Cut { pod: Key },
}

pub struct StalePod {
    pub pod: Arc<Object>,
    /// The object whose change it carries.
    pub source: Key,
    pub remedy: Remedy,
}

pub enum Remedy {
    /// It is not ready, and its StatefulSet waits for it. `is_stuck`: it was made from the changed template, has never been ready, and
    /// is waiting or crashing, so that its deletion costs nothing.
    Replace {
        is_stuck: bool,
    },
    /// A rollout of this workload.
    Restart(Arc<Object>),
    None(NoRollout),
}

/// Why no rollout replaces a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NoRollout {
    NoWorkload,
    OnDelete,
    Paused,
    BelowPartition,
    /// Its workload is of a kind without rollouts.
    Unsupported,
    /// Its StatefulSet waits for another pod, which is not ready.
    Blocked,
}

pub fn find(search: Search) -> Read<Found> {
    let mut found = Found::default();
    let mut settings = Settings::new(search);
    for namespace in BTreeSet::from_iter(search.changed.iter().map(|key| &key.namespace)) {
        if (search.sees)(&Key::new(PODS, namespace.clone(), "")) {
            find_in(search, namespace, &mut settings, &mut found)?;
        } else {
            let changed = search.changed.iter();
            let inside = changed.filter(|key| key.namespace == *namespace);
            found
                .gaps
                .extend(inside.map(|key| (key.clone(), Gap::Forbidden)));
        }
    }
    Ok(found)
}

fn find_in(
    search: Search,
    namespace: &str,
    settings: &mut Settings,
    found: &mut Found,
) -> Read<()> {
    let mut members = Vec::new();
    for pod in Pod::changed_in(search, namespace) {
        let (workload, is_cut) = search.reader.noting_cuts(|| Workload::of(search, &pod))?;
        if is_cut && let Some(key) = changed_workload(search, workload.as_ref()) {
            found.gaps.insert((key.clone(), pod.gap()));
        }
        members.push((pod, workload));
    }

    let mut blocked = BTreeSet::new();
    for (pod, workload) in &members {
        if let Some(workload) = workload
            && workload.is_outdated
            && workload.waits_for(pod)
        {
            blocked.insert(&workload.stored.key);
        }
    }

    for (pod, workload) in &members {
        let workload = workload.as_ref();
        let with_template = workload.filter(|it| it.has_later_template);
        let template = changed_workload(search, with_template);
        let source = match template {
            Some(key) => Some(key.clone()),
            None => settings.carried_by(pod, &mut found.gaps)?,
        };
        let Some(source) = source else {
            continue;
        };

        if let Some(remedy) = remedy(pod, workload, template.is_some(), &blocked)? {
            found.pods.push(StalePod {
                pod: pod.stored.clone(),
                source,
                remedy,
            });
        }
    }
    Ok(())
}

fn changed_workload<'a>(search: Search, workload: Option<&'a Workload>) -> Option<&'a Key> {
    let key = &workload?.stored.key;
    search.changed.contains(key).then_some(key)
}

/// None if the pod's workload is about to replace it. `blocked` has the workloads whose rollouts wait for a pod.
fn remedy(
    pod: &Pod,
    workload: Option<&Workload>,
    has_changed_template: bool,
    blocked: &BTreeSet<&Key>,
) -> Read<Option<Remedy>> {
    let Some(workload) = workload else {
        return Ok(Some(Remedy::None(NoRollout::NoWorkload)));
    };
    if let Rollout::Never(why) = workload.rollout {
        return Ok(Some(Remedy::None(why)));
    }

    if workload.waits_for(pod) {
        let is_stuck =
            has_changed_template && pod.is_waiting_or_crashing() && !pod.may_have_been_ready()?;
        return Ok(Some(Remedy::Replace { is_stuck }));
    }
    if !workload.is_outdated {
        return Ok(Some(Remedy::Restart(workload.stored.clone())));
    }

    let is_blocked = blocked.contains(&workload.stored.key);
    Ok(is_blocked.then_some(Remedy::None(NoRollout::Blocked)))
}
