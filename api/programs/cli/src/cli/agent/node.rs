//! The flags of `reckon agent` for taints, external addresses, the container runtime, registry credentials, the kernel, static pods and graceful node shutdown.

use std::path::PathBuf;

use agent::NodeConfig;
use agent::node::shutdown::Period;
use agent::pods::static_pods::StaticPodsConfig;
use agent::runtime::external::parse_endpoint;
use agent::runtime::images::providers::Providers;
use anyhow::{Result, anyhow, bail};
use serde_json::{Value, json};
use types::names;

#[derive(clap::Args)]
#[group(skip)]
pub struct Flags {
    /// A taint that the Node gets when it is created, such as dedicated=db:NoSchedule; may be repeated
    #[arg(long, value_name = "KEY[=VALUE]:EFFECT", value_delimiter = ',', value_parser = taint, conflicts_with = "simulated")]
    taint: Vec<Value>,
    /// The address at which the node is reached from outside its network, for WireGuard and LoadBalancer Services; or an IPv4 and an
    /// IPv6 address
    #[arg(long, value_name = "ADDRESS[,ADDRESS]", value_parser = super::network::node_ips, conflicts_with_all = ["simulated", "cloud_provider"])]
    node_external_ip: Option<super::network::NodeIps>,
    /// Use this running CRI runtime instead of a containerd of the agent's own, e.g. unix:///run/crio/crio.sock
    #[arg(long, value_name = "URL", value_parser = parse_endpoint, conflicts_with_all = ["simulated", "registries"])]
    container_runtime_endpoint: Option<PathBuf>,
    /// The directory of *.toml files that are merged into the configuration of the agent's own containerd [default: containerd.d/ in the
    /// data directory]
    #[arg(
        long,
        value_name = "DIR",
        conflicts_with = "container_runtime_endpoint"
    )]
    containerd_config_dir: Option<PathBuf>,
    /// A kubelet's CredentialProviderConfig, or a directory of them, for the plugins that log in to a cloud's registry
    #[arg(
        long,
        value_name = "PATH",
        requires = "image_credential_provider_bin_dir"
    )]
    image_credential_provider_config: Option<PathBuf>,
    /// The directory of those plugins
    #[arg(
        long,
        value_name = "DIR",
        requires = "image_credential_provider_config"
    )]
    image_credential_provider_bin_dir: Option<PathBuf>,
    /// Change the kernel's settings as the kubelet does: always overcommit memory, and reboot after a panic or an oops
    #[arg(long)]
    set_kernel_defaults: bool,
    /// Run static pods from this manifest, or from the manifests in this directory
    #[arg(long, value_name = "PATH", conflicts_with = "simulated")]
    pod_manifest_path: Option<PathBuf>,
    /// Delay a shutdown of the machine by up to this long to stop the pods; needs systemd [default: 0, no delay]
    #[arg(long, value_name = "DURATION", value_parser = seconds, conflicts_with = "simulated")]
    shutdown_grace_period: Option<u32>,
    /// The part of --shutdown-grace-period that is for critical pods, which stop last [default: 0]
    #[arg(long, value_name = "DURATION", value_parser = seconds, requires = "shutdown_grace_period")]
    shutdown_grace_period_critical_pods: Option<u32>,
    /// Instead of --shutdown-grace-period: the time for the pods from each priority on, e.g. 0=60s,100000=20s
    #[arg(
        long, value_name = "PRIORITY=DURATION,…", value_delimiter = ',', value_parser = period, allow_hyphen_values = true,
        conflicts_with_all = ["simulated", "shutdown_grace_period", "shutdown_grace_period_critical_pods"]
    )]
    shutdown_grace_period_by_pod_priority: Vec<Period>,
}

