//! The server flags that `reckon up` takes too, and passes on. The cluster's settings among them are generated from their table.

use protocol::retention_syntax as syntax;
use replica::config::{DiskReserve, Retain};
use server::Config;
use server::config::Snapshots;
use settings::table::{self, VIRTUAL_IP};

use super::given;
use client::input::size;
use replica::level_floor::FLOOR;

/// What `reckon up` hands on to its servers.
#[derive(clap::Args)]
#[command(args = table::all().filter(|it| **it != VIRTUAL_IP).map(given::argument))]
pub struct TunableArgs {
    /// How much history to keep for all objects: a duration (90d, 6mo), a number of revisions (1000revisions), or 'forever'. It takes precedence over
    /// 'reckon retention set --all' [default: the cluster's policy]
    #[arg(long, value_name = "DURATION|REVISIONS", value_parser = syntax::parse)]
    pub history_retention: Option<Retain>,
    /// Like --history-retention, for Events and Leases, which are numerous and seldom read later
    #[arg(long, value_name = "DURATION|REVISIONS", value_parser = syntax::parse)]
    pub ephemeral_history_retention: Option<Retain>,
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
    pub encryption: crate::secret_keys::KeyArgs,
}

impl TunableArgs {
    /// Those of `given` that are these flags, for the servers of `reckon up`.
    pub fn among(given: &settings::Flags) -> settings::Flags {
        let command = <Self as clap::Args>::augment_args(clap::Command::new("server"));
        given.only(|flag| {
            command
                .get_arguments()
                .any(|it| it.get_long() == Some(flag.name))
        })
    }
}

pub(super) fn reserve(text: &str) -> Result<DiskReserve, String> {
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
