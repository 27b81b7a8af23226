//! `reckon restore --from`: creates the data directory of a new cluster from a backup, or tries that in a temporary directory.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use history::archive::authority::{self, Authority};
use history::archive::{Archive, keyring, select_cluster};
use history::restore::new_cluster::{self, RestoreOptions, Restored};
use serde_json::json;
use uuid::Uuid;

use crate::cli::backup::passphrase;
use crate::cli::progress::Progress;
use crate::cli::{REVISION_GAP, operator};
use crate::pki::saved;
use crate::secret_keys::{self, KeyArgs, Unlocked};
use client::exit_code::INTERRUPTED;
use client::output::{self, Format, shell_quote};
use client::signal::shutdown_signal;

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
    /// With --from: keep Nodes and pods, so that the agents adopt their running containers
    #[arg(long, requires = "from", conflicts_with_all = LIVE)]
    keep_workloads: bool,
    /// With --from: also load the history before the newest base that precedes the moment, which takes longer
    #[arg(long, requires = "from", conflicts_with_all = LIVE)]
    full_history: bool,
    /// With --from: the file that holds the passphrase of the CA in the backup [default: $RECKON_BACKUP_PASSPHRASE]
    #[arg(long, value_name = "FILE", requires = "from", conflicts_with_all = LIVE)]
    passphrase_file: Option<PathBuf>,
    #[command(flatten)]
    pub keys: KeyArgs,
    /// With --from: if the key of the backup's Secrets is lost, restore everything else
    #[arg(long, requires = "from")]
    pub without_secrets: bool,
}

impl Flags {
    /// Finds the key of the backup's Secrets: by the flags, in the data directory, beside the passphrase, or in one of `pki`.
    async fn unlock(&self, url: &str, pki: Vec<PathBuf>) -> Result<Unlocked> {
        let archive = Archive::open(url)?;
        let copies = keyring::load(&archive, select_cluster(&archive, self.cluster).await?).await?;
        let own = self.data_dir.iter().flat_map(|it| secret_keys::pki_of(it));
        let beside = self.passphrase_file.as_deref().and_then(Path::parent);
        let directories = Vec::from_iter(own.chain(beside.map(Path::to_owned)).chain(pki));
        let unlocking = self
            .keys
            .unlock(&copies, &directories, self.without_secrets);
        unlocking.await
    }
}

/// What the backup has of the old cluster's CA.
enum Ca {
    Absent,
    NeedsPassphrase,
    Decrypted(Authority),
}

impl Ca {
    /// Fails if the passphrase is wrong, or if the data directory has a different CA. Writes nothing.
    async fn load(archive: &Archive, flags: &Flags) -> Result<Self> {
        let cluster = select_cluster(archive, flags.cluster).await?;
        let Some(passphrase) = passphrase::read(flags.passphrase_file.as_deref())? else {
            return Ok(match authority::is_saved(archive, cluster).await? {
                true => Self::NeedsPassphrase,
                false => Self::Absent,
            });
        };
        let Some(authority) = authority::load(archive, cluster, &passphrase).await? else {
            if flags.passphrase_file.is_some() {
                bail!(
                    "the backup of cluster {cluster} does not include a CA: omit --passphrase-file, and copy ca.crt and ca.key yourself"
                );
            }
            return Ok(Self::Absent);
        };
        if let Some(data_dir) = &flags.data_dir {
            saved::check_fits(&authority, &data_dir.join("pki"))?;
        }
        Ok(Self::Decrypted(authority))
    }

    fn describe(&self) -> &'static str {
        match self {
            Self::Absent => {
                "The backup has no CA. Old kubeconfigs and agents work only if the old ca.crt and ca.key are in pki/ before the first start."
            }
            Self::NeedsPassphrase => {
                "The backup has the CA, but no passphrase was given (--passphrase-file). Old kubeconfigs and agents work only if the old \
                 ca.crt and ca.key are in pki/ before the first start."
            }
            Self::Decrypted(_) => {
                "The CA comes from the backup, so old kubeconfigs and agents' certificates stay valid."
            }
        }
    }
}

pub async fn run(
    url: &str,
    flags: &Flags,
    at: Option<String>,
    dry_run: bool,
    format: Option<Format>,
    pki: Vec<PathBuf>,
) -> Result<ExitCode> {
    let data_dir = flags.data_dir.as_deref();
    let work = async {
        let Unlocked { keys, key_file } = flags.unlock(url, pki).await?;
        let options = RestoreOptions {
            cluster: flags.cluster,
            at,
            gap: flags.revision_gap,
            user: operator(),
            keep_workloads: flags.keep_workloads,
            full_history: flags.full_history,
            secrets: keys,
        };
        if dry_run {
            return try_out(url, flags, &options, format).await;
        }
        let data_dir = data_dir.context("--from needs --data-dir DIR, or --dry-run")?;
        create(url, flags, data_dir, &options, key_file, format).await
    };
    let stop = shutdown_signal()?;
    tokio::select! {
        done = work => done.map(|()| ExitCode::SUCCESS),
        () = stop => {
            let advice = data_dir.filter(|_| !dry_run).map(|data_dir| format!(" Empty {} before you restore into it again.", data_dir.display()));
            output::eprint_line(&format!("Interrupted: no cluster was created.{}", advice.unwrap_or_default()));
            Ok(ExitCode::from(INTERRUPTED))
        }
    }
}

