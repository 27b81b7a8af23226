//! Creates the data directory of a new cluster from a backup, or tries that in a temporary directory.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result};
use history::archive::Archive;
use history::restore::new_cluster::{self, RestoreOptions, Restored};
use serde_json::json;

use super::Request;
use super::keys::Ca;
use super::text::{self, summary};
use crate::cli::operator;
use crate::cli::progress::Progress;
use crate::pki::saved;
use crate::secret_keys::{self, Unlocked};
use client::exit_code::INTERRUPTED;
use client::output::{self, Format, shell_quote};
use client::signal::shutdown_signal;

pub async fn run(request: &Request, dry_run: bool, format: Option<Format>) -> Result<ExitCode> {
    let data_dir = request.data_dir.as_deref();
    let work = async {
        let Unlocked { keys, key_file } = request.unlock().await?;
        let options = RestoreOptions {
            cluster: request.cluster,
            at: request.at.clone(),
            gap: request.revision_gap,
            user: operator(),
            keep_workloads: request.keep_workloads,
            full_history: request.full_history,
            secrets: keys,
        };
        if dry_run {
            return try_out(request, &options, format).await;
        }
        let data_dir = data_dir.context("--from needs --data-dir DIR, or --dry-run")?;
        create(request, data_dir, &options, key_file, format).await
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
    request: &Request,
    data_dir: &Path,
    options: &RestoreOptions,
    key_file: Option<PathBuf>,
    format: Option<Format>,
) -> Result<()> {
    let archive = Archive::open(&request.url)?;
    let ca = Ca::load(&archive, request).await?;
    let restored = restore(&archive, data_dir, options).await?;
    let mut answer = json!(restored);
    if let Ca::Decrypted(authority) = &ca {
        saved::install(authority, &data_dir.join("pki"))
            .context("the history was restored, but the CA was not")?;
        answer["includesCa"] = json!(true);
    }
    let mut notes = text::notes(options, &restored.notes);
    if let Some(key_file) = key_file {
        let copy = secret_keys::copy(&key_file, &data_dir.join("pki"))
            .context("the history was restored, but the key file was not copied")?;
        notes += &format!("\nThe key of the Secrets is in {}.", copy.display());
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
            notes,
            ca.describe(),
            shell_quote(&up_directory(data_dir).to_string_lossy()),
        )
    })
}

/// Runs the whole restore in a temporary directory, so that it fails where the real one would.
async fn try_out(
    request: &Request,
    options: &RestoreOptions,
    format: Option<Format>,
) -> Result<()> {
    let archive = Archive::open(&request.url)?;
    if let Some(data_dir) = &request.data_dir {
        new_cluster::check_unused(data_dir)?;
    }
    let ca = Ca::load(&archive, request).await?;
    let scratch = tempfile::Builder::new().prefix("reckon-restore-").tempdir();
    let scratch = scratch.context("failed to create a temporary directory; check $TMPDIR")?;
    let restored = restore(&archive, scratch.path(), options).await?;
    let mut answer = json!({
        "dryRun": true, "from": restored.from, "before": restored.before, "beforeRevision": restored.before_revision,
        "archiveRevision": restored.archive_revision, "at": restored.at, "atTime": restored.at_time, "gap": restored.gap,
        "objects": restored.objects, "resources": restored.resources, "includesCa": matches!(ca, Ca::Decrypted(_)),
    });
    for (field, list) in types::json::entries(&json!(restored.notes)) {
        answer[field] = list.clone();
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
            text::notes(options, &restored.notes),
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

/// `reckon up` keeps its first server's data in `DIR/server-1`.
fn up_directory(data_dir: &Path) -> &Path {
    match data_dir.parent().filter(|_| data_dir.ends_with("server-1")) {
        Some(parent) if parent.as_os_str().is_empty() => Path::new("."),
        Some(parent) => parent,
        None => data_dir,
    }
}
