//! `--backup` for `reckon history`, `diff` and `export`: runs the command against a temporary fork with the history that it asks for.
//!
//! The fork appends events of its own, so each command is limited to the last revision that came from the backup.

use std::process::ExitCode;

use anyhow::{Result, anyhow, bail};
use apiserver::response::BACKUP_HINT;
use archive::{Archive, ArchiveError, Chains, Moment};
use recovery::new_cluster::fork::{self, Forked};
use uuid::Uuid;

use super::directory::Directory;
use super::{on_server_runtime, serve};
use crate::backup_keys::{BackupKeyArgs, choose_cluster, cluster_at};
use crate::cli::operator;
use crate::cli::progress::Progress;
use crate::secret_keys::{self, KeyArgs};
use crate::up::Interrupts;
use client::commands::backup_flags::SourceArgs;
use client::commands::{self, diff, export, search};
use client::connection::Connection;
use client::exit_code::INTERRUPTED;
use client::input::time::for_reading;
use client::kubeconfig::ADMIN_FILE;
use client::output::eprint_line;

pub enum Query {
    History(commands::history::Args),
    Diff(diff::Args),
    Export(export::Args),
}

/// Runs `query` on the backup at `url`.
pub fn run(url: &str, source: &SourceArgs, query: Query) -> Result<ExitCode> {
    let mut directory = Directory::open(None)?;
    on_server_runtime(read(url, source, query, &mut directory))
}

async fn read(
    url: &str,
    source: &SourceArgs,
    mut query: Query,
    directory: &mut Directory,
) -> Result<ExitCode> {
    let mut interrupts = Interrupts::new()?;
    let forked = tokio::select! {
        forked = load(url, source, &mut query, directory) => forked?,
        () = interrupts.next() => return Ok(ExitCode::from(INTERRUPTED)),
    };
    eprint_line(&format!(
        "Reading the backup up to revision {} ({}).",
        forked.at, forked.at_time
    ));
    let connection = query.connection();
    (connection.kubeconfig, connection.context) = (Some(directory.root().join(ADMIN_FILE)), None);
    *connection.overrides = Default::default();
    let (socket, kms) = (serve::bind(0)?, source.kms_endpoint.as_deref());
    let ask = async |_: serve::Ready| query.run().await.map_err(without_hint);
    let code = serve::with_server(socket, directory, &forked, kms, interrupts.next(), ask).await?;
    Ok(code.unwrap_or(ExitCode::from(INTERRUPTED)))
}

async fn load(
    url: &str,
    source: &SourceArgs,
    query: &mut Query,
    directory: &mut Directory,
) -> Result<Forked> {
    let archive = &Archive::open(url)?;
    let cluster = choose_cluster(archive, source.cluster).await?;
    let (first, last) = query.limit_to(archive, cluster).await?;
    let flags = BackupKeyArgs {
        recovery_key_file: source.recovery_key_file.clone(),
        secrets: KeyArgs {
            secrets_key_file: source.secrets_key_file.clone(),
            kms_endpoint: source.kms_endpoint.clone(),
        },
    };
    let pki = query.connection().pki_directories();
    let (unlocked, opened) = flags.unlock(archive, cluster, &pki, true).await?;
    if unlocked.keys.keyring.is_none() && !opened.keyring.is_empty() {
        if flags.is_given() {
            bail!(
                "the given key does not open the backup's Secrets; leave it out to read everything else"
            );
        }
        eprint_line(
            "warning: the Secrets cannot be decrypted without --recovery-key-file, --secrets-key-file or --kms-endpoint",
        );
    }
    let cluster = cluster_at(archive, cluster, Moment::Revision(last)).await?;
    let progress = Progress::start("Scanning the backup");
    // History can be read only after a base's own revision.
    let start = Moment::Revision(first.saturating_sub(1));
    let chains = Chains::from_latest_base(archive, cluster, start).await?;
    let chains = chains.with_ancestors(archive, start).await?;
    let (data_dir, user, end) = (
        directory.create_server_data()?,
        operator(),
        Moment::Revision(last),
    );
    let on_progress = |step| progress.of_archive(step);
    let forked = fork::of_chains(
        archive,
        chains,
        end,
        &data_dir,
        &user,
        &unlocked.keys,
        on_progress,
    )
    .await?;
    if let Some(key_file) = &unlocked.key_file {
        secret_keys::copy(key_file, &directory.root().join("pki"))?;
    }
    Ok(forked)
}

