//! The server flags that should be the same on every server. `reckon up` takes them too, and passes them on.

use protocol::retention_syntax as syntax;
use replica::config::{DiskReserve, Retain};
use server::Config;
use server::config::Snapshots;

use crate::address::ranges;
use client::input::{duration, size};
use replica::level_floor::FLOOR;

/// What `reckon up` hands on to its servers.
#[derive(clap::Args)]
pub struct TunableArgs {
    /// How long a node may be unreachable before it is marked NotReady
    #[arg(long, value_name = "DURATION", default_value = "40s", value_parser = duration::seconds)]
    pub node_grace: u64,
    /// How long pods without their own toleration stay on a NotReady node before they are evicted
    #[arg(long, value_name = "DURATION", default_value_t = 300, value_parser = toleration)]
    pub default_not_ready_toleration_seconds: i64,
    /// How much history to keep for all objects: a duration (90d, 6mo), a number of revisions (1000revisions), or 'forever'. It takes precedence over
    /// 'reckon retention set --all' [default: the cluster's policy]
    #[arg(long, value_name = "DURATION|REVISIONS", value_parser = syntax::parse)]
    pub history_retention: Option<Retain>,
    /// Like --history-retention, for Events and Leases, which are numerous and seldom read later
    #[arg(long, value_name = "DURATION|REVISIONS", value_parser = syntax::parse)]
    pub ephemeral_history_retention: Option<Retain>,
    /// Continuously back up history to this URL, for point-in-time recovery: file:///DIR or s3://BUCKET/PREFIX. Credentials come from the
    /// environment (AWS_ACCESS_KEY_ID, …); see 'reckon backup create --help'
    #[arg(long, value_name = "URL")]
    pub archive: Option<String>,
    /// Delete archived history that is older than this, such as 1y, as 'reckon backup expire' does [default: keep everything]
    #[arg(long, value_name = "DURATION", requires = "archive", value_parser = encoding::duration::retention_s)]
    pub archive_retention: Option<u64>,
    /// How long a follower waits without hearing from the leader before it starts an election. Use at least three round trips between
    /// servers, and the same value on every server. The heartbeat interval is derived from it. A number without a unit is milliseconds
    #[arg(long, value_name = "DURATION", default_value_t = Config::ELECTION_TIMEOUT_MS, value_parser = election_timeout)]
    pub election_timeout: u64,
    /// Take a snapshot after this many bytes of Raft log, or a thirty-second of the disk if that is less, so that the log can be truncated
    #[arg(long, value_name = "SIZE", default_value_t = Snapshots::default().log_bytes, value_parser = size::bytes)]
    pub snapshot_log_bytes: u64,
    /// The number of log entries to keep after a snapshot is taken; a server that lags further is sent the snapshot. With the default
    /// value, the leader keeps up to 512 MiB of log for a lagging server
    #[arg(long, value_name = "ENTRIES", default_value_t = Snapshots::default().keep_entries)]
    pub snapshot_keep_entries: u64,
    /// The maximum total size of the entries that --snapshot-keep-entries keeps
    #[arg(long, value_name = "SIZE", default_value_t = Snapshots::default().keep_bytes, value_parser = size::bytes)]
    pub snapshot_keep_bytes: u64,
    /// The disk space to keep free. Below it, users' writes are rejected with HTTP 507 and everything else continues. Below a quarter of
    /// it, only reads, pruning and membership changes continue
    #[arg(long, value_name = "PERCENT|SIZE", env = "RECKON_DISK_RESERVE", default_value = "5%", value_parser = reserve)]
    pub disk_reserve: DiskReserve,
    /// The most bytes a second that the background check of stored data reads; 0 turns the check off
    #[arg(long, value_name = "SIZE", default_value_t = Config::SCRUB_RATE, value_parser = size::bytes)]
    pub scrub_rate: u64,
    /// The range for pod addresses, or an IPv4 and an IPv6 range; each node gets a /24 or a /64 of each, or with 'none' nothing [default: 10.44.0.0/14; a joining
    /// server uses the cluster's range, and 'reckon up' skips ranges that this machine has routes for]
    #[arg(long, value_name = "CIDR[,CIDR]", value_parser = ranges::cluster_cidr)]
    pub cluster_cidr: Option<String>,
    /// The range for Service addresses, or an IPv4 and an IPv6 range. The first cannot be changed later [default: 10.96.0.0/16; a joining
    /// server uses the cluster's range, and 'reckon up' skips ranges that this machine has routes for]
    #[arg(long, alias = "service-cluster-ip-range", value_name = "CIDR[,CIDR]", value_parser = ranges::service_cidr)]
    pub service_cidr: Option<String>,
    /// Do not assign node addresses to LoadBalancer Services; leave them to another controller
    #[arg(long)]
    pub no_load_balancer: bool,
    /// Do not create the default StorageClass 'local', whose volumes are directories on the nodes
    #[arg(long)]
    pub no_default_storage_class: bool,
    /// Write nothing that the previous release cannot read until 'reckon upgrade finish', so that an upgrade can be rolled back. With false
    /// on every server, an upgrade finishes by itself
    #[arg(
        long,
        env = "RECKON_MANUAL_UPGRADE",
        value_name = "BOOL",
        action = clap::ArgAction::Set,
        num_args = 0..=1,
        default_value = "true",
        default_missing_value = "true",
        value_parser = clap::builder::BoolishValueParser::new(),
        hide_possible_values = true
    )]
    pub manual_upgrade: bool,
    /// For tests: the highest format level to support
    #[arg(long, value_name = "LEVEL", hide = true, value_parser = clap::value_parser!(u32).range(i64::from(FLOOR)..=i64::from(Config::MAX_SUPPORTED_VERSION)))]
    pub max_level: Option<u32>,
    /// For tests: do not pack, index or compress history
    #[arg(long, hide = true)]
    pub no_packing: bool,
    #[command(flatten)]
    pub security: super::security::SecurityArgs,
}

