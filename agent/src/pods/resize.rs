//! The state of an in-place resize (KEP-1287). Pure.
//!
//! Resources are requested in the spec, then allocated by the node, then applied to the cgroups. The pod's status records the last
//! two, and a new agent reads them from there. The `sizeLimit` of a volume in memory counts as a resource, but has no status.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Map, Value, json};
use types::json::{ensure_list, items};
use types::pod::{Container, Pod, ResourceRequirements};
use types::quantity::Quantity;
use types::resources::ResourceList;

use crate::Timestamp;

const RESIZABLE: [&str; 2] = ["cpu", "memory"];

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Resize {
    /// The spec asks for resources that the node has not allocated.
    pub pending: Option<Pending>,
    /// The allocated resources are not applied yet.
    pub in_progress: Option<InProgress>,
    /// By container id.
    pub applied: BTreeMap<String, Applied>,
    /// The pod-level resources of the pod's cgroup.
    pub pod_applied: ResourceRequirements,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Pending {
    /// `Deferred` or `Infeasible`.
    pub reason: &'static str,
    pub message: String,
    pub generation: Option<i64>,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct InProgress {
    /// The generation that was allocated.
    pub generation: Option<i64>,
    /// Why the last attempt failed.
    pub error: Option<String>,
    pub retry_at: Timestamp,
}

/// The resources that a container was created or last updated with.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Applied {
    pub own: ResourceRequirements,
    /// The pod-level limits, which stand in for those that the container lacks.
    pub pod_limits: ResourceList,
}

impl Applied {
    pub fn of(pod: &Pod, spec: &Container) -> Self {
        Applied {
            own: spec.resources.clone(),
            pod_limits: pod.spec.resources.limits.clone(),
        }
    }

    pub fn limit(&self, name: &str) -> Option<&Quantity> {
        self.own.limits.get(name).or(self.pod_limits.get(name))
    }

    /// The resources for which `spec` has another request or limit.
    pub fn differences(&self, pod: &Pod, spec: &Container) -> Vec<&'static str> {
        let differs = |name: &&str| {
            let (name, new) = (*name, &spec.resources);
            let limit = new.limits.get(name).or(pod.spec.resources.limits.get(name));
            self.limit(name) != limit || self.own.requests.get(name) != new.requests.get(name)
        };
        RESIZABLE.into_iter().filter(differs).collect()
    }
}

impl Resize {
    /// The state that an earlier agent has reported. `pod` has its allocated resources.
    pub fn reported(pod: &Pod) -> Self {
        let status = &pod.raw_status;
        let mut applied = BTreeMap::new();
        for one in container_statuses(status) {
            let id = one["containerID"]
                .as_str()
                .and_then(|id| id.split_once("://"));
            if let (Some((_, id)), Some(own)) = (id, parse(&one["resources"])) {
                let pod_limits = pod.spec.resources.limits.clone();
                applied.insert(id.to_owned(), Applied { own, pod_limits });
            }
        }
        let condition = types::conditions::find(status, "PodResizeInProgress");
        Resize {
            pending: None,
            in_progress: condition.map(|condition| InProgress {
                generation: condition["observedGeneration"].as_i64(),
                ..InProgress::default()
            }),
            applied,
            pod_applied: parse(&status["resources"]).unwrap_or_else(|| pod.spec.resources.clone()),
        }
    }
}

/// The pod with the resources that its status reports as allocated. Where the status has none, those of the spec count.
pub fn allocated_from_status(pod: &Pod) -> Pod {
    let mut allocated = pod.clone();
    let spec = &mut allocated.spec;
    for container in spec.init_containers.iter_mut().chain(&mut spec.containers) {
        let found = container_statuses(&pod.raw_status).find(|one| one["name"] == container.name);
        if let Some(status) = found {
            take_allocation(&mut container.resources, status);
        }
    }
    take_allocation(&mut spec.resources, &pod.raw_status);
    allocated
}

/// A status has allocated requests, but only applied limits. A limit that was allocated and not applied is allocated again.
fn take_allocation(resources: &mut ResourceRequirements, status: &Value) {
    let Some(applied) = parse(&status["resources"]) else {
        return;
    };
    let allocated = ResourceList::deserialize(&status["allocatedResources"]).unwrap_or_default();
    let lists = [
        (&mut resources.requests, &allocated),
        (&mut resources.limits, &applied.limits),
    ];
    for (list, from) in lists {
        for name in RESIZABLE {
            match from.get(name) {
                Some(amount) => list.insert(name.into(), amount.clone()),
                None => list.remove(name),
            };
        }
    }
}

fn container_statuses(status: &Value) -> impl Iterator<Item = &Value> {
    let inits = items(&status["initContainerStatuses"]).iter();
    inits.chain(items(&status["containerStatuses"]))
}

fn parse(resources: &Value) -> Option<ResourceRequirements> {
    resources.as_object()?;
    ResourceRequirements::deserialize(resources).ok()
}

fn all_resources(pod: &Pod) -> impl Iterator<Item = &ResourceRequirements> {
    let containers = pod.spec.init_containers.iter().chain(&pod.spec.containers);
    containers
        .map(|one| &one.resources)
        .chain([&pod.spec.resources])
}

/// Compares two versions of one pod.
pub fn same_resources(one: &Pod, other: &Pod) -> bool {
    all_resources(one).eq(all_resources(other)) && !one.spec.differs_in_volume_sizes(&other.spec)
}

