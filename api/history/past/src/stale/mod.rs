//! Finds the pods that would go on carrying a change after its objects are back: they were made from its template (`workload`), or started
//! with its `settings`, and no controller is about to replace them. A CronJob's template is carried by a `job`.

mod command;
mod job;
mod pod;
mod rollback;
mod settings;
mod workload;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use eventstore::{Key, Object, PODS, View};
use kinds::catalog::Catalog;
use serde_json::Value;
use types::json::items;

use crate::history::Read;
use crate::owners;
use crate::reader::Reader;
pub use command::Command;
use pod::Pod;
pub use rollback::after_rollback;
use settings::Settings;
use workload::{Rollout, Workload};

/// The resources whose changes a pod can carry.
pub const RESOURCES: [&str; 10] = [
    job::CRON_JOBS,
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
    /// Or a Job, which may have no pod.
    pub pod: Arc<Object>,
    /// The object whose change it carries.
    pub source: Key,
    pub remedy: Remedy,
    pub command: Command,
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
    /// It is a Job, or a Job's pod, and so is meant to end by itself.
    Job,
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

    let changed = search.changed.iter();
    for cron_job in changed.filter(|key| key.resource == job::CRON_JOBS) {
        found.pods.extend(job::of_cron_job(search, cron_job)?);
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
        if has_lost_owner(search, &pod) {
            continue;
        }

        let (workload, is_cut) = search.reader.noting_cuts(|| Workload::of(search, &pod))?;
        if is_cut && let Some(key) = changed_workload(search, workload.as_ref()) {
            found.gaps.insert((key.clone(), pod.gap()));
        }
        members.push((pod, workload));
    }

    let mut blockers = BTreeMap::new();
    for (pod, workload) in &members {
        if let Some(workload) = workload
            && workload.is_outdated
            && workload.waits_for(pod)
        {
            blockers.insert(&workload.stored.key, &pod.stored.key);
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

        let blocker = workload.and_then(|it| blockers.get(&it.stored.key).copied());
        found
            .pods
            .extend(stays(pod, workload, source, template.is_some(), blocker)?);
    }
    Ok(())
}

/// Whether its controller, or a controller of that, is gone or being deleted, so that the garbage collector will delete the pod.
fn has_lost_owner(search: Search, pod: &Pod) -> bool {
    let mut dependent = pod.value.clone();
    for _ in 0..owners::MAX_ANCESTORS {
        let reference = owners::controller(&dependent);
        let Some(owner) = reference.and_then(|it| owners::resolve(search.catalog, &dependent, it))
        else {
            return false;
        };
        let live = search.view.get(&owner.key);
        let Some(live) = live.filter(|it| it.uid().to_string() == owner.uid) else {
            return true;
        };

        dependent = live.to_value();
        if live.is_terminating() {
            // Any other finalizer may hold the owner, and with it the pod, for long.
            return items(&dependent["metadata"]["finalizers"])
                .contains(&"foregroundDeletion".into());
        }
    }
    false
}

fn changed_workload<'a>(search: Search, workload: Option<&'a Workload>) -> Option<&'a Key> {
    let key = &workload?.stored.key;
    search.changed.contains(key).then_some(key)
}

/// None if the pod's workload is about to replace it. `blocker` is the pod that the workload's rollout waits for.
fn stays(
    pod: &Pod,
    workload: Option<&Workload>,
    source: Key,
    has_changed_template: bool,
    blocker: Option<&Key>,
) -> Read<Option<StalePod>> {
    let key = &pod.stored.key;
    let mut command = Command::DeletePod(key.clone());
    let remedy = match (workload, workload.map(|it| it.rollout)) {
        (Some(workload), Some(Rollout::Never(why))) => {
            if why == NoRollout::Paused && workload.is_outdated {
                command = Command::ResumeDeployment(workload.stored.key.clone());
            }
            Remedy::None(why)
        }
        (Some(workload), _) if workload.waits_for(pod) => {
            let is_stuck = has_changed_template
                && pod.is_waiting_or_crashing()
                && !pod.may_have_been_ready()?;
            Remedy::Replace { is_stuck }
        }
        (Some(workload), _) if !workload.is_outdated => Remedy::Restart(workload.stored.clone()),
        (Some(_), _) => {
            let Some(blocker) = blocker else {
                return Ok(None);
            };
            command = Command::DeletePod(blocker.clone());
            Remedy::None(NoRollout::Blocked)
        }
        (None, _) => match owners::controller(&pod.value) {
            Some(owner) if owner["apiVersion"] == "batch/v1" => Remedy::None(NoRollout::Job),
            Some(_) => Remedy::None(NoRollout::NoWorkload),
            None => {
                command = Command::RecreatePod(key.clone());
                Remedy::None(NoRollout::NoWorkload)
            }
        },
    };

    Ok(Some(StalePod {
        pod: pod.stored.clone(),
        source,
        remedy,
        command,
    }))
}
