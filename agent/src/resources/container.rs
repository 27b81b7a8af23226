//! The resources in CRI requests: shares, quota, memory, swap, huge pages and the OOM score. Pure.

use agent_protocol::cri;
use types::pod::{Container, Pod, QosClass};
use types::quantity::Quantity;
use types::resources::Resources;

use super::cgroups::{CPU_PERIOD_US, Hierarchy, page_size_name};
use super::pod::{self, cpu_quota_us, cpu_shares, huge_page_size, limit_in};

const GUARANTEED_OOM_SCORE: i64 = -997;
const BEST_EFFORT_OOM_SCORE: i64 = 1000;

/// A container without a limit of its own has the pod's.
pub fn container(
    pod: &Pod,
    spec: &Container,
    hierarchy: &Hierarchy,
    node_memory: i64,
) -> cri::LinuxContainerResources {
    let levels = [&spec.resources.limits, &pod.spec.resources.limits];
    let limit = |name: &str| levels.iter().find_map(|limits| limit_in(limits, name));
    let cpu_request = spec
        .resources
        .requests
        .get("cpu")
        .map(Quantity::milli_value);
    let mut resources = basic(cpu_request.or(limit("cpu")), limit("cpu"), limit("memory"));
    resources.oom_score_adj = oom_score_adj(pod, spec, node_memory);
    for page_size in &hierarchy.huge_page_sizes {
        let mut limits = levels.into_iter().flatten();
        let limit = limits.find(|(name, _)| huge_page_size(name) == Some(*page_size));
        resources.hugepage_limits.push(cri::HugepageLimit {
            page_size: page_size_name(*page_size),
            limit: limit.map_or(0, |(_, bytes)| bytes.value().max(0).unsigned_abs()),
        });
    }
    if hierarchy.v2 {
        // The OOM killer ends all processes of a container, so that none is left half working.
        resources
            .unified
            .insert("memory.oom.group".into(), "1".into());
    }
    // No swap. Under v1 the limit covers memory and swap together.
    match (hierarchy.limits_swap, hierarchy.v2) {
        (true, true) => drop(
            resources
                .unified
                .insert("memory.swap.max".into(), "0".into()),
        ),
        (true, false) => resources.memory_swap_limit_in_bytes = resources.memory_limit_in_bytes,
        (false, _) => {}
    }
    resources
}

/// Without the overhead. A runtime that starts a virtual machine sizes it by this.
pub fn sandbox(pod: &Pod) -> cri::LinuxContainerResources {
    let overhead = Resources::from(&pod.spec.overhead);
    basic(
        Some(pod.spec.requests().get("cpu") - overhead.get("cpu")),
        pod::limit(&pod.spec, "cpu"),
        pod::limit(&pod.spec, "memory"),
    )
}

pub fn overhead(pod: &Pod) -> cri::LinuxContainerResources {
    let overhead = &pod.spec.overhead;
    if overhead.is_empty() {
        return cri::LinuxContainerResources::default();
    }
    let cpu = limit_in(overhead, "cpu");
    basic(cpu, cpu, limit_in(overhead, "memory"))
}

fn basic(
    cpu_request: Option<i64>,
    cpu_limit: Option<i64>,
    memory_limit: Option<i64>,
) -> cri::LinuxContainerResources {
    cri::LinuxContainerResources {
        cpu_shares: cpu_shares(cpu_request.unwrap_or(0)),
        cpu_period: CPU_PERIOD_US,
        cpu_quota: cpu_limit.map_or(0, cpu_quota_us),
        memory_limit_in_bytes: memory_limit.unwrap_or(0),
        ..Default::default()
    }
}

