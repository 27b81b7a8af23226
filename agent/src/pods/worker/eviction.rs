//! Enforces `ephemeral-storage` limits and `emptyDir.sizeLimit` as the kubelet does: it measures periodically and evicts a pod that is over.
//! Only pods with such a limit are measured, and a critical pod is never evicted.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use types::pod::{Container, Pod};
use types::quantity::Quantity;

use super::{Handle, NodeContext};
use crate::pods::storage::{self, disk_volumes};
use crate::resources::admission::is_critical;
use crate::resources::pod::{limit_in, peak};
use crate::storage::volumes::DiskUsage;

const MEASURE_INTERVAL: Duration = Duration::from_secs(10);

/// Bytes on disk.
#[derive(Debug, Default)]
struct Usage {
    /// By volume name.
    empty_dirs: BTreeMap<String, u64>,
    /// Writable layer and logs, by container name.
    containers: BTreeMap<String, u64>,
}

pub(super) fn has_limits(pod: &Pod) -> bool {
    let mut volumes = disk_volumes(pod);
    let sized = volumes.any(|(_, dir)| bytes(dir.size_limit.as_ref()).is_some());
    (sized || pod_limit(pod).is_some()) && !is_critical(pod)
}

/// Runs until the pod is over a limit, and then asks its worker to evict it.
pub(super) async fn watch(context: Arc<NodeContext>, handle: Handle) {
    let mut first_sizes = BTreeMap::new();
    loop {
        sleep(MEASURE_INTERVAL).await;
        let pod = handle.pod();
        let (measured_pod, node) = (pod.clone(), context.clone());
        let Ok(mut usage) =
            tokio::task::spawn_blocking(move || measure(&measured_pod, &node)).await
        else {
            continue;
        };
        let layers = context.runtime.writable_layers(&pod.metadata.uid).await;
        let layers = layers.unwrap_or_else(|error| {
            tracing::warn!(pod = pod.path(), %error, "failed to measure writable layers");
            Vec::new()
        });
        for layer in layers.into_iter().filter(|layer| layer.bytes > 0) {
            // Where a layer is a copy of the image, only its growth since the first measurement counts.
            let (id, first) = first_sizes
                .entry(layer.container_name.clone())
                .or_insert((String::new(), 0));
            if *id != layer.container_id && context.facts.features.layers_include_image {
                (*id, *first) = (layer.container_id, layer.bytes);
            }
            let used = usage.containers.entry(layer.container_name).or_default();
            *used = used.saturating_add(layer.bytes.saturating_sub(*first));
        }
        if let Some(message) = violation(&pod, &usage) {
            handle.evict(message);
            return;
        }
    }
}

/// The message of the eviction.
fn violation(pod: &Pod, usage: &Usage) -> Option<String> {
    for (name, dir) in disk_volumes(pod) {
        if let Some(limit) = exceeded(usage.empty_dirs.get(name), dir.size_limit.as_ref()) {
            return Some(format!(
                "Usage of EmptyDir volume \"{name}\" exceeds the limit \"{limit}\". "
            ));
        }
    }
    let all = usage.empty_dirs.values().chain(usage.containers.values());
    let total = all.fold(0, |sum: u64, used| sum.saturating_add(*used));
    if let Some(limit) = exceeded(Some(&total), pod_limit(pod).as_ref()) {
        return Some(format!(
            "Pod ephemeral local storage usage exceeds the total limit of containers {limit}. "
        ));
    }
    for container in pod.spec.init_containers.iter().chain(&pod.spec.containers) {
        let used = usage.containers.get(&container.name);
        if let Some(limit) = exceeded(used, container_limit(container)) {
            return Some(format!(
                "Container {} exceeded its local ephemeral storage limit \"{limit}\". ",
                container.name
            ));
        }
    }
    None
}

/// The limit, if the usage is above it.
fn exceeded<'a>(used: Option<&u64>, limit: Option<&'a Quantity>) -> Option<&'a Quantity> {
    let allowed = bytes(limit)?;
    limit.filter(|_| used > Some(&allowed))
}

fn bytes(limit: Option<&Quantity>) -> Option<u64> {
    u64::try_from(limit?.value())
        .ok()
        .filter(|bytes| *bytes > 0)
}

fn container_limit(container: &Container) -> Option<&Quantity> {
    container.resources.limits.get("ephemeral-storage")
}

/// The highest sum of the limits of containers that run at the same time, printed like the first of them.
fn pod_limit(pod: &Pod) -> Option<Quantity> {
    let limit = |container: &Container| limit_in(&container.resources.limits, "ephemeral-storage");
    let total = peak(&pod.spec, &|container| limit(container).unwrap_or(0));
    let first = pod
        .spec
        .all_containers()
        .filter_map(container_limit)
        .find(|one| one.sign() > 0)?;
    Some(first.add(&Quantity::units(total - first.value())))
}

/// Volumes and logs.
fn measure(pod: &Pod, context: &NodeContext) -> Usage {
    let found = storage::measure(pod, &context.pods_dir, &context.logs_dir);
    let bytes = |(name, usage): (String, DiskUsage)| (name, usage.bytes);
    Usage {
        empty_dirs: found.empty_dirs.into_iter().map(bytes).collect(),
        containers: found.logs.into_iter().map(bytes).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_exceeded_limit_is_named() {
        let limited = |name: &str, limit: &str| json!({"name": name, "resources": {"limits": {"ephemeral-storage": limit}}});
        let pod = Pod::parse(&json!({"spec": {
            "initContainers": [limited("init", "1k")],
            "containers": [limited("a", "1k"), limited("b", "2k")],
            "volumes": [{"name": "small", "emptyDir": {"sizeLimit": "500"}}, {"name": "free", "emptyDir": {}}],
        }}))
        .unwrap();
        assert!(has_limits(&pod) && !has_limits(&Pod::default()));
        for ([small, free, a, b], expected) in [
            ([500, 0, 1000, 1500], None),
            (
                [501, 0, 0, 0],
                Some("Usage of EmptyDir volume \"small\" exceeds the limit \"500\". "),
            ),
            (
                [0, 0, 1001, 0],
                Some("Container a exceeded its local ephemeral storage limit \"1k\". "),
            ),
            (
                [0, 2001, 1000, 0],
                Some(
                    "Pod ephemeral local storage usage exceeds the total limit of containers 3k. ",
                ),
            ),
        ] {
            let usage = Usage {
                empty_dirs: BTreeMap::from([("small".into(), small), ("free".into(), free)]),
                containers: BTreeMap::from([("a".into(), a), ("b".into(), b)]),
            };
            assert_eq!(violation(&pod, &usage).as_deref(), expected);
        }
    }
}
