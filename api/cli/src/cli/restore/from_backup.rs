//! The flags of `reckon restore --from`. Without a namespace or an object, it creates a new cluster as `reckon recover` does.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use uuid::Uuid;

use crate::backup_keys::BackupKeyArgs;
use crate::cli::REVISION_GAP;
use crate::cli::recover::{Request, data_dir};
use client::output::Format;

/// The arguments that make it a restore into a running cluster.
const LIVE: [&str; 2] = ["object", "namespace"];

#[derive(clap::Args)]
#[group(skip)]
pub struct Flags {
    /// Restore from the backup at this URL: a new cluster with --data-dir, or else a namespace or an object into the running cluster
    #[arg(
        long,
        value_name = "URL",
        requires = "destination",
        conflicts_with = "all_namespaces"
    )]
    pub from: Option<String>,
    /// With --from: the data directory to create for the new cluster's first server
    #[arg(long, value_name = "DIR", requires = "from", conflicts_with_all = LIVE)]
    data_dir: Option<PathBuf>,
    /// With --from: the id of the cluster to restore, if the URL has backups of several
    #[arg(long, value_name = "ID", requires = "from")]
    pub cluster: Option<Uuid>,
    /// With --from: the number of revisions to skip, because the old cluster may have issued more than were backed up
    #[arg(long, value_name = "REVISIONS", default_value_t = REVISION_GAP, requires = "from", conflicts_with_all = LIVE)]
    revision_gap: u64,
    /// With --from: keep Nodes and pods, so that the agents adopt their running containers. The same as 'reckon recover'
    #[arg(long, requires = "from", conflicts_with_all = LIVE)]
    keep_workloads: bool,
    /// With --from: also load the history before the newest base that precedes the moment, which takes longer
    #[arg(long, requires = "from", conflicts_with_all = LIVE)]
    full_history: bool,
    /// With --from: the file that holds the passphrase of the CA in the backup [default: $RECKON_BACKUP_PASSPHRASE]
    #[arg(long, value_name = "FILE", requires = "from", conflicts_with_all = LIVE)]
    passphrase_file: Option<PathBuf>,
    #[command(flatten)]
    pub keys: BackupKeyArgs,
    /// With --from: if the key of the backup's Secrets is lost, restore everything else
    #[arg(long, requires = "from")]
    pub without_secrets: bool,
}

pub async fn run(
    url: &str,
    flags: &Flags,
    at: Option<String>,
    dry_run: bool,
    format: Option<Format>,
    pki: Vec<PathBuf>,
) -> Result<ExitCode> {
    let request = Request {
        url: url.to_owned(),
        cluster: flags.cluster,
        at,
        data_dir: flags.data_dir.clone(),
        revision_gap: flags.revision_gap,
        keep_workloads: flags.keep_workloads,
        full_history: flags.full_history,
        passphrase_file: flags.passphrase_file.clone(),
        keys: flags.keys.clone(),
        without_secrets: flags.without_secrets,
        pki,
    };
    data_dir::run(&request, dry_run, format).await
}