impl Query {
    async fn run(self) -> Result<ExitCode> {
        match self {
            Self::History(args) => commands::history::run(args).await,
            Self::Diff(args) => diff::run(args).await,
            Self::Export(args) => export::run(args).await,
        }
    }

    fn connection(&mut self) -> &mut Connection {
        match self {
            Self::History(args) => &mut args.connection,
            Self::Diff(args) => &mut args.connection,
            Self::Export(args) => &mut args.connection,
        }
    }

    /// Makes the command end within the backup. Returns the first and the last revision that it reads.
    async fn limit_to(&mut self, archive: &Archive, cluster: Uuid) -> Result<(u64, u64)> {
        match self {
            Self::History(args) => {
                if args.follow || args.id.is_some() {
                    bail!(
                        "--follow and --id need a running cluster, and cannot be used with --backup"
                    );
                }
                let (first, last) = searched(&mut args.search, archive, cluster).await?;
                args.before = Some(args.before.unwrap_or(u64::MAX).min(last + 1));
                Ok((first, last))
            }
            Self::Export(args) => {
                let (first, last) = searched(&mut args.search, archive, cluster).await?;
                args.search.until = Some(last.to_string());
                Ok((first, last))
            }
            Self::Diff(args) => {
                let from =
                    revision_at(archive, cluster, moment(Some(&mut args.from)).await?).await?;
                let to = revision_at(archive, cluster, moment(args.to.as_mut()).await?).await?;
                (args.from, args.to) = (from.to_string(), Some(to.to_string()));
                Ok((from.min(to), from.max(to)))
            }
        }
    }
}

async fn searched(
    search: &mut search::Args,
    archive: &Archive,
    cluster: Uuid,
) -> Result<(u64, u64)> {
    let since = moment(search.since.as_mut()).await?;
    let last = revision_at(archive, cluster, moment(search.until.as_mut()).await?).await?;
    let oldest = archive::cluster_at(archive, cluster, since).await?;
    // A time that steps of the clock affect becomes a revision, because the server gets only a part of the history.
    let since = match (since, since.resolve(archive, oldest).await) {
        (Moment::Time(time), Ok(Moment::Revision(at))) => {
            let before = Moment::Time(time.plus_ms(-1))
                .resolve(archive, oldest)
                .await;
            let first = match before {
                Ok(Moment::Revision(before)) if before <= at => before + 1,
                _ => at,
            };
            search.since = Some(first.to_string());
            Moment::Revision(first.min(last.max(at)))
        }
        (_, Ok(_) | Err(ArchiveError::Refused(_))) => since,
        (_, Err(error)) => return Err(error.into()),
    };
    let first = match since {
        Moment::End => 0,
        Moment::Revision(revision) => revision,
        // The server finds a time by the last event before it.
        Moment::Time(time) => {
            match revision_at(archive, cluster, Moment::Time(time.plus_ms(-1))).await {
                // The server tells a time before the cluster's creation from one whose history is missing.
                Err(ArchiveError::Refused(_)) => 0,
                revision => revision?,
            }
        }
    };
    if first > last {
        bail!("--since is later than --until or the end of the backup, which is revision {last}");
    }
    Ok((first, last))
}

/// In the backup of the cluster, or of the ancestor that has the moment.
async fn revision_at(
    archive: &Archive,
    cluster: Uuid,
    moment: Moment,
) -> Result<u64, ArchiveError> {
    let cluster = archive::cluster_at(archive, cluster, moment).await?;
    archive::revision_at(archive, cluster, moment).await
}

/// Also replaces a relative time in the flag, so that the command means the same moment later.
async fn moment(flag: Option<&mut String>) -> Result<Moment> {
    let Some(text) = flag else {
        return Ok(Moment::End);
    };
    *text = for_reading(text, None).await?;
    Ok(Moment::parse(Some(text.as_str()))?)
}

/// The server's advice to read a backup does not help here.
fn without_hint(error: anyhow::Error) -> anyhow::Error {
    match format!("{error:#}").strip_suffix(BACKUP_HINT) {
        Some(cause) => anyhow!(
            "{cause}. Both ends must lie within one of the ranges that 'reckon backup list' shows"
        ),
        None => error,
    }
}
