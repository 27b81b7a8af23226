//! What a recovery does to the pods that are ready at the end of the backup: `--keep-running`, and the notes on interruptions.
//!
//! A workload that keeps pods loses those of the moment that no longer run. Its controller then finds a rollout that has yet to begin.

mod endpoints;
mod needs;
mod removed;
mod services;
mod versions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use eventstore::{Key, Object};
use serde_json::Value;
use types::conditions;
use types::json::{take_from, text};

use super::{Note, OpenSecret, PODS, Plan, Pods, controller, has_ended};
use past::Read;

const DEPLOYMENTS: &str = "apps/deployments";
const REPLICA_SETS: &str = "apps/replicasets";
const STATEFUL_SETS: &str = "apps/statefulsets";
const DAEMON_SETS: &str = "apps/daemonsets";
/// The workloads that can keep pods: the version and kind in an owner reference, and the resource.
const KINDS: [(&str, &str, &str); 5] = [
    ("apps/v1", "Deployment", DEPLOYMENTS),
    ("apps/v1", "ReplicaSet", REPLICA_SETS),
    ("apps/v1", "StatefulSet", STATEFUL_SETS),
    ("apps/v1", "DaemonSet", DAEMON_SETS),
    ("v1", "ReplicationController", "replicationcontrollers"),
];

/// A pod as the end of the backup has it.
struct LastPod {
    object: Arc<Object>,
    value: Value,
}

impl LastPod {
    fn is_ready(&self) -> bool {
        !self.object.is_terminating() && is_ready(&self.value)
    }

    /// Whether its agent will adopt it.
    fn stays(&self, plan: &Plan) -> bool {
        let planned = plan.objects.get(&self.object.key);
        planned.is_some_and(|it| it.uid() == self.object.uid() && it.node == self.object.node)
    }
}

#[derive(Default)]
struct Workload {
    of_moment: Vec<Key>,
    last: Vec<LastPod>,
}

fn is_ready(object: &Value) -> bool {
    conditions::find(&object["status"], "Ready").is_some_and(|it| it["status"] == "True")
}

/// The controller. One of another kind than [`KINDS`] has that kind in place of a resource.
fn owner_of(object: &Value) -> Option<Key> {
    let owner = controller(object)?;
    let known = KINDS
        .iter()
        .find(|(version, kind, _)| owner["apiVersion"] == *version && owner["kind"] == *kind);
    let resource = known.map_or(text(&owner["kind"]), |(.., resource)| resource);
    Some(Key::new(
        resource,
        text(&object["metadata"]["namespace"]),
        text(&owner["name"]),
    ))
}

/// A pod without a controller is its own workload.
fn workload_of<'a>(key: &Key, pod: &Value, get: impl Fn(&Key) -> Option<&'a Arc<Object>>) -> Key {
    let owner = owner_of(pod).unwrap_or_else(|| key.clone());
    let replica_set = get(&owner).filter(|_| owner.resource == REPLICA_SETS);
    replica_set
        .and_then(|it| owner_of(&it.to_value()))
        .unwrap_or(owner)
}

pub(super) fn plan(plan: &mut Plan, pods: Pods, open: OpenSecret) -> Read<()> {
    if matches!(pods, Pods::None) {
        return Ok(());
    }
    let end = plan.end;
    let newer = end.list(PODS, None).filter(|it| !plan.has(it)).cloned();
    let namespaces = BTreeSet::from_iter(
        newer
            .chain(plan.changed(PODS))
            .map(|it| it.key.namespace.clone()),
    );
    for namespace in namespaces {
        let mut kept = BTreeSet::new();
        for (key, workload) in workloads(plan, &namespace) {
            let mut obstacle = obstacle(plan, &key);
            if let (Pods::Running, None) = (pods, &obstacle) {
                obstacle = keep(plan, &key, &workload, open, &mut kept)?;
            }
            removed::note(plan, &key, &workload);
            let ready = workload.last.iter().filter(|it| it.is_ready());
            let stopped = ready.clone().filter(|it| !it.stays(plan)).count();
            if stopped > 0 {
                let cause = obstacle
                    .as_deref()
                    .unwrap_or("they are newer than the moment, and --keep-running is not set");
                let what = format!(
                    "{stopped} of its {} ready pods will be stopped, because {cause}",
                    ready.count()
                );
                plan.notes.interrupted.push(Note {
                    object: key.to_string(),
                    what,
                });
            }
        }
        endpoints::follow(plan, &namespace, &kept)?;
    }
    services::note_interruptions(plan);
    Ok(())
}

