//! Finds the pods that would go on carrying a change after its objects are back: they were made from its template (`workload`), or started
//! with its `settings`, and no controller is about to replace them.

mod settings;
mod workload;

use std::collections::BTreeSet;
use std::sync::Arc;

use eventstore::{Key, Object, PODS};
use serde_json::Value;
use types::conditions;
use types::json::{items, text};

use crate::history::Read;
use crate::inputs::Inputs;
use crate::writers::{MAX_VERSIONS, Version};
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

pub struct StalePod {
    pub pod: Arc<Object>,
    /// The object whose change it carries.
    pub source: Key,
    pub remedy: Remedy,
}

pub enum Remedy {
    /// It is not ready, and its StatefulSet waits for it. `is_stuck`: it was made from the changed template, has never been ready, and
    /// is waiting or crashing, so that its deletion costs nothing.
    Replace { is_stuck: bool },
    /// A rollout of this workload.
    Restart(Arc<Object>),
    /// With the reason.
    None(&'static str),
}

/// A pod that has not ended, with what history has of it since the moment.
struct Pod {
    stored: Arc<Object>,
    value: Value,
    /// Newest first.
    versions: Vec<Version>,
}

impl Pod {
    /// None if it is older than the change.
    fn creation(&self) -> Option<u64> {
        let oldest = &self.versions.last()?.record;
        (oldest.before == 0).then_some(oldest.revision)
    }

    fn is_waiting_or_crashing(&self) -> bool {
        let fails = |it: &Value| {
            it["state"]["waiting"].is_object() || it["restartCount"].as_i64() > Some(0)
        };
        self.value["status"]["phase"] == "Pending" || containers(&self.value).any(fails)
    }

    fn was_ever_ready(&self, inputs: &Inputs) -> Read<bool> {
        for version in &self.versions {
            let then = inputs
                .writers
                .object(&self.stored.key, version.record.revision)?;
            if then.is_none_or(|it| is_ready(&it.to_value())) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Their statuses.
fn containers(pod: &Value) -> impl Iterator<Item = &Value> {
    let lists = ["initContainerStatuses", "containerStatuses"].into_iter();
    lists.flat_map(|list| items(&pod["status"][list]))
}

fn is_ready(pod: &Value) -> bool {
    conditions::find(&pod["status"], "Ready").is_some_and(|it| it["status"] == "True")
}

/// `changed` has the objects whose changes are taken back.
pub fn find(inputs: &Inputs, changed: &BTreeSet<Key>) -> Read<Vec<StalePod>> {
    let mut settings = Settings::new(inputs, changed);
    let mut found = Vec::new();
    for namespace in BTreeSet::from_iter(changed.iter().map(|key| &key.namespace)) {
        let pods = live_pods(inputs, namespace)?;
        let workloads = pods.iter().map(|pod| Workload::of(inputs, pod));
        let workloads = workloads.collect::<Read<Vec<_>>>()?;
        let blocks =
            |pod: &Pod, workload: &Workload| workload.waits_for_pods() && !is_ready(&pod.value);
        let pairs = || pods.iter().zip(&workloads);
        let blocked = BTreeSet::from_iter(pairs().filter_map(|(pod, workload)| {
            let workload = workload
                .as_ref()
                .filter(|it| it.is_outdated && blocks(pod, it))?;
            Some(&workload.stored.key)
        }));
        for (pod, workload) in pairs() {
            let template = workload
                .as_ref()
                .filter(|it| it.has_later_template && changed.contains(&it.stored.key));
            let source = match template {
                Some(workload) => Some(workload.stored.key.clone()),
                None => settings.carried_by(pod)?,
            };
            let Some(source) = source else {
                continue;
            };
            let remedy = match workload.as_ref().map(|it| (it, it.rollout)) {
                None => Remedy::None("no workload rolls it, so replace it yourself"),
                Some((_, Rollout::Never(why))) => Remedy::None(why),
                Some((workload, _)) if blocks(pod, workload) => Remedy::Replace {
                    is_stuck: template.is_some()
                        && pod.is_waiting_or_crashing()
                        && !pod.was_ever_ready(inputs)?,
                },
                Some((workload, _)) if !workload.is_outdated => {
                    Remedy::Restart(workload.stored.clone())
                }
                Some((workload, _)) if blocked.contains(&workload.stored.key) => {
                    Remedy::None("its StatefulSet waits for a pod that is not ready")
                }
                Some(_) => continue,
            };
            found.push(StalePod {
                pod: pod.stored.clone(),
                source,
                remedy,
            });
        }
    }
    Ok(found)
}

/// Those that have changed since the moment.
fn live_pods(inputs: &Inputs, namespace: &str) -> Read<Vec<Pod>> {
    let mut pods = Vec::new();
    for stored in inputs.view.list(PODS, Some(namespace)) {
        if stored.is_terminating()
            || stored.revision() <= inputs.since
            || !inputs.caller.sees(&stored.key)
        {
            continue;
        }
        let value = stored.to_value();
        if !matches!(text(&value["status"]["phase"]), "Succeeded" | "Failed") {
            pods.push(Pod {
                versions: inputs.writers.up_to(stored, inputs.since, MAX_VERSIONS)?,
                stored: stored.clone(),
                value,
            });
        }
    }
    Ok(pods)
}