impl TunableArgs {
    /// As flags again, except for the address ranges, which `reckon up` records.
    pub fn flags(&self) -> Vec<(&'static str, Option<String>)> {
        let mut flags = vec![
            ("--node-grace", self.node_grace.to_string()),
            (
                "--default-not-ready-toleration-seconds",
                self.default_not_ready_toleration_seconds.to_string(),
            ),
            ("--election-timeout", self.election_timeout.to_string()),
            ("--snapshot-log-bytes", self.snapshot_log_bytes.to_string()),
            (
                "--snapshot-keep-entries",
                self.snapshot_keep_entries.to_string(),
            ),
            (
                "--snapshot-keep-bytes",
                self.snapshot_keep_bytes.to_string(),
            ),
            ("--disk-reserve", self.disk_reserve.to_string()),
            ("--scrub-rate", self.scrub_rate.to_string()),
        ];
        for (flag, keep) in [
            ("--history-retention", self.history_retention),
            (
                "--ephemeral-history-retention",
                self.ephemeral_history_retention,
            ),
        ] {
            flags.extend(keep.map(|keep| (flag, keep.to_string())));
        }
        flags.extend(self.archive.clone().map(|url| ("--archive", url)));
        flags.extend(
            self.archive_retention
                .map(|age_s| ("--archive-retention", format!("{age_s}s"))),
        );
        flags.extend(
            self.max_level
                .map(|level| ("--max-level", level.to_string())),
        );
        let flags = flags.into_iter().map(|(flag, value)| (flag, Some(value)));
        let switch = self
            .no_load_balancer
            .then_some(("--no-load-balancer", None));
        let no_class = self
            .no_default_storage_class
            .then_some(("--no-default-storage-class", None));
        // Without a value if it is true, because that is the only form which 0.6 takes.
        let manual_upgrade = (!self.manual_upgrade).then(|| "false".to_owned());
        flags
            .chain(switch)
            .chain(no_class)
            .chain([("--manual-upgrade", manual_upgrade)])
            .chain(self.no_packing.then_some(("--no-packing", None)))
            .chain(self.security.flags())
            .collect()
    }
}

fn toleration(text: &str) -> Result<i64, String> {
    i64::try_from(duration::seconds(text)?)
        .map_err(|_| format!("the duration '{text}' is too long"))
}

fn election_timeout(text: &str) -> Result<u64, String> {
    let (least, most) = Config::ELECTION_TIMEOUTS_MS.into_inner();
    Some(duration::millis(text)?)
        .filter(|timeout| (least..=most).contains(timeout))
        .ok_or_else(|| format!("the timeout must be between {least}ms and {most}ms"))
}

fn reserve(text: &str) -> Result<DiskReserve, String> {
    let wrong = || {
        format!(
            "invalid disk reserve '{text}': expected a percentage of the disk (5%) or a size (1073741824, 1Gi, 500MB)"
        )
    };
    if let Some(percent) = text.strip_suffix('%') {
        let percent = percent.parse().ok().filter(|percent| *percent <= 100);
        return percent.map(DiskReserve::Percent).ok_or_else(wrong);
    }
    let bytes = size::bytes(text).map_err(|_| wrong())?;
    Ok(DiskReserve::Bytes(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn election_timeouts() {
        for (text, expected) in [
            ("600", Some(600)),
            ("1s", Some(1_000)),
            ("1", None),
            ("2s", None),
        ] {
            assert_eq!(election_timeout(text).ok(), expected, "{text}");
        }
    }

    #[test]
    fn reserves() {
        let check = |text: &str, expected: Option<DiskReserve>| {
            assert_eq!(reserve(text).ok(), expected, "{text}");
            if let Some(expected) = expected {
                assert_eq!(reserve(&expected.to_string()), Ok(expected), "{text}");
            }
        };
        check("5%", Some(DiskReserve::Percent(5)));
        check("0%", Some(DiskReserve::Percent(0)));
        check("100%", Some(DiskReserve::Percent(100)));
        check("101%", None);
        check("-1%", None);
        check("0", Some(DiskReserve::Bytes(0)));
        check("1073741824", Some(DiskReserve::Bytes(1 << 30)));
        check("2GiB", Some(DiskReserve::Bytes(2 << 30)));
        check("500MiB", Some(DiskReserve::Bytes(500 << 20)));
        check("18446744073709551615KiB", None);
        check("2GB", Some(DiskReserve::Bytes(2_000_000_000)));
        check("", None);
        check("some", None);
    }
}
