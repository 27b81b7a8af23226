//! The agent's settings for cgroups, reservations, eviction and image collection. Errors name the flags.

use std::collections::BTreeMap;
use std::time::Duration;

use types::quantity::Quantity;
use types::resources::{ResourceList, Resources};

use super::thresholds::{Amount, Signal, Threshold, parse_thresholds};

/// The kubelet's, except for PIDs and for imagefs, whose 15% would start evictions together with image collection.
pub const DEFAULT_EVICTION_HARD: &str = "memory.available<100Mi,nodefs.available<10%,nodefs.inodesFree<5%,\
imagefs.available<10%,imagefs.inodesFree<5%,pid.available<1000";
/// For a machine whose disk holds much besides the cluster, where a percentage means little.
pub const SHARED_MACHINE_EVICTION_HARD: &str =
    "memory.available<100Mi,nodefs.available<500Mi,nodefs.inodesFree<10k,pid.available<1000";
/// Sets the hard thresholds of an agent that has no `--eviction-hard`.
pub const EVICTION_HARD_VARIABLE: &str = "RECKON_EVICTION_HARD";
const RESERVABLE: [&str; 4] = ["cpu", "memory", "ephemeral-storage", "pid"];

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum CgroupDriver {
    #[default]
    Cgroupfs,
    Systemd,
}

#[derive(Debug, Clone)]
pub struct ResourcesConfig {
    /// `None`: the one that the runtime reports, or else cgroupfs.
    pub cgroup_driver: Option<CgroupDriver>,
    /// `--system-reserved` and `--kube-reserved` together.
    pub reserved: Resources,
    /// `None`: half of the node's PIDs. -1: no limit.
    pub pod_max_pids: Option<i64>,
    pub eviction: EvictionConfig,
    pub image_gc: ImageGcConfig,
}

impl Default for ResourcesConfig {
    fn default() -> Self {
        let hard = parse_thresholds(DEFAULT_EVICTION_HARD).expect("the default is valid");
        ResourcesConfig {
            cgroup_driver: None,
            reserved: Resources::default(),
            pod_max_pids: None,
            eviction: EvictionConfig {
                hard,
                transition_period: Duration::from_secs(300),
                ..EvictionConfig::default()
            },
            image_gc: ImageGcConfig {
                high_percent: 85,
                low_percent: 80,
                minimum_age: Duration::from_secs(120),
                maximum_age: None,
            },
        }
    }
}

#[derive(Debug, Clone, Default)]
pub struct EvictionConfig {
    pub hard: BTreeMap<Signal, Amount>,
    pub soft: BTreeMap<Signal, Amount>,
    pub soft_grace: BTreeMap<Signal, Duration>,
    pub minimum_reclaim: BTreeMap<Signal, Amount>,
    /// The longest grace period of a pod that is evicted for a soft threshold.
    pub max_pod_grace_s: u32,
    /// How long a pressure condition outlasts its cause.
    pub transition_period: Duration,
}

#[derive(Debug, Clone, Copy)]
pub struct ImageGcConfig {
    /// The disk usage at which images are collected; 100 for never.
    pub high_percent: u8,
    /// The disk usage at which collection stops.
    pub low_percent: u8,
    /// Counted from when the agent first sees an image.
    pub minimum_age: Duration,
    /// An image that is unused for longer is removed whatever the disk usage.
    pub maximum_age: Option<Duration>,
}

impl ResourcesConfig {
    /// Checks the settings against each other.
    pub fn validate(&self) -> Result<(), String> {
        let (eviction, images) = (&self.eviction, &self.image_gc);
        for signal in eviction.soft.keys() {
            if !eviction.soft_grace.contains_key(signal) {
                return Err(format!(
                    "the soft threshold of {signal} needs an entry in --eviction-soft-grace-period"
                ));
            }
        }
        for signal in eviction.soft_grace.keys() {
            if !eviction.soft.contains_key(signal) {
                return Err(format!(
                    "--eviction-soft-grace-period names {signal}, which --eviction-soft does not"
                ));
            }
        }
        for signal in eviction.minimum_reclaim.keys() {
            if !eviction.soft.contains_key(signal) && !eviction.hard.contains_key(signal) {
                return Err(format!(
                    "--eviction-minimum-reclaim names {signal}, which has no threshold"
                ));
            }
        }
        if images.low_percent >= images.high_percent {
            return Err("--image-gc-low-threshold must be below --image-gc-high-threshold".into());
        }
        if images
            .maximum_age
            .is_some_and(|age| age <= images.minimum_age)
        {
            return Err(
                "--image-maximum-gc-age must be longer than --minimum-image-ttl-duration".into(),
            );
        }
        Ok(())
    }
}