/// A Burstable container's score falls with its request's share of the node's memory, and stays between those of the other classes.
fn oom_score_adj(pod: &Pod, spec: &Container, node_memory: i64) -> i64 {
    match pod.spec.qos_class() {
        _ if pod.spec.priority_class_name == "system-node-critical" => return GUARANTEED_OOM_SCORE,
        QosClass::Guaranteed => return GUARANTEED_OOM_SCORE,
        QosClass::BestEffort => return BEST_EFFORT_OOM_SCORE,
        QosClass::Burstable => {}
    }
    let requested = |container: &Container| {
        let request = container.resources.request("memory");
        request.map_or(0, Quantity::value)
    };
    let mut request = requested(spec);
    if spec.is_sidecar() {
        // A sidecar is not killed before all the containers that it serves.
        let smallest = pod.spec.containers.iter().map(requested).min();
        request = request.max(smallest.unwrap_or(0));
    }
    if let Some(whole) = pod.spec.resources.requests.get("memory") {
        // The part of the pod's request that no container asks for is divided among them.
        let count = pod.spec.containers.len() + pod.spec.init_containers.len();
        let rest = whole
            .value()
            .saturating_sub(pod::peak(&pod.spec, &requested));
        request = request.saturating_add(rest.max(0) / count.max(1) as i64);
    }
    let share = 1000 * i128::from(request) / i128::from(node_memory.max(1));
    let (lowest, highest) = (1000 + GUARANTEED_OOM_SCORE, BEST_EFFORT_OOM_SCORE - 1);
    (1000 - share).clamp(lowest.into(), highest.into()) as i64
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    /// Of the container `c`, on a node with 1000Mi.
    fn of(spec: &Value, hierarchy: &Hierarchy) -> cri::LinuxContainerResources {
        let pod = Pod::parse(&json!({"spec": spec})).unwrap();
        container(&pod, pod.container("c").unwrap(), hierarchy, 1000 << 20)
    }

    fn asking(requests: Value, limits: Value) -> Value {
        json!({"name": "c", "resources": {"requests": requests, "limits": limits}})
    }

    #[test]
    fn requests_and_limits_become_shares_quotas_and_oom_scores() {
        let alone = |requests, limits| json!({"containers": [asking(requests, limits)]});
        let requesting = |memory: &str| json!({"resources": {"requests": {"memory": memory}}});
        for (spec, expected) in [
            (alone(json!({}), json!({})), (2, 0, 0, 1000)),
            (
                alone(json!({"cpu": "500m", "memory": "100Mi"}), json!({})),
                (512, 0, 0, 900),
            ),
            (
                alone(json!({}), json!({"cpu": "2", "memory": "64Mi"})),
                (2048, 200_000, 64 << 20, -997),
            ),
            (
                alone(json!({"cpu": "1m"}), json!({"cpu": "1m"})),
                (2, 1_000, 0, 999),
            ),
            (alone(json!({"memory": "2Gi"}), json!({})), (2, 0, 0, 3)),
            (
                json!({"priorityClassName": "system-node-critical", "containers": [{"name": "c"}]}),
                (2, 0, 0, -997),
            ),
            (
                json!({
                    "initContainers": [{"name": "c", "restartPolicy": "Always"}],
                    "containers": [requesting("300Mi"), requesting("200Mi")],
                }),
                (2, 0, 0, 800),
            ),
            (
                json!({
                    "resources": {"requests": {"memory": "300Mi"}, "limits": {"cpu": "1", "memory": "400Mi"}},
                    "containers": [{"name": "c"}, requesting("100Mi")],
                }),
                (1024, 100_000, 400 << 20, 900),
            ),
        ] {
            let found = of(&spec, &Hierarchy::default());
            let numbers = (
                found.cpu_shares,
                found.cpu_quota,
                found.memory_limit_in_bytes,
                found.oom_score_adj,
            );
            assert_eq!(numbers, expected, "{spec}");
        }
    }

    #[test]
    fn swap_is_off_and_unrequested_huge_pages_are_denied() {
        let limits = json!({"memory": "1Mi", "hugepages-2Mi": "4Mi"});
        let spec = json!({"containers": [asking(json!({}), limits)]});
        let mut hierarchy = Hierarchy {
            limits_swap: true,
            huge_page_sizes: vec![2 << 20, 1 << 30],
            ..Hierarchy::default()
        };
        let v1 = of(&spec, &hierarchy);
        assert_eq!(
            (v1.memory_swap_limit_in_bytes, v1.unified.len()),
            (1 << 20, 0)
        );
        let pages = v1
            .hugepage_limits
            .iter()
            .map(|one| (one.page_size.as_str(), one.limit));
        assert_eq!(Vec::from_iter(pages), [("2MB", 4 << 20), ("1GB", 0)]);
        hierarchy.v2 = true;
        let v2 = of(&spec, &hierarchy);
        assert_eq!(v2.memory_swap_limit_in_bytes, 0);
        assert_eq!(v2.unified["memory.swap.max"], "0");
        assert_eq!(v2.unified["memory.oom.group"], "1");
    }

    #[test]
    fn the_sandbox_names_its_overhead_separately() {
        let containers = [asking(json!({}), json!({"cpu": "1", "memory": "1Mi"}))];
        let spec = json!({"overhead": {"cpu": "250m", "memory": "1Ki"}, "containers": containers});
        let pod = Pod::parse(&json!({"spec": spec})).unwrap();
        assert_eq!(
            [sandbox(&pod), overhead(&pod)].map(|one| (
                one.cpu_shares,
                one.cpu_quota,
                one.memory_limit_in_bytes
            )),
            [(1024, 100_000, 1 << 20), (256, 25_000, 1024)]
        );
    }
}