fn workloads(plan: &Plan, namespace: &str) -> BTreeMap<Key, Workload> {
    let mut workloads = BTreeMap::<Key, Workload>::new();
    for object in plan.end.list(PODS, Some(namespace)).cloned() {
        let value = object.to_value();
        let workload = workload_of(&object.key, &value, |key| plan.end.get(key));
        workloads
            .entry(workload)
            .or_default()
            .last
            .push(LastPod { object, value });
    }
    for pod in plan.list_in(PODS, namespace) {
        let value = pod.to_value();
        let workload = workload_of(&pod.key, &value, |key| plan.objects.get(key));
        if let Some(workload) = workloads.get_mut(&workload).filter(|_| !has_ended(&value)) {
            workload.of_moment.push(pod.key.clone());
        }
    }
    workloads
}

/// Why the workload can keep no pod.
fn obstacle(plan: &Plan, key: &Key) -> Option<String> {
    let selector = |version: Option<&Arc<Object>>| {
        Some(version.filter(|it| !it.is_terminating())?.to_value()["spec"]["selector"].take())
    };
    let cause = match (selector(plan.objects.get(key)), selector(plan.end.get(key))) {
        _ if !KINDS.iter().any(|(.., resource)| key.resource == *resource) => {
            "they are newer than the moment, and no built-in controller rolls them"
        }
        (None, _) => "it did not exist at the moment",
        (_, None) => "it was deleted after the moment",
        (past, last) if past != last => "its selector has changed",
        _ => return None,
    };
    Some(cause.to_owned())
}

/// Adds the pods that go on running to `kept`. Returns why one of the ready ones does not.
fn keep(
    plan: &mut Plan,
    key: &Key,
    workload: &Workload,
    open: OpenSecret,
    kept: &mut BTreeSet<Key>,
) -> Read<Option<String>> {
    let is_unchanged = |pod: &LastPod| plan.has(&pod.object);
    if workload.last.iter().all(is_unchanged)
        && workload
            .of_moment
            .iter()
            .all(|it| plan.end.get(it).is_some())
    {
        return Ok(None);
    }
    let mut obstacle = None;
    let mut running = Vec::new();
    for pod in workload.last.iter().filter(|it| !has_ended(&it.value)) {
        let is_name_taken = plan.objects.contains_key(&pod.object.key)
            && !workload.of_moment.contains(&pod.object.key);
        if pod.stays(plan) {
            running.push(pod);
        } else if pod.is_ready() && is_name_taken {
            obstacle = Some(format!(
                "another pod had the name {} at the moment",
                pod.object.key.name
            ));
        } else if pod.is_ready() {
            match needs::missing(plan, pod, open) {
                Some(what) => obstacle = Some(format!("the recovered state lacks {what}")),
                None => running.push(pod),
            }
        }
    }
    if !running.iter().any(|pod| pod.is_ready()) {
        return Ok(obstacle);
    }
    let newer = Vec::from_iter(running.iter().copied().filter(|pod| !pod.stays(plan)));
    let names = BTreeSet::from_iter(running.iter().map(|pod| pod.object.key.clone()));
    for gone in workload
        .of_moment
        .iter()
        .filter(|key| !names.contains(*key))
    {
        plan.objects.remove(gone);
    }
    for pod in &running {
        keep_pod(plan, pod)?;
    }
    versions::keep(plan, key, &running)?;
    versions::note_rollout(plan, key, &newer, open);
    if !newer.is_empty() {
        plan.not_rolled_back(key, "its running pods");
    }
    kept.extend(names);
    Ok(obstacle)
}

fn keep_pod(plan: &mut Plan, pod: &LastPod) -> Read<()> {
    if pod.stays(plan) && !pod.object.is_terminating() {
        plan.edit(&pod.object.key, |past| {
            take_from(&pod.value, past, "status")
        })?;
    } else {
        plan.put(&pod.object);
    }
    // A node that was down at the moment would take its pods out of their Services.
    let node = Key::node_object(pod.object.node.clone());
    if let Some(last) = plan
        .end
        .get(&node)
        .filter(|it| !plan.has(it))
        .map(|it| it.to_value())
        .filter(is_ready)
    {
        plan.edit(&node, |past| {
            if !is_ready(past) {
                take_from(&last, past, "status");
            }
        })?;
    }
    Ok(())
}
