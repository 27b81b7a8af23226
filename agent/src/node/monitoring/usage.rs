//! Measures the CPU and memory that the node and its containers use, and reports them as often as the server asks.
//!
//! The runtime and the kernel count CPU time, so a rate needs two samples. A pod is reported once each of its running containers has two.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::host::Host;
use super::{Monitor, lock};
use crate::proto::{ContainerUsage, PodUsage, Usage};
use crate::runtime::ContainerStats;

/// The longest wait for the second sample, so that a node has metrics soon after its agent starts.
const FIRST_WINDOW: Duration = Duration::from_secs(2);

struct Sample {
    time_ms: i64,
    node_cpu_ns: u64,
    node_memory_bytes: u64,
    containers: Vec<ContainerStats>,
}

/// Runs until the task is dropped.
pub(crate) async fn report_usage(monitor: Arc<Monitor>) {
    let context = &monitor.context;
    let mut previous: Option<Sample> = None;
    loop {
        let period = context.outbox.usage_period().await;
        let containers = context
            .runtime
            .container_stats()
            .await
            .unwrap_or_else(|error| {
                tracing::debug!(%error, "failed to read the containers' statistics");
                Vec::new()
            });
        let Some(host) = Host::read() else {
            tracing::warn!(
                "failed to read /proc/stat or /proc/meminfo; the node reports no metrics"
            );
            return;
        };
        let sample = Sample {
            time_ms: context.now().timestamp_millis(),
            node_cpu_ns: host.cpu_ns,
            node_memory_bytes: host.memory.working_set_bytes,
            containers,
        };
        let usage = previous.and_then(|previous| between(&previous, &sample));
        previous = Some(sample);
        let wait = match usage {
            Some(usage) => {
                *lock(&monitor.usage) = Some(usage.clone());
                context.outbox.usage(usage);
                period
            }
            None => period.min(FIRST_WINDOW),
        };
        sleep(wait).await;
    }
}

/// None if the clock has stepped back.
fn between(before: &Sample, now: &Sample) -> Option<Usage> {
    let window_ms = u32::try_from(now.time_ms - before.time_ms).ok()?;
    let node_cpu_ns = now.node_cpu_ns.saturating_sub(before.node_cpu_ns);
    let cpu_nanocores = nanocores(node_cpu_ns, i64::from(window_ms) * 1_000_000)?;
    let earlier = BTreeMap::from_iter(before.containers.iter().map(|one| (&one.id, one)));
    let (mut pods, mut incomplete) = (BTreeMap::new(), BTreeSet::new());
    for one in &now.containers {
        let rate = earlier.get(&one.id).and_then(|earlier| {
            nanocores(
                one.cpu_ns.checked_sub(earlier.cpu_ns)?,
                one.time_ns - earlier.time_ns,
            )
        });
        let Some(cpu_nanocores) = rate else {
            incomplete.insert(&one.pod_uid);
            continue;
        };
        let pod = pods.entry(&one.pod_uid).or_insert_with(|| PodUsage {
            namespace: one.pod_namespace.clone(),
            name: one.pod_name.clone(),
            uid: one.pod_uid.clone(),
            containers: Vec::new(),
        });
        pod.containers.push(ContainerUsage {
            name: one.name.clone(),
            cpu_nanocores,
            memory_bytes: one.working_set_bytes,
        });
        pod.containers.sort_by(|a, b| a.name.cmp(&b.name));
    }
    pods.retain(|uid, _| !incomplete.contains(uid));
    Some(Usage {
        node_name: String::new(),
        time_ms: now.time_ms,
        window_ms,
        cpu_nanocores,
        memory_bytes: now.node_memory_bytes,
        pods: pods.into_values().collect(),
    })
}

fn nanocores(cpu_ns: u64, elapsed_ns: i64) -> Option<u64> {
    let rate =
        (u128::from(cpu_ns) * 1_000_000_000).checked_div(u128::try_from(elapsed_ns).ok()?)?;
    u64::try_from(rate).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Containers as (pod, id, CPU milliseconds).
    fn sample(time_s: i64, containers: &[(&str, &str, u64)]) -> Sample {
        let stats = |(pod, id, cpu_ms): &(&str, &str, u64)| ContainerStats {
            id: id.to_string(),
            name: id.to_string(),
            pod_uid: pod.to_string(),
            time_ns: time_s * 1_000_000_000,
            cpu_ns: cpu_ms * 1_000_000,
            ..ContainerStats::default()
        };
        Sample {
            time_ms: time_s * 1000,
            node_cpu_ns: time_s as u64 * 1_500_000_000,
            node_memory_bytes: 7,
            containers: containers.iter().map(stats).collect(),
        }
    }

    #[test]
    fn a_pod_is_reported_when_all_its_containers_have_a_rate() {
        let before = sample(
            10,
            &[
                ("a", "a1", 100),
                ("b", "b1", 0),
                ("b", "b2", 0),
                ("c", "c1", 9),
            ],
        );
        let now = sample(
            20,
            &[
                ("a", "a1", 2600),
                ("b", "b1", 5),
                ("b", "restarted", 5),
                ("c", "c1", 8),
            ],
        );
        let usage = between(&before, &now).unwrap();
        assert_eq!(
            (usage.window_ms, usage.cpu_nanocores, usage.memory_bytes),
            (10_000, 1_500_000_000, 7)
        );
        let pods = usage
            .pods
            .iter()
            .map(|pod| (pod.uid.as_str(), pod.containers[0].cpu_nanocores));
        assert_eq!(Vec::from_iter(pods), [("a", 250_000_000)]);
        assert_eq!((between(&now, &before), between(&now, &now)), (None, None));
    }
}