impl EvictionConfig {
    /// Hard thresholds before soft ones, each in the order of their signals. The hard threshold for the node's memory also applies to
    /// the memory limit of all pods together.
    pub fn thresholds(&self) -> Vec<Threshold> {
        let (mut hard, mut reclaim) = (self.hard.clone(), self.minimum_reclaim.clone());
        for amounts in [&mut hard, &mut reclaim] {
            if let Some(memory) = amounts.get(&Signal::Memory).copied() {
                amounts.entry(Signal::AllocatableMemory).or_insert(memory);
            }
        }
        let threshold = |signal: Signal, below: Amount, grace| Threshold {
            signal,
            below,
            minimum_reclaim: reclaim.get(&signal).copied().unwrap_or(Amount::Absolute(0)),
            grace,
        };
        let soft = self.soft.iter().map(|(signal, below)| {
            let grace = self.soft_grace.get(signal).copied().unwrap_or_default();
            threshold(*signal, *below, Some(grace))
        });
        hard.into_iter()
            .map(|(signal, below)| threshold(signal, below, None))
            .chain(soft)
            .collect()
    }
}

/// `cpu=500m,memory=1Gi`.
pub fn parse_reserved(text: &str) -> Result<Resources, String> {
    let mut list = ResourceList::new();
    let entries = text.split(',').map(str::trim);
    for entry in entries.filter(|entry| !entry.is_empty()) {
        let Some((name, value)) = entry.split_once('=') else {
            return Err(format!("'{entry}' is not RESOURCE=AMOUNT"));
        };
        if !RESERVABLE.contains(&name) {
            let known = RESERVABLE.join(", ");
            return Err(format!("'{name}' cannot be reserved; use {known}"));
        }
        let amount = Quantity::parse(value).ok();
        let Some(amount) = amount.filter(|amount| amount.sign() >= 0) else {
            return Err(format!("'{value}' is not an amount such as 500m or 1Gi"));
        };
        if list.insert(name.into(), amount).is_some() {
            return Err(format!("{name} is listed twice"));
        }
    }
    Ok(Resources::from(&list))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_contradict_each_other_are_refused() {
        type Change = fn(&mut ResourcesConfig);
        let rows: [(Change, &str); 5] = [
            (
                |config| config.eviction.soft = parse_thresholds("pid.available<5").unwrap(),
                "needs an entry in --eviction-soft-grace-period",
            ),
            (
                |config| config.eviction.soft_grace = [(Signal::Pids, Duration::ZERO)].into(),
                "which --eviction-soft does not",
            ),
            (
                |config| {
                    config.eviction.minimum_reclaim = std::mem::take(&mut config.eviction.hard)
                },
                "which has no threshold",
            ),
            (|config| config.image_gc.low_percent = 85, "must be below"),
            (
                |config| config.image_gc.maximum_age = Some(Duration::from_secs(1)),
                "must be longer",
            ),
        ];
        assert_eq!(ResourcesConfig::default().validate(), Ok(()));
        for (change, cause) in rows {
            let mut config = ResourcesConfig::default();
            change(&mut config);
            let error = config.validate().unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }

    #[test]
    fn the_hard_memory_threshold_also_guards_the_pods_limit() {
        let config = EvictionConfig {
            hard: parse_thresholds(SHARED_MACHINE_EVICTION_HARD).unwrap(),
            ..EvictionConfig::default()
        };
        let second = config.thresholds()[1];
        assert_eq!(
            (second.signal, second.below, second.grace),
            (Signal::AllocatableMemory, Amount::Absolute(100 << 20), None)
        );
    }

    #[test]
    fn reservations() {
        let reserved = parse_reserved("cpu=500m, memory=1Ki,pid=1k").unwrap();
        assert_eq!(
            RESERVABLE.map(|name| reserved.get(name)),
            [500, 1024, 0, 1000]
        );
        for (text, cause) in [
            ("cpu", "is not RESOURCE=AMOUNT"),
            ("gpu=1", "'gpu' cannot be reserved"),
            ("memory=-1", "is not an amount"),
            ("cpu=1,cpu=2", "listed twice"),
        ] {
            assert!(parse_reserved(text).unwrap_err().contains(cause), "{text}");
        }
    }
}
