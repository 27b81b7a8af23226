//! `reckon fork`: a throw-away local cluster with the objects that a cluster or a backup had at one moment.
//!
//! `directory` holds its files, and `serve` runs its server and its simulated nodes in this process. `query` asks a fork about a backup.

mod directory;
pub mod query;
mod serve;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use apiserver::secrets::KeyFile;
use archive::{Archive, Moment, Source};
use protocol::RetentionReport;
use recovery::new_cluster::fork::{self, Forked};
use replica::retention::rules::EPHEMERAL;
use uuid::Uuid;

use super::backup::{ApiSource, URLS};
use super::operator;
use super::progress::Progress;
use crate::backup_keys::{BackupKeyArgs, choose_cluster, cluster_at};
use crate::secret_keys::{self, Unlocked};
use crate::up::Interrupts;
use client::commands::resource::escape;
use client::connection::Connection;
use client::exit_code::INTERRUPTED;
use client::input;
use client::output::eprint_line;
use directory::Directory;

/// How much history a fork of a running cluster copies.
const PAST_REVISIONS: u64 = 50_000;
/// The time that the runtime's threads get to end before the files are removed.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(clap::Args)]
#[command(after_help = format!("\
Examples:
  reckon fork --at 10m
  reckon fork --backup s3://backups/reckon --at 2026-11-21T08:00:00Z
  reckon fork --at 1042 --data-dir ./incident   keep it when it ends
  reckon fork --data-dir ./incident             continue a kept fork

The fork has every object of that moment, with its uid and status. A simulated node takes the place of each Node that was Ready, and \
reports new pods as running without starting containers. The fork listens on loopback only, has a CA of its own, and calls no agent, \
webhook or archive. The source is only read. Ctrl-C stops the fork and, without --data-dir, removes its data, which includes every Secret.

{URLS}"))]
pub struct Args {
    /// The revision or time to start from, such as 1042, 10m or yesterday [default: now, or the end of the backup]
    #[arg(long, value_name = "REVISION|TIME", allow_hyphen_values = true)]
    at: Option<String>,
    /// Fork the backup at this URL instead of the kubeconfig's cluster
    #[arg(long = "backup", value_name = "URL")]
    from: Option<String>,
    /// With --backup: the id of the cluster to fork, if the URL has backups of several
    #[arg(long, value_name = "ID", requires = "from")]
    cluster: Option<Uuid>,
    /// Keep the fork in this directory, or continue the fork that it holds [default: a temporary directory]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// The port to listen on, at 127.0.0.1 [default: a free port, or that of the kept fork]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    api_port: Option<u16>,
    #[command(flatten)]
    keys: BackupKeyArgs,
    /// If the key of the Secrets is not at hand, fork everything else instead of asking the cluster for them
    #[arg(long)]
    without_secrets: bool,
    #[command(flatten)]
    connection: Connection,
}

pub fn run(args: Args) -> Result<ExitCode> {
    let mut directory = Directory::open(args.data_dir.as_deref())?;
    on_server_runtime(start(&args, &mut directory))
}

/// The fork's directory must outlive this call, because the runtime's threads write to it.
pub(super) fn on_server_runtime(work: impl Future<Output = Result<ExitCode>>) -> Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .thread_stack_size(server::STACK_BYTES)
        .enable_all()
        .build()
        .context("failed to start the async runtime")?;
    let ended = runtime.block_on(work);
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    ended
}

async fn start(args: &Args, directory: &mut Directory) -> Result<ExitCode> {
    let mut interrupts = Interrupts::new()?;
    let kept = directory.record()?;
    if kept.is_some() && (args.at.is_some() || args.from.is_some()) {
        bail!(
            "{} already holds a fork: omit --at and --backup to continue it, or use another --data-dir",
            directory.root().display()
        );
    }
    let port = args.api_port.or(kept.as_ref().map(|record| record.port));
    let socket = serve::bind(port.unwrap_or(0))?;
    let forked = match kept {
        Some(record) => record.forked,
        None => {
            let (data_dir, pki) = (
                directory.create_server_data()?,
                directory.root().join("pki"),
            );
            tokio::select! {
                forked = create(args, &data_dir, &pki) => forked?,
                () = interrupts.next() => {
                    eprint_line("Interrupted: no fork was created.");
                    return Ok(ExitCode::from(INTERRUPTED));
                }
            }
        }
    };
    directory.keep(&forked, socket.local_addr()?.port())?;
    if !forked.missing_secrets.is_empty() {
        let names = forked.missing_secrets.join(", ");
        eprint_line(&format!(
            "warning: the fork lacks the Secrets that cannot be decrypted: {names}"
        ));
    }
    let (format, kms) = (
        args.connection.output,
        args.keys.secrets.kms_endpoint.as_deref(),
    );
    serve::run(socket, directory, &forked, format, kms, interrupts.next()).await?;
    eprint_line(&directory.farewell());
    Ok(ExitCode::SUCCESS)
}

