//! `reckon recover`: creates the data directory of a cluster that is a lost one as of a moment.

pub(super) mod data_dir;
mod host_files;
mod keys;
pub(super) mod servers;
pub(super) mod text;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use recovery::new_cluster::SettingsFrom;
use uuid::Uuid;

use super::REVISION_GAP;
use crate::backup_keys::BackupKeyArgs;
use client::connection::{Connection, DATA_DIR};
use client::input;
use client::output::Format;

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon recover --backup s3://backups/reckon --recovery-key-file recovery.key --dry-run
  reckon recover --backup s3://backups/reckon --recovery-key-file recovery.key --keep-running
  reckon recover --backup s3://backups/reckon --recovery-key-file recovery.key --at 10m

Every object comes back as it was at that moment, with its uid, creation time and status. What must not go back is taken from the end \
of the backup: revocations, shreds, retired keys, holds, finished Jobs, and the locks and volume attachments of running pods. Old join \
tokens are invalid, and no volume's data is deleted.

Stop all old servers first, and leave the agents running: they rejoin and keep their containers. Afterwards run the start commands that \
it prints, or, on one machine, run 'reckon up --data-dir DIR'.")]
pub struct Args {
    /// The URL of the backup
    #[arg(long = "backup", value_name = "URL")]
    from: String,
    /// The revision or time to recover to, such as 1042, 10m or 2026-11-21T08:00+01:00 [default: the end of the backup]
    #[arg(long, value_name = "REVISION|TIME", allow_hyphen_values = true)]
    at: Option<String>,
    /// The data directory to create for the first server
    #[arg(long, value_name = "DIR", default_value = DATA_DIR)]
    data_dir: PathBuf,
    /// The id of the cluster to recover, if the URL has backups of several [default: the newest descendant]
    #[arg(long, value_name = "ID")]
    cluster: Option<Uuid>,
    /// The number of revisions to skip, because the old cluster may have issued more than were backed up
    #[arg(long, value_name = "REVISIONS", default_value_t = REVISION_GAP)]
    revision_gap: u64,
    /// Also load the history before the newest base that precedes the moment, which takes longer
    #[arg(long)]
    full_history: bool,
    /// The file that holds the passphrase of the CA in the backup [default: $RECKON_BACKUP_PASSPHRASE]
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    #[command(flatten)]
    keys: BackupKeyArgs,
    /// If the key of the backup's Secrets is lost, recover everything else
    #[arg(long)]
    without_secrets: bool,
    /// Keep each workload's newest ready pods, and let its controller roll to the recovered spec. Do not use it after a break-in
    #[arg(long, conflicts_with = "without_nodes")]
    keep_running: bool,
    /// If the nodes are lost too: leave out the Nodes and the pods of controllers
    #[arg(long)]
    without_nodes: bool,
    /// Go on although part of the backup after --at is unreadable, so that revocations and replaced keys there are undone
    #[arg(long, requires = "at")]
    accept_unreadable: bool,
    /// Which ClusterSettings to take if they changed after --at. The archive, the virtual IP and its names are always those of the end
    #[arg(long, value_name = "STATE", value_enum, requires = "at")]
    settings: Option<SettingsState>,
    /// Create a cluster for a rehearsal: it takes no archive, audit, virtual IP or agent, and keeps no old server from starting
    #[arg(long)]
    drill: bool,
    /// Recover in a temporary directory, show the result, and keep nothing
    #[arg(long)]
    dry_run: bool,
    /// Print machine-readable output in this format
    #[arg(short, long, value_name = "FORMAT", value_enum)]
    output: Option<Format>,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum SettingsState {
    Moment,
    End,
}

/// What `reckon recover` asks for, or the trial recovery of `reckon backup verify`.
pub struct Request {
    pub url: String,
    pub cluster: Option<Uuid>,
    /// A revision or an RFC 3339 time.
    pub at: Option<String>,
    /// Only a dry run needs none.
    pub data_dir: Option<PathBuf>,
    pub revision_gap: u64,
    pub keep_workloads: bool,
    pub keep_running: bool,
    pub full_history: bool,
    pub passphrase_file: Option<PathBuf>,
    pub keys: BackupKeyArgs,
    pub without_secrets: bool,
    pub accepts_unreadable: bool,
    pub is_drill: bool,
    pub settings_from: Option<SettingsFrom>,
    /// Further directories that may have the key of the Secrets.
    pub pki: Vec<PathBuf>,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let at = match &args.at {
        Some(at) => Some(input::time::for_writing(at, None).await?),
        None => None,
    };
    let connection = Connection {
        kubeconfig: None,
        context: None,
        overrides: Default::default(),
        output: None,
    };
    // A dry run on a running server must not fail because that server uses the default directory.
    let is_trial = args.dry_run && args.data_dir.as_os_str() == DATA_DIR;
    let mut pki = connection.pki_directories();
    pki.extend(is_trial.then(|| args.data_dir.join("pki")));
    let request = Request {
        url: args.from,
        cluster: args.cluster,
        at,
        data_dir: (!is_trial).then_some(args.data_dir),
        revision_gap: args.revision_gap,
        keep_workloads: !args.without_nodes,
        keep_running: args.keep_running,
        full_history: args.full_history,
        passphrase_file: args.passphrase_file,
        keys: args.keys,
        without_secrets: args.without_secrets,
        accepts_unreadable: args.accept_unreadable,
        is_drill: args.drill,
        settings_from: args.settings.map(|state| match state {
            SettingsState::Moment => SettingsFrom::Moment,
            SettingsState::End => SettingsFrom::End,
        }),
        pki,
    };
    data_dir::run(&request, args.dry_run, args.output).await
}