/// `pod` with the resources of another of its versions.
pub fn with_resources_of(pod: &Pod, other: &Pod) -> Pod {
    let mut pod = pod.clone();
    let spec = &mut pod.spec;
    for container in spec.init_containers.iter_mut().chain(&mut spec.containers) {
        if let Some(from) = other.container(&container.name) {
            container.resources = from.resources.clone();
        }
    }
    spec.resources = other.spec.resources.clone();
    for (name, dir) in other.spec.memory_volumes() {
        set_size_limit(&mut pod, name, dir.size_limit.clone());
    }
    pod
}

pub fn set_size_limit(pod: &mut Pod, volume: &str, limit: Option<Quantity>) {
    let found = pod.spec.volumes.iter_mut().find(|it| it.name == volume);
    if let Some(dir) = found.and_then(|it| it.empty_dir.as_mut()) {
        dir.size_limit = limit;
    }
}

pub fn list_json(list: &ResourceList) -> Value {
    let amounts = list.iter();
    let amounts = amounts.map(|(name, amount)| (name.to_string(), json!(amount.to_string())));
    Value::Object(amounts.collect())
}

pub fn resources_json(resources: &ResourceRequirements) -> Value {
    let mut object = Map::new();
    for (field, list) in [
        ("limits", &resources.limits),
        ("requests", &resources.requests),
    ] {
        if !list.is_empty() {
            object.insert(field.to_owned(), list_json(list));
        }
    }
    Value::Object(object)
}

/// The message of a resize Event: `Pod resize started: {"containers":[…],"generation":2}`.
pub fn event_message(
    stage: &str,
    pod: &Pod,
    generation: Option<i64>,
    error: Option<&str>,
) -> String {
    let mut summary = json!({});
    let lists = [
        ("initContainers", &pod.spec.init_containers),
        ("containers", &pod.spec.containers),
    ];
    for (field, list) in lists.into_iter().filter(|(_, list)| !list.is_empty()) {
        let describe = |one: &Container| json!({"name": one.name, "resources": resources_json(&one.resources)});
        summary[field] = list.iter().map(describe).collect();
    }
    for (name, dir) in pod.spec.memory_volumes() {
        let mut volume = json!({"name": name, "emptyDir": {"medium": dir.medium}});
        if let Some(limit) = &dir.size_limit {
            volume["emptyDir"]["sizeLimit"] = json!(limit.to_string());
        }
        ensure_list(&mut summary["volumes"]).push(volume);
    }
    summary["generation"] = json!(generation.unwrap_or(0));
    if let Some(error) = error {
        summary["error"] = json!(error);
    }
    format!("Pod resize {stage}: {summary}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cpu(request: &str, limit: &str) -> Value {
        json!({"limits": {"cpu": limit}, "requests": {"cpu": request}})
    }

    fn pod(status: Value) -> Pod {
        let spec = json!({"containers": [{"name": "c", "resources": cpu("3", "4")}]});
        Pod::parse(&json!({"spec": spec, "status": {"containerStatuses": [status]}})).unwrap()
    }

    #[test]
    fn the_allocation_is_read_from_the_status() {
        for (status, expected) in [
            // An earlier release reports no resources.
            (json!({"name": "c"}), cpu("3", "4")),
            (
                json!({"name": "c", "allocatedResources": {"cpu": "2"}, "resources": cpu("1", "2")}),
                cpu("2", "2"),
            ),
            (json!({"name": "c", "resources": {}}), json!({})),
        ] {
            let allocated = allocated_from_status(&pod(status));
            assert_eq!(
                resources_json(&allocated.spec.containers[0].resources),
                expected
            );
        }
    }

    #[test]
    fn a_pod_level_limit_counts_where_the_container_has_none() {
        let old = pod(json!({}));
        let mut new = old.clone();
        new.spec.resources = parse(&json!({"limits": {"cpu": "8", "memory": "1Gi"}})).unwrap();
        let applied = Applied::of(&old, &old.spec.containers[0]);
        assert_eq!(
            applied.differences(&new, &new.spec.containers[0]),
            ["memory"]
        );
        assert!(!same_resources(&old, &new));
        assert!(same_resources(&old, &with_resources_of(&new, &old)));
    }

    #[test]
    fn the_size_of_a_volume_in_memory_waits_for_its_allocation() {
        let with = |volumes: &[(&str, &str)]| {
            let volume = |(name, limit): &(&str, &str)| json!({"name": name, "emptyDir": {"medium": "Memory", "sizeLimit": limit}});
            let volumes = Vec::from_iter(volumes.iter().map(volume));
            Pod::parse(&json!({"spec": {"volumes": volumes}})).unwrap()
        };
        let old = with(&[("b", "1Mi")]);
        // An ephemeral container is the first to use the volume `a`.
        let (debugged, resized) = (
            with(&[("a", "3Mi"), ("b", "1Mi")]),
            with(&[("a", "3Mi"), ("b", "2Mi")]),
        );

        assert!(same_resources(&debugged, &old) && !same_resources(&resized, &old));
        assert_eq!(with_resources_of(&resized, &old), debugged);
        assert_eq!(
            event_message("started", &old, Some(2), None),
            r#"Pod resize started: {"volumes":[{"name":"b","emptyDir":{"medium":"Memory","sizeLimit":"1Mi"}}],"generation":2}"#
        );
    }

    #[test]
    fn events_summarize_the_resources() {
        assert_eq!(
            event_message("Deferred", &pod(json!({})), Some(2), Some("full")),
            r#"Pod resize Deferred: {"containers":[{"name":"c","resources":{"limits":{"cpu":"4"},"requests":{"cpu":"3"}}}],"generation":2,"error":"full"}"#
        );
    }
}