async fn create(
    url: &str,
    flags: &Flags,
    data_dir: &Path,
    options: &RestoreOptions,
    key_file: Option<PathBuf>,
    format: Option<Format>,
) -> Result<()> {
    let archive = Archive::open(url)?;
    let ca = Ca::load(&archive, flags).await?;
    let restored = restore(&archive, data_dir, options).await?;
    let mut answer = json!(restored);
    if let Ca::Decrypted(authority) = &ca {
        saved::install(authority, &data_dir.join("pki"))
            .context("the history was restored, but the CA was not")?;
        answer["includesCa"] = json!(true);
    }
    let mut secrets = secrets(&restored);
    if let Some(key_file) = key_file {
        let copy = secret_keys::copy(&key_file, &data_dir.join("pki"))
            .context("the history was restored, but the key file was not copied")?;
        secrets += &format!("\nThe key of the Secrets is in {}.", copy.display());
    }
    let directory = shell_quote(&data_dir.to_string_lossy());
    output::print(format, &answer, || {
        format!(
            "Restored {}.\nThe next {} revisions are skipped, because the old cluster may have issued them.\nThe new cluster is {}; it \
             starts at revision {}, and includes the old cluster's history{}.\n{}\n{}\n\nStart its first server, at an address that the agents \
             know:\n  reckon server --init --data-dir {directory}\nor start all of it on this machine:\n  reckon up --data-dir {}\n",
            summary(&restored),
            restored.gap,
            restored.cluster,
            restored.revision,
            restored.base.map_or_else(String::new, |base| {
                format!(
                    " after the base at revision {base} (--full-history loads what precedes it)"
                )
            }),
            workloads(options).to_owned() + &volumes(&restored) + &secrets,
            ca.describe(),
            shell_quote(&up_directory(data_dir).to_string_lossy()),
        )
    })
}

/// Runs the whole restore in a temporary directory, so that it fails where the real one would.
async fn try_out(
    url: &str,
    flags: &Flags,
    options: &RestoreOptions,
    format: Option<Format>,
) -> Result<()> {
    let archive = Archive::open(url)?;
    if let Some(data_dir) = &flags.data_dir {
        new_cluster::check_unused(data_dir)?;
    }
    let ca = Ca::load(&archive, flags).await?;
    let scratch = tempfile::Builder::new().prefix("reckon-restore-").tempdir();
    let scratch = scratch.context("failed to create a temporary directory; check $TMPDIR")?;
    let restored = restore(&archive, scratch.path(), options).await?;
    let mut answer = json!({
        "dryRun": true, "from": restored.from, "before": restored.before, "beforeRevision": restored.before_revision,
        "archiveRevision": restored.archive_revision, "at": restored.at, "atTime": restored.at_time, "gap": restored.gap,
        "objects": restored.objects, "resources": restored.resources, "includesCa": matches!(ca, Ca::Decrypted(_)),
    });
    for (field, names) in [
        ("retainedVolumes", &restored.retained_volumes),
        ("newerSecrets", &restored.newer_secrets),
        ("missingSecrets", &restored.missing_secrets),
    ] {
        if !names.is_empty() {
            answer[field] = json!(names);
        }
    }
    output::print(format, &answer, || {
        let counts = restored.resources.iter();
        let counts: Vec<_> = counts
            .map(|(resource, count)| format!("{count:>8} {resource}"))
            .collect();
        format!(
            "Would restore {}:\n{}\n{}\n{}\nNothing was written (dry run).\n",
            summary(&restored),
            counts.join("\n"),
            workloads(options).to_owned() + &volumes(&restored) + &secrets(&restored),
            ca.describe(),
        )
    })
}

async fn restore(archive: &Archive, data_dir: &Path, options: &RestoreOptions) -> Result<Restored> {
    let progress = Progress::start("Scanning the backup");
    let on_progress = |done, total| match done < total {
        true => progress.advance("Loading the backup", done, total),
        false => progress.doing("Writing the new cluster's state"),
    };
    Ok(new_cluster::restore(archive, data_dir, options, on_progress).await?)
}

fn summary(restored: &Restored) -> String {
    let ends = match (restored.before_revision, restored.archive_revision) {
        (loaded, reaches) if loaded < reaches => format!(
            "whose history was loaded up to revision {loaded}, the end of that contiguous range; the backup ends at revision {reaches}"
        ),
        (loaded, _) => format!("whose backup ends at revision {loaded}"),
    };
    format!(
        "{} objects as of revision {} ({}) of cluster {}, {ends}",
        restored.objects, restored.at, restored.at_time, restored.before
    )
}

fn workloads(options: &RestoreOptions) -> &'static str {
    match options.keep_workloads {
        true => {
            "Nodes and pods are kept: agents that rejoin adopt these pods' containers, and stop all others."
        }
        false => {
            "Nodes and running pods are not kept: agents that rejoin replace all their containers. --keep-workloads avoids that."
        }
    }
}

fn volumes(restored: &Restored) -> String {
    match restored.retained_volumes.join(", ").as_str() {
        "" => String::new(),
        names => format!(
            "\nThese PersistentVolumes have no claim in the new cluster, and keep their data under the reclaim policy Retain: {names}."
        ),
    }
}

fn secrets(restored: &Restored) -> String {
    let line = |what: &str, names: &[String]| match names {
        [] => String::new(),
        names => format!("\nThese Secrets {what}: {}.", names.join(", ")),
    };
    let newer =
        "are as the backup's end has them, because the versions of that moment were shredded";
    let missing = "are left out, because they cannot be decrypted";
    line(newer, &restored.newer_secrets) + &line(missing, &restored.missing_secrets)
}

/// `reckon up` keeps its first server's data in `DIR/server-1`.
fn up_directory(data_dir: &Path) -> &Path {
    match data_dir.parent().filter(|_| data_dir.ends_with("server-1")) {
        Some(parent) if parent.as_os_str().is_empty() => Path::new("."),
        Some(parent) => parent,
        None => data_dir,
    }
}
