//! The limits of a pod's cgroup: its containers' together, or its own (KEP-2837), plus the overhead. Pure.

use types::pod::{Container, Pod, PodSpec, QosClass};
use types::quantity::Quantity;
use types::resources::{ResourceList, Resources};

use super::cgroups::{CPU_PERIOD_US, Limits, MAX_SHARES, MIN_SHARES};

/// The kernel's smallest quota.
const MIN_QUOTA_US: i64 = 1_000;

/// A CPU is 1,024 shares.
pub fn cpu_shares(milli: i64) -> i64 {
    (milli.saturating_mul(1024) / 1000).clamp(MIN_SHARES, MAX_SHARES)
}

pub fn cpu_quota_us(milli: i64) -> i64 {
    milli.saturating_mul(CPU_PERIOD_US / 1000).max(MIN_QUOTA_US)
}

/// CPU in thousandths, and the rest in bytes. A limit of 0 is none.
pub fn limit_in(limits: &ResourceList, name: &str) -> Option<i64> {
    let limit = limits.get(name)?;
    let amount = match name {
        "cpu" => limit.milli_value(),
        _ => limit.value(),
    };
    (amount > 0).then_some(amount)
}

/// The page size of a resource such as `hugepages-2Mi`.
pub fn huge_page_size(resource: &str) -> Option<i64> {
    let size = Quantity::parse(resource.strip_prefix("hugepages-")?).ok()?;
    Some(size.value())
}

/// The highest sum over containers that run at the same time.
pub fn peak(spec: &PodSpec, amount: &dyn Fn(&Container) -> i64) -> i64 {
    let (mut sidecars, mut highest) = (0i64, 0);
    for init in &spec.init_containers {
        let running = sidecars.saturating_add(amount(init));
        highest = highest.max(running);
        if init.is_sidecar() {
            sidecars = running;
        }
    }
    let containers = spec.containers.iter().map(amount);
    highest.max(containers.fold(sidecars, i64::saturating_add))
}

/// The pod's limit without the overhead. `None` if neither the pod nor each of its containers has one.
pub fn limit(spec: &PodSpec, name: &str) -> Option<i64> {
    let of = |container: &Container| limit_in(&container.resources.limits, name);
    limit_in(&spec.resources.limits, name).or_else(|| {
        let mut containers = spec.init_containers.iter().chain(&spec.containers);
        let all_limited = containers.all(|container| of(container).is_some());
        let total = peak(spec, &|container| of(container).unwrap_or(0));
        (all_limited && total > 0).then_some(total)
    })
}

pub fn cgroup_limits(pod: &Pod, max_pids: Option<i64>) -> Limits {
    let (requests, overhead) = (pod.spec.requests(), Resources::from(&pod.spec.overhead));
    let with_overhead =
        |name: &str| Some(limit(&pod.spec, name)?.saturating_add(overhead.get(name)));
    let huge_pages = requests.0.iter();
    Limits {
        cpu_shares: match pod.spec.qos_class() {
            QosClass::BestEffort => MIN_SHARES,
            _ => cpu_shares(requests.get("cpu")),
        },
        cpu_quota_us: with_overhead("cpu").map(cpu_quota_us),
        memory_bytes: with_overhead("memory"),
        pids: max_pids,
        huge_pages: huge_pages
            .filter_map(|(name, bytes)| Some((huge_page_size(name)?, *bytes)))
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_pod_is_limited_only_if_all_its_containers_or_the_pod_itself_are() {
        let limited = |cpu: &str, memory: &str| json!({"resources": {"limits": {"cpu": cpu, "memory": memory}}});
        let mut sidecar = limited("1", "10");
        sidecar["restartPolicy"] = json!("Always");
        let overhead = json!({"cpu": "250m", "memory": "5"});
        for (spec, expected) in [
            (
                json!({"containers": [{}], "overhead": overhead}),
                (2, None, None),
            ),
            (
                json!({"containers": [limited("1", "10"), limited("500m", "20")]}),
                (1536, Some(150_000), Some(30)),
            ),
            (
                json!({"containers": [limited("1", "10")], "overhead": overhead}),
                (1280, Some(125_000), Some(15)),
            ),
            (
                json!({"containers": [limited("1", "10"), {}]}),
                (1024, None, None),
            ),
            (
                json!({"containers": [limited("1", "10")], "initContainers": [{}]}),
                (1024, None, None),
            ),
            (
                json!({"containers": [limited("2", "10")], "initContainers": [sidecar, limited("1", "50")]}),
                (3072, Some(300_000), Some(60)),
            ),
            (
                json!({"containers": [{}], "resources": {"requests": {"cpu": "1m"}, "limits": {"cpu": "2m", "memory": "7"}}}),
                (2, Some(1_000), Some(7)),
            ),
        ] {
            let limits = cgroup_limits(&Pod::parse(&json!({"spec": spec})).unwrap(), None);
            let found = (limits.cpu_shares, limits.cpu_quota_us, limits.memory_bytes);
            assert_eq!(found, expected, "{spec}");
        }
    }

    #[test]
    fn huge_pages_add_up_and_pids_are_limited() {
        let container = json!({"resources": {"limits": {"hugepages-2Mi": "4Mi"}}});
        let pod = Pod::parse(&json!({"spec": {"containers": [container, container]}})).unwrap();
        let limits = cgroup_limits(&pod, Some(100));
        assert_eq!(Vec::from_iter(limits.huge_pages), [(2 << 20, 8 << 20)]);
        assert_eq!(limits.pids, Some(100));
    }
}
