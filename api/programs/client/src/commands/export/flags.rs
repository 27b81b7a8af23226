//! All flags of `reckon export`: those for history, and those of `--to-etcd`, which only the full program carries out.

use std::path::PathBuf;

use crate::commands::backup_flags::WithBackup;
use crate::commands::search;

/// The revisions that are skipped in a move from or to Kubernetes, whose old control plane is stopped within minutes. In etcd, each costs
/// a write.
pub const MIGRATION_GAP: u64 = 100_000;

#[derive(clap::Args)]
#[group(skip)]
pub struct Flags {
    #[command(flatten)]
    pub history: WithBackup<super::Args>,
    /// Instead of history, write all current objects into the empty etcd at this URL, for kube-apiserver to serve
    #[arg(long, value_name = "URL", conflicts_with_all = history_flags())]
    pub to_etcd: Option<String>,
    /// With --to-etcd: etcd's CA certificate
    #[arg(long, value_name = "FILE", requires = "to_etcd")]
    pub etcd_cafile: Option<PathBuf>,
    /// With --to-etcd: a client certificate for etcd
    #[arg(long, value_name = "FILE", requires_all = ["etcd_cafile", "etcd_keyfile"])]
    pub etcd_certfile: Option<PathBuf>,
    /// The private key for --etcd-certfile
    #[arg(long, value_name = "FILE", requires = "etcd_certfile")]
    pub etcd_keyfile: Option<PathBuf>,
    /// With --to-etcd: where to write the public keys of the cluster's tokens
    #[arg(
        long,
        value_name = "FILE",
        default_value = "reckon-token-keys.pem",
        requires = "to_etcd"
    )]
    pub token_keys_file: PathBuf,
    /// With --to-etcd: how far etcd's revision must be above the cluster's, which issues more until it is stopped
    #[arg(long, value_name = "REVISIONS", default_value_t = MIGRATION_GAP, requires = "to_etcd")]
    pub revision_gap: u64,
    /// With --to-etcd: leave etcd's revision low. Every kubelet, kube-proxy and operator must then be restarted
    #[arg(long, requires = "to_etcd", conflicts_with = "revision_gap")]
    pub keep_etcd_revision: bool,
}

/// A filter must not be ignored silently.
fn history_flags() -> Vec<clap::Id> {
    let search = <search::Args as clap::Args>::augment_args(clap::Command::new("search"));
    search
        .get_arguments()
        .map(|it| it.get_id().clone())
        .chain(["format", "fold", "backup"].map(Into::into))
        .collect()
}