impl Flags {
    pub fn to_config(&self) -> Result<NodeConfig> {
        for (index, taint) in self.taint.iter().enumerate() {
            if self.taint[..index]
                .iter()
                .any(|it| it["key"] == taint["key"] && it["effect"] == taint["effect"])
            {
                bail!(
                    "--taint has the key {} twice with the effect {}",
                    taint["key"],
                    taint["effect"]
                );
            }
        }
        let mut periods = self.shutdown_grace_period_by_pod_priority.clone();
        periods.sort_by_key(|period| period.priority);
        if let Some([period, _]) = periods
            .array_windows()
            .find(|[one, next]| one.priority == next.priority)
        {
            let priority = period.priority;
            bail!("--shutdown-grace-period-by-pod-priority has priority {priority} twice");
        }
        if let Some(total_s) = self.shutdown_grace_period {
            let critical_s = self.shutdown_grace_period_critical_pods.unwrap_or(0);
            periods = Period::regular_and_critical(total_s, critical_s)
                .map_err(|why| anyhow!("invalid --shutdown-grace-period-critical-pods: {why}"))?;
        }
        let static_pods = self.pod_manifest_path.clone().map(|path| StaticPodsConfig {
            path,
            validate: nodes::validate_static_pod,
        });
        let providers = self
            .image_credential_provider_config
            .as_ref()
            .zip(self.image_credential_provider_bin_dir.as_ref());
        let providers = providers
            .map(|(config, programs)| Providers::load(config, programs))
            .transpose();
        Ok(NodeConfig {
            taints: self.taint.clone(),
            external_ips: self
                .node_external_ip
                .iter()
                .flat_map(|ips| [Some(ips.primary), ips.secondary])
                .flatten()
                .collect(),
            runtime_endpoint: self.container_runtime_endpoint.clone(),
            static_pods,
            shutdown_periods: periods,
            containerd_config_dir: self.containerd_config_dir.clone(),
            credential_providers: providers
                .map_err(anyhow::Error::msg)?
                .unwrap_or_default()
                .into(),
            sets_kernel_defaults: self.set_kernel_defaults,
            ..NodeConfig::default()
        })
    }
}

fn taint(text: &str) -> Result<Value, String> {
    let Some((pair, effect @ ("NoSchedule" | "PreferNoSchedule" | "NoExecute"))) =
        text.rsplit_once(':')
    else {
        return Err("it must end in :NoSchedule, :PreferNoSchedule or :NoExecute".to_owned());
    };
    let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
    match names::qualified_name(key)
        .into_iter()
        .chain(names::label_value(value))
        .next()
    {
        Some(why) => Err(why),
        None => Ok(json!({"key": key, "value": value, "effect": effect})),
    }
}

fn seconds(text: &str) -> Result<u32, String> {
    let seconds = client::input::duration::seconds(text)?;
    u32::try_from(seconds).map_err(|_| format!("the duration '{text}' is too long"))
}

fn period(text: &str) -> Result<Period, String> {
    let invalid = || format!("'{text}' is not PRIORITY=DURATION");
    let (priority, duration) = text.split_once('=').ok_or_else(invalid)?;
    Ok(Period {
        priority: priority.parse::<i32>().map_err(|_| invalid())?.into(),
        grace_s: seconds(duration)?,
    })
}

#[cfg(test)]
mod tests {
    use super::{json, taint};
    use clap::{Args, Command, FromArgMatches};

    /// The periods as `priority=seconds`, or the error.
    fn periods(flags: &str) -> Result<String, String> {
        let command = super::super::Args::augment_args(Command::new("agent"));
        let line = format!("agent --remove {flags}");
        let matches = command.try_get_matches_from(line.split_whitespace());
        let matches = matches.map_err(|error| error.to_string())?;
        let flags = super::Flags::from_arg_matches(&matches).unwrap();
        let config = flags.to_config().map_err(|error| error.to_string())?;
        let periods = config.shutdown_periods.iter();
        Ok(
            Vec::from_iter(periods.map(|one| format!("{}={}", one.priority, one.grace_s)))
                .join(","),
        )
    }

    #[test]
    fn taints_are_written_as_for_kubectl() {
        assert_eq!(
            taint("a.b/c=d:NoExecute"),
            Ok(json!({"key": "a.b/c", "value": "d", "effect": "NoExecute"}))
        );
        assert_eq!(taint("a:NoSchedule").unwrap()["value"], "");
        for text in [
            "a=b",
            "a:noschedule",
            ":NoSchedule",
            "a=b c:NoSchedule",
            "a=b=c:NoSchedule",
        ] {
            assert!(taint(text).is_err(), "{text}");
        }
    }

    #[test]
    fn shutdown_periods_are_checked() {
        #[rustfmt::skip]
        let rows = [
            ("", Ok("")),
            ("--shutdown-grace-period 1m --shutdown-grace-period-critical-pods 10s", Ok("0=50,2000000000=10")),
            ("--shutdown-grace-period-by-pod-priority 100=1m,-5=2s", Ok("-5=2,100=60")),
            ("--shutdown-grace-period 5s --shutdown-grace-period-critical-pods 10s", Err("longer than the whole")),
            ("--shutdown-grace-period-by-pod-priority 1=1s,1=2s", Err("priority 1 twice")),
            ("--shutdown-grace-period-by-pod-priority 30s", Err("is not PRIORITY=DURATION")),
            ("--shutdown-grace-period 5s --shutdown-grace-period-by-pod-priority 0=1s", Err("cannot be used with")),
        ];
        for (flags, expected) in rows {
            match (periods(flags), expected) {
                (Err(error), Err(part)) => assert!(error.contains(part), "{error}"),
                (found, expected) => {
                    assert_eq!(found.as_deref().ok(), expected.ok(), "{flags}: {found:?}")
                }
            }
        }
    }
}