/// `pki`: the fork's own, which gets a copy of the key file.
async fn create(args: &Args, data_dir: &Path, pki: &Path) -> Result<Forked> {
    let (forked, key_file) = load(args, data_dir).await?;
    if let Some(key_file) = key_file {
        secret_keys::copy(&key_file, pki)?;
    }
    Ok(forked)
}

/// Also returns the key file that opens the source's Secrets.
async fn load(args: &Args, data_dir: &Path) -> Result<(Forked, Option<KeyFile>)> {
    let (user, pki) = (operator(), args.connection.pki_directories());
    if let Some(url) = &args.from {
        let at = match &args.at {
            Some(at) => Some(input::time::for_reading(at, None).await?),
            None => None,
        };
        let (archive, moment) = (Archive::open(url)?, Moment::parse(at.as_deref())?);
        let cluster = choose_cluster(&archive, args.cluster).await?;
        let unlocking = args
            .keys
            .unlock(&archive, cluster, &pki, args.without_secrets);
        let (Unlocked { keys, key_file }, _) = unlocking.await?;
        let cluster = cluster_at(&archive, cluster, moment).await?;
        let progress = Progress::start("Scanning the backup");
        let on_progress = |step| progress.of_archive(step);
        let forking = fork::of_backup(
            &archive,
            Some(cluster),
            moment,
            data_dir,
            &user,
            &keys,
            on_progress,
        );
        return Ok((forking.await?, key_file));
    }
    let client = &args.connection.client()?;
    let at = input::time::for_reading(args.at.as_deref().unwrap_or("now"), Some(client)).await?;
    let revision = revision_of(client, &at).await?;
    let status = client.current_status().await?;
    require_all_resources(client, &status.horizons, revision).await?;
    let start = match status
        .horizons
        .into_values()
        .fold(status.horizon, u64::max)
        .max(revision.saturating_sub(PAST_REVISIONS))
        .min(revision)
    {
        0 => 0,
        // A recovery skips revisions, which name no moment.
        start => revision_of(client, &start.to_string())
            .await
            .unwrap_or(revision),
    };
    let progress = &Progress::start("Copying the objects");
    let source = ApiSource { client, progress };
    let copy = source.keyring_after(0).await?;
    let unlocking = args.keys.secrets.unlock(
        copy.as_slice(),
        &pki,
        args.without_secrets || !args.keys.secrets.is_given(),
    );
    let Unlocked { keys, key_file } = unlocking.await?;
    let mut secrets = Vec::new();
    if copy.is_some() && keys.keyring.is_none() && !args.without_secrets {
        let mut add =
            |page: serde_json::Value| secrets.extend_from_slice(types::json::items(&page["items"]));
        let listed = client
            .pages(
                &format!("/at/{revision}/api/v1/secrets?"),
                "application/json",
                &mut add,
            )
            .await;
        listed.context(
            "failed to read the Secrets; give --secrets-key-file, or fork --without-secrets",
        )?;
    }
    let forking = fork::of_cluster(&source, [start, revision], &secrets, data_dir, &user, &keys);
    Ok((forking.await?, key_file))
}

/// Fails if the size bound has pruned a resource's versions of that revision, because the fork would lack its objects. One that is
/// configured to have a shorter retention is left out.
async fn require_all_resources(
    client: &client::rest::Client,
    horizons: &BTreeMap<String, u64>,
    revision: u64,
) -> Result<()> {
    let mut pruned = horizons.clone();
    pruned
        .retain(|resource, horizon| *horizon > revision && !EPHEMERAL.contains(&resource.as_str()));
    if pruned.is_empty() {
        return Ok(());
    }

    let policy: RetentionReport = client.read("/reckon/v1/retention").await?;
    pruned.retain(|resource, _| !policy.resources.contains_key(resource));
    if let Some((resource, horizon)) = pruned.first_key_value() {
        bail!(
            "the versions of {resource} before revision {horizon} have been pruned; fork a later moment, or a backup"
        );
    }
    Ok(())
}

/// A list tells the revision that a moment stands for.
async fn revision_of(client: &client::rest::Client, at: &str) -> Result<u64> {
    let list = client
        .get(&format!("/at/{}/api/v1/namespaces?limit=1", escape(at)))
        .await?;
    let revision = list["metadata"]["resourceVersion"]
        .as_str()
        .and_then(|text| text.parse().ok());
    revision
        .filter(|revision| *revision > 0)
        .with_context(|| format!("the cluster has no state at {at}"))
}
