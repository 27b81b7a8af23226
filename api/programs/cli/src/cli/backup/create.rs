//! `reckon backup create`: fetches from a server the files that the backup lacks, and writes them.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::OnceLock;

use anyhow::{Context, Result, anyhow};
use archive::authority::{self, Authority};
use archive::holes;
use archive::new_base::{self, When};
use archive::{Archive, ArchiveError, Policy, Source, Written, branches, merge, read_back, write};
use protocol::{HoldList, Status};
use serde_json::json;

use super::source::{ApiSource, failed};
use super::{URLS, size};
use crate::cli::passphrase;
use crate::cli::progress::Progress;
use crate::pki::saved;
use client::connection::Connection;
use client::kubeconfig;
use client::output;

#[derive(clap::Args)]
#[command(after_help = format!("\
Examples:
  reckon backup create --backup file:///var/backups/reckon
  reckon backup create --backup s3://backups/reckon
  reckon backup create --backup s3://backups/reckon --include-ca --passphrase-file /root/passphrase

A backup contains the whole history, so 'reckon recover --backup URL --at MOMENT' can create a cluster as of any moment \
that it covers. A repeated run writes only the new events, plus any that are missing from the backup and that the cluster still has. \
It first reads back the newest base and its events. Small files are merged into larger ones, if the credentials allow deletion. \
Once the events since the last base outweigh it, a new base is written, from which later restores start. For continuous backups, use 'reckon server --archive URL'.

The backup also holds the CA, the key of the Secrets and the servers' settings, encrypted for the cluster's recovery key. Without a \
recovery key, keep pki/secrets.key elsewhere, and run this on a server with --include-ca, so that kubeconfigs and agents' certificates \
work after a restore.

{URLS}"))]
pub struct Args {
    /// The URL to write the backup to
    #[arg(long = "backup", alias = "to", value_name = "URL")]
    to: String,
    /// Write a new base now, so that restores of later moments need not read the events before it
    #[arg(long)]
    new_base: bool,
    /// Include the cluster's CA, encrypted with the passphrase in --passphrase-file or $RECKON_BACKUP_PASSPHRASE
    #[arg(long)]
    include_ca: bool,
    /// With --include-ca: the file that holds the passphrase
    #[arg(long, value_name = "FILE", requires = "include_ca")]
    passphrase_file: Option<PathBuf>,
    /// With --include-ca: the directory that holds ca.crt and ca.key [default: pki/ beside the kubeconfig, or that of this machine's server]
    #[arg(long, value_name = "DIR", requires = "include_ca")]
    pki_dir: Option<PathBuf>,
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let client = args.connection.client()?;
    let ca = args
        .include_ca
        .then(|| ca_and_passphrase(&args))
        .transpose()?;
    let archive = Archive::begin(&args.to)?;
    let status: Status = client.read("/reckon/v1/status").await?;
    let newest = status.revision;
    let progress = Progress::start("Scanning the backup");
    let source = ApiSource {
        client: &client,
        progress: &progress,
    };
    let (archive, is_read_back) = branch_to_continue(&archive, &source).await?;
    let start = OnceLock::new();
    let told = |written: &Written| {
        let start = *start.get_or_init(|| written.revision);
        let done = written.revision.min(newest).saturating_sub(start);
        progress.advance("Writing events", done, newest.saturating_sub(start));
    };
    let mut written = write(&archive, &source, None, told).await?;
    let when = if args.new_base {
        When::Now
    } else {
        When::Due(Policy::default().base_bytes)
    };
    let holds: Result<HoldList, _> = client.read("/reckon/v1/holds").await;
    // If the holds are unknown, merging keeps every renewal.
    let hold = holds.as_ref().map_or(Some(0), |holds| {
        holds.items.iter().map(|hold| hold.revision).min()
    });
    let base = match holds {
        Ok(holds) => {
            maintain_bases(&archive, &source, &mut written, (holds.horizon, hold), when).await
        }
        Err(error) => Err(failed(error)),
    };
    // Perhaps nobody else does, and each backup looks at every file.
    progress.doing("Merging small files");
    let merged = merge(&archive, written.cluster, hold).await;
    drop(progress);
    let base = match base {
        Ok(base) => base,
        Err(error) if args.new_base => {
            return Err(error).context("the history was backed up, but no base was written");
        }
        Err(error) => {
            output::eprint_line(&format!(
                "warning: the backup succeeded, but its bases could not be maintained: {error}"
            ));
            None
        }
    };
    warn(&written);
    if let Some(warning) = archive.conditional_writes_warning() {
        output::eprint_line(&format!("warning: {warning}"));
    }
    if let Err(error) = merged {
        output::eprint_line(&format!(
            "warning: the backup succeeded, but its small files could not be merged: {error}"
        ));
    }
    if let Some((ca, passphrase)) = &ca {
        let saved = authority::save(&archive, written.cluster, ca, passphrase).await;
        saved.context("the history was backed up, but the CA was not")?;
    }
    print(&args, archive.url(), &written, base, is_read_back)?;
    Ok(ExitCode::SUCCESS)
}

