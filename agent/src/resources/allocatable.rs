//! The Node's `capacity` and `allocatable`, and the limits of all pods together. Pure.
//!
//! Allocatable is the capacity less the reservations and the hard eviction thresholds. The pods' cgroup is limited to the capacity less
//! the reservations only, so that eviction begins before the OOM killer.

use serde_json::{Map, Value};
use types::quantity::Quantity;
use types::resources::Resources;

use super::cgroups::Limits;
use super::config::ResourcesConfig;
use super::host::Capacity;
use super::pod::cpu_shares;
use super::thresholds::Signal;

/// Huge pages are offered only where their limits can be enforced.
pub fn capacity(machine: &Capacity, limits_huge_pages: bool) -> Resources {
    let mut all = Resources::default();
    all.0.insert("cpu".into(), machine.cpu_milli);
    all.0.insert("memory".into(), machine.memory_bytes);
    all.0
        .insert("ephemeral-storage".into(), machine.storage_bytes);
    for (page_size, bytes) in &machine.huge_pages {
        let name = format!("hugepages-{}", Quantity::bytes(*page_size));
        let offered = if limits_huge_pages { *bytes } else { 0 };
        all.0.insert(name.into(), offered);
    }
    all
}

/// Fails if more is kept back than the machine has.
pub fn allocatable(
    machine: &Capacity,
    config: &ResourcesConfig,
    limits_huge_pages: bool,
) -> Result<Resources, String> {
    let mut left = capacity(machine, limits_huge_pages);
    for (name, total, signal) in [
        ("cpu", machine.cpu_milli, None),
        ("memory", machine.memory_bytes, Some(Signal::Memory)),
        (
            "ephemeral-storage",
            machine.storage_bytes,
            Some(Signal::NodeFs),
        ),
        ("pid", machine.pids, None),
    ] {
        let threshold = signal.and_then(|signal| config.eviction.hard.get(&signal));
        let threshold = threshold.map_or(0, |amount| amount.of(total.unsigned_abs()));
        let kept = config.reserved.get(name).saturating_add_unsigned(threshold);
        if kept > 0 && kept >= total {
            return Err(format!(
                "--system-reserved, --kube-reserved and --eviction-hard keep back {} of {name}, but the node has only {}",
                print(name, kept),
                print(name, total)
            ));
        }
        if let Some(amount) = left.0.get_mut(name) {
            *amount -= kept;
        }
    }
    let memory = left.get("memory") - machine.huge_pages.values().sum::<i64>();
    left.0.insert("memory".into(), memory.max(0));
    Ok(left)
}

/// For the cgroup that holds every pod.
pub fn limits_of_all_pods(machine: &Capacity, reserved: &Resources) -> Limits {
    let left = |total: i64, name: &str| Some(total - reserved.get(name)).filter(|left| *left > 0);
    Limits {
        cpu_shares: cpu_shares(machine.cpu_milli - reserved.get("cpu")),
        memory_bytes: left(machine.memory_bytes, "memory"),
        pids: left(machine.pids, "pid"),
        ..Limits::default()
    }
}

/// As in a Node's status.
pub fn to_json(amounts: &Resources) -> Value {
    let entry = |(name, amount): (&types::Text, &i64)| {
        (name.to_string(), Value::String(print(name, *amount)))
    };
    Value::Object(Map::from_iter(amounts.0.iter().map(entry)))
}

fn print(name: &str, amount: i64) -> String {
    match name {
        "cpu" => Quantity::milli(amount).to_string(),
        "memory" | "ephemeral-storage" if amount % 1024 == 0 => format!("{}Ki", amount / 1024),
        _ if name.starts_with("hugepages-") => Quantity::bytes(amount).to_string(),
        _ => amount.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::config::parse_reserved;
    use super::*;
    use serde_json::json;

    fn machine() -> Capacity {
        Capacity {
            cpu_milli: 4000,
            memory_bytes: 1000 << 20,
            storage_bytes: 10_000,
            pids: 5000,
            huge_pages: [(2 << 20, 100 << 20)].into(),
        }
    }

    fn reserving(text: &str) -> ResourcesConfig {
        ResourcesConfig {
            reserved: parse_reserved(text).unwrap(),
            ..ResourcesConfig::default()
        }
    }

    #[test]
    fn reservations_thresholds_and_huge_pages_are_not_allocatable() {
        let config = reserving("cpu=500m,memory=200Mi,ephemeral-storage=1k,pid=1k");
        for (limits_huge_pages, offered) in [(true, "100Mi"), (false, "0")] {
            assert_eq!(
                to_json(&allocatable(&machine(), &config, limits_huge_pages).unwrap()),
                json!({"cpu": "3500m", "memory": "614400Ki", "ephemeral-storage": "8000", "hugepages-2Mi": offered})
            );
        }
        let limits = limits_of_all_pods(&machine(), &config.reserved);
        assert_eq!(
            (limits.cpu_shares, limits.memory_bytes, limits.pids),
            (3584, Some(800 << 20), Some(4000))
        );
    }

    #[test]
    fn a_reservation_must_leave_something() {
        for (text, cause) in [
            (
                "memory=900Mi",
                "1024000Ki of memory, but the node has only 1024000Ki",
            ),
            ("cpu=5", "5 of cpu, but the node has only 4"),
            ("pid=6k", "6000 of pid"),
        ] {
            let error = allocatable(&machine(), &reserving(text), true).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }
}
