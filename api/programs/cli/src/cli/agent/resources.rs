//! The flags of `reckon agent` for cgroups, reservations, eviction and image collection, with the kubelet's names and syntax.

use std::collections::BTreeMap;
use std::time::Duration;

use agent::resources::config::{
    CgroupDriver, DEFAULT_EVICTION_HARD, EVICTION_HARD_VARIABLE, EvictionConfig, ImageGcConfig,
    ResourcesConfig, parse_reserved,
};
use agent::resources::thresholds::{Amount, Signal, parse_by_signal, parse_thresholds};
use encoding::duration::{RetentionError, retention_s};
use types::resources::Resources;

use client::input::duration::seconds;

type Amounts = BTreeMap<Signal, Amount>;
type Periods = BTreeMap<Signal, Duration>;

#[derive(Clone, Copy, clap::ValueEnum)]
enum Driver {
    Cgroupfs,
    Systemd,
}

#[derive(clap::Args)]
#[group(skip)]
pub struct Flags {
    /// How cgroups are created. A change takes effect at the first start without pods [default: the container runtime's, or cgroupfs]
    #[arg(long, value_name = "DRIVER")]
    cgroup_driver: Option<Driver>,
    /// Resources kept from pods for the operating system, such as cpu=500m,memory=1Gi,ephemeral-storage=5Gi,pid=1000
    #[arg(long, value_name = "RESOURCE=AMOUNT,…", value_parser = parse_reserved)]
    system_reserved: Option<Resources>,
    /// Resources kept from pods for the agent and the container runtime; added to --system-reserved
    #[arg(long, value_name = "RESOURCE=AMOUNT,…", value_parser = parse_reserved)]
    kube_reserved: Option<Resources>,
    /// The most processes and threads in one pod, or -1 for no limit [default: half of the node's]
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = pid_limit)]
    pod_max_pids: Option<i64>,
    /// Thresholds below which pods are evicted at once. The list replaces the whole default; '' turns them off
    #[arg(long, value_name = "SIGNAL<AMOUNT,…", env = EVICTION_HARD_VARIABLE, default_value = DEFAULT_EVICTION_HARD, value_parser = parse_thresholds)]
    eviction_hard: Amounts,
    /// Thresholds below which pods are evicted after --eviction-soft-grace-period
    #[arg(long, value_name = "SIGNAL<AMOUNT,…", value_parser = parse_thresholds)]
    eviction_soft: Option<Amounts>,
    /// How long each soft threshold must be met, such as memory.available=1m30s
    #[arg(long, value_name = "SIGNAL=DURATION,…", value_parser = periods)]
    eviction_soft_grace_period: Option<Periods>,
    /// The longest termination grace period of a pod that is evicted for a soft threshold
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = seconds)]
    eviction_max_pod_grace_period: u64,
    /// How much to free beyond a threshold once it is met, such as nodefs.available=1Gi
    #[arg(long, value_name = "SIGNAL=AMOUNT,…", value_parser = amounts)]
    eviction_minimum_reclaim: Option<Amounts>,
    /// How long a pressure condition outlasts its cause
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = seconds)]
    eviction_pressure_transition_period: u64,
    /// The disk usage at which unused images are removed; 100 for never
    #[arg(long, value_name = "PERCENT", default_value_t = 85, value_parser = clap::value_parser!(u8).range(1..=100))]
    image_gc_high_threshold: u8,
    /// The disk usage at which removing images stops
    #[arg(long, value_name = "PERCENT", default_value_t = 80, value_parser = clap::value_parser!(u8).range(0..=99))]
    image_gc_low_threshold: u8,
    /// How long a new image is kept even if it is unused
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = image_age)]
    minimum_image_ttl_duration: u64,
    /// Remove an image that has been unused for this long, whatever the disk usage; 0 for never
    #[arg(long, value_name = "DURATION", default_value = "0", value_parser = image_age)]
    image_maximum_gc_age: u64,
}