fn warn(written: &Written) {
    if let Some(why) = &written.unchecked {
        output::eprint_line(&format!(
            "warning: part of the existing backup is unreadable; new events were written after its last file: {why}"
        ));
    }
    for warning in written
        .missing_bundle()
        .into_iter()
        .chain(written.undeleted_keys.as_deref())
    {
        output::eprint_line(&format!("warning: {warning}"));
    }
}

fn print(
    args: &Args,
    url: &str,
    written: &Written,
    base: Option<u64>,
    is_read_back: bool,
) -> Result<()> {
    let mut answer = json!({
        "url": url,
        "cluster": written.cluster,
        "revision": written.revision,
        "digest": written.digest.to_string(),
        "files": written.files,
        "bytes": written.bytes,
    });
    if let Some(revision) = base {
        answer["base"] = json!(revision);
    }
    if !is_read_back {
        answer["readBack"] = json!(false);
    }
    if args.include_ca {
        answer["includesCa"] = json!(true);
    }
    output::print(args.connection.output, &answer, || {
        let ca = if args.include_ca {
            " The backup includes the encrypted CA; keep the passphrase elsewhere."
        } else {
            ""
        };
        let what = match written.files {
            0 => "no new events".to_owned(),
            files => format!("{files} new files, {}", size(written.bytes)),
        };
        let base = match (base, args.new_base) {
            (Some(revision), _) => format!(" A new base is at revision {revision}."),
            (None, true) => {
                " No new base was written: there is one at the end, or at the earliest hold."
                    .to_owned()
            }
            (None, false) => String::new(),
        };
        let next = if is_read_back {
            format!(
                "To recover the cluster from it: reckon recover --backup {url} --recovery-key-file FILE [--at REVISION|TIME]"
            )
        } else {
            format!(
                "It is not known whether the cluster can be recovered from it. To find out: reckon backup verify --backup {url}"
            )
        };
        format!(
            "Backed up to revision {} at {url}: {what}.{base}{ca}\n{next}\n",
            written.revision
        )
    })?;
    Ok(())
}

/// Also reads back what a recovery would load, so that the write replaces any damaged file. False: that failed.
async fn branch_to_continue(archive: &Archive, source: &ApiSource<'_>) -> Result<(Archive, bool)> {
    let archive = branches::for_writing(archive, source).await?.remembering();
    if let Some(branch) = archive.branch() {
        output::eprint_line(&format!("warning: {}", branches::warning(branch)));
    }
    match read_back::newest_chain(&archive, source.cluster().await?).await {
        // A refusal says that there is no backup yet.
        Ok(_) | Err(ArchiveError::Refused(_)) => Ok((archive, true)),
        Err(error) => {
            output::eprint_line(&format!(
                "warning: failed to read the existing backup back: {error}"
            ));
            Ok((archive, false))
        }
    }
}

/// Writes a new base if one is due, and fills the holes before existing ones. Adds the files to `written`, and returns the new base's
/// revision.
async fn maintain_bases(
    archive: &Archive,
    source: &ApiSource<'_>,
    written: &mut Written,
    (horizon, hold): (u64, Option<u64>),
    when: When,
) -> Result<Option<u64>, ArchiveError> {
    source.progress.doing("Checking the bases");
    let filled = holes::fill(archive, source, horizon).await?;
    let base = new_base::write(archive, source, written, hold, when).await?;
    for more in base.iter().chain([&filled]) {
        written.files += more.files;
        written.bytes += more.bytes;
    }
    Ok(base.map(|base| base.revision))
}

/// The CA must be the one that the kubeconfig trusts: another cluster's would be found useless only after a disaster.
fn ca_and_passphrase(args: &Args) -> Result<(Authority, Vec<u8>)> {
    const NO_CA: &str = "failed to load the CA; run this on a server, and set --pki-dir if needed";

    let passphrase = passphrase::read(args.passphrase_file.as_deref())?.with_context(|| {
        format!(
            "--include-ca needs a passphrase: use --passphrase-file FILE, or set ${}",
            passphrase::VARIABLE
        )
    })?;
    let trusted = kubeconfig::authority_pem(&args.connection.config()?);
    let mut directories = match &args.pki_dir {
        Some(named) => vec![named.clone()],
        None => args.connection.pki_directories(),
    };

    // Of several directories, the error is that of the first one that exists.
    directories.sort_by_key(|pki| !pki.exists());
    let mut refusal = None;
    for pki in &directories {
        let error = match saved::read(pki) {
            Ok(ca) if ca.is_in(trusted.as_bytes()) => return Ok((ca, passphrase)),
            Ok(_) => anyhow!(
                "the CA in {} is not the one that the kubeconfig trusts; set --pki-dir to this cluster's pki directory",
                pki.display()
            ),
            Err(error) => error.context(NO_CA),
        };
        refusal.get_or_insert(error);
    }
    Err(refusal.unwrap_or_else(|| anyhow!(NO_CA)))
}