impl Flags {
    pub fn to_config(&self) -> Result<ResourcesConfig, String> {
        let mut reserved = self.system_reserved.clone().unwrap_or_default();
        reserved.add(&self.kube_reserved.clone().unwrap_or_default());
        let config = ResourcesConfig {
            cgroup_driver: self.cgroup_driver.map(|driver| match driver {
                Driver::Cgroupfs => CgroupDriver::Cgroupfs,
                Driver::Systemd => CgroupDriver::Systemd,
            }),
            reserved,
            pod_max_pids: self.pod_max_pids,
            eviction: EvictionConfig {
                hard: self.eviction_hard.clone(),
                soft: self.eviction_soft.clone().unwrap_or_default(),
                soft_grace: self.eviction_soft_grace_period.clone().unwrap_or_default(),
                minimum_reclaim: self.eviction_minimum_reclaim.clone().unwrap_or_default(),
                max_pod_grace_s: self
                    .eviction_max_pod_grace_period
                    .try_into()
                    .unwrap_or(u32::MAX),
                transition_period: Duration::from_secs(self.eviction_pressure_transition_period),
            },
            image_gc: ImageGcConfig {
                high_percent: self.image_gc_high_threshold,
                low_percent: self.image_gc_low_threshold,
                minimum_age: Duration::from_secs(self.minimum_image_ttl_duration),
                maximum_age: (self.image_maximum_gc_age > 0)
                    .then(|| Duration::from_secs(self.image_maximum_gc_age)),
            },
        };
        config.validate()?;
        Ok(config)
    }
}

fn pid_limit(text: &str) -> Result<i64, String> {
    let limit = text
        .parse::<i64>()
        .ok()
        .filter(|limit| *limit > 0 || *limit == -1);
    limit.ok_or_else(|| "expected a positive number, or -1 for no limit".to_owned())
}

fn amounts(text: &str) -> Result<Amounts, String> {
    let entries = parse_by_signal(text, '=')?.into_iter();
    entries
        .map(|(signal, value)| Ok((signal, Amount::parse(value)?)))
        .collect()
}

fn periods(text: &str) -> Result<Periods, String> {
    let entries = parse_by_signal(text, '=')?.into_iter();
    entries
        .map(|(signal, value)| Ok((signal, Duration::from_secs(seconds(value)?))))
        .collect()
}

/// As in the kubelet, only 0 needs no unit.
fn image_age(text: &str) -> Result<u64, RetentionError> {
    if text == "0" {
        return Ok(0);
    }
    retention_s(text)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        flags: Flags,
    }

    fn config(line: &str) -> Result<ResourcesConfig, String> {
        let line = Line::try_parse_from(["agent"].into_iter().chain(line.split_whitespace()));
        line.map_err(|error| error.to_string())?.flags.to_config()
    }

    #[test]
    fn the_kubelets_flags_are_read() {
        let found = config(
            "--system-reserved cpu=1 --kube-reserved cpu=500m --pod-max-pids -1 --eviction-hard= \
             --eviction-soft memory.available<1Gi --eviction-soft-grace-period memory.available=1m30s",
        );
        let found = found.unwrap();
        assert_eq!(
            (found.reserved.get("cpu"), found.pod_max_pids),
            (1500, Some(-1))
        );
        let thresholds = found.eviction.thresholds();
        let thresholds = thresholds.iter().map(|one| (one.signal, one.grace));
        assert_eq!(
            Vec::from_iter(thresholds),
            [(Signal::Memory, Some(Duration::from_secs(90)))]
        );
    }

    #[test]
    fn mistakes_are_named() {
        for (line, cause) in [
            ("--pod-max-pids 0", "or -1 for no limit"),
            (
                "--eviction-soft pid.available<1",
                "--eviction-soft-grace-period",
            ),
            (
                "--eviction-soft-grace-period pid.available=soon",
                "invalid duration",
            ),
            ("--image-gc-high-threshold 70", "must be below"),
            ("--image-maximum-gc-age 300", "needs a unit, as in 300d"),
            ("--minimum-image-ttl-duration 5", "needs a unit"),
        ] {
            let error = config(line).unwrap_err();
            assert!(error.contains(cause), "{line}: {error}");
        }
    }
}
