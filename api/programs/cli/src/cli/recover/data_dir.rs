//! Creates the data directory of a new cluster from a backup, or tries that in a temporary directory.

use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result};
use archive::Archive;
use recovery::new_cluster::{self, RestoreOptions, Restored};
use serde_json::json;

use super::host_files::HostFiles;
use super::keys::{Ca, Keys};
use super::text::{self, summary};
use super::{Request, servers};
use crate::backup_keys::choose_unambiguous;
use crate::cli::progress::Progress;
use crate::cli::{data_directory, operator};
use crate::installation::Role;
use crate::pki::saved;
use crate::secret_keys;
use client::exit_code::INTERRUPTED;
use client::output::{self, Format, shell_quote};
use client::signal::shutdown_signal;

pub async fn run(request: &Request, dry_run: bool, format: Option<Format>) -> Result<ExitCode> {
    let data_dir = request.data_dir.as_deref();
    let work = async {
        let (options, keys) = prepare(request).await?;
        if dry_run {
            return try_out(request, &options, keys.ca, format).await;
        }
        let data_dir = data_dir.context("--backup needs --data-dir DIR, or --dry-run")?;
        create(request, data_dir, &options, keys, format).await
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

/// Fails where a recovery would, and keeps nothing.
pub async fn check(request: &Request) -> Result<()> {
    let (options, _) = prepare(request).await?;
    restore_and_discard(&Archive::open(&request.url)?, &options)
        .await
        .map(drop)
}

async fn prepare(request: &Request) -> Result<(RestoreOptions, Keys)> {
    let archive = Archive::open(&request.url)?;
    let cluster = choose_unambiguous(&archive, request.cluster).await?;
    let keys = request.unlock(&archive, cluster).await?;
    let options = RestoreOptions {
        cluster: Some(cluster),
        at: request.at.clone(),
        gap: request.revision_gap,
        user: operator(),
        accepts_unreadable: request.accepts_unreadable,
        is_drill: request.is_drill,
        former_servers: keys
            .servers
            .iter()
            .map(|it| (it.settings.name.clone(), it.settings.advertise.clone()))
            .collect(),
        keep_workloads: request.keep_workloads,
        keep_running: request.keep_running,
        full_history: request.full_history,
        secrets: keys.secrets.keys.clone(),
        recovery_key: keys.recovery_key.clone(),
        settings_from: request.settings_from,
        moved_files: match &request.data_dir {
            Some(data_dir) if request.is_drill => HostFiles::lost(&keys.servers).within(data_dir),
            _ => Default::default(),
        },
    };
    Ok((options, keys))
}

async fn create(
    request: &Request,
    data_dir: &Path,
    options: &RestoreOptions,
    keys: Keys,
    format: Option<Format>,
) -> Result<()> {
    let archive = Archive::open(&request.url)?;
    let ca = keys.ca;
    let has_ca = matches!(ca, Ca::Decrypted(_)) || saved::read(&data_dir.join("pki")).is_ok();
    let lost_files = HostFiles::lost(&keys.servers);
    let (mut bundles, mut moved) = (servers::without_inherited(keys.servers), None);
    if request.is_drill {
        bundles = servers::for_drill(bundles);
    } else if has_ca {
        moved = servers::move_here(&mut bundles, data_dir)?;
    }
    let servers = servers::plan(&bundles, data_dir, has_ca)?;
    data_directory::ignore(data_dir, Role::Server);
    let restored = restore(&archive, data_dir, options).await?;
    let mut answer = json!(restored);
    if let Ca::Decrypted(authority) = &ca {
        saved::install(authority, &data_dir.join("pki"))
            .context("the history was restored, but the CA was not")?;
        answer["includesCa"] = json!(true);
    }
    let mut notes = text::notes(options, &restored.notes);
    notes += &text::unfinished_upgrade(restored.level);
    notes.extend(moved);
    if let Some(stored) = &restored.settings {
        let taken = stored.inherited();
        notes += &text::inherited(&taken);
        notes += &lost_files
            .write_back(&taken, data_dir)
            .context("the history was restored, but the files that its settings name were not")?;
    }
    if let Some(key_file) = keys.secrets.key_file {
        let copy = secret_keys::copy(&key_file, &data_dir.join("pki"))
            .context("the history was restored, but the key file was not copied")?;
        notes += &format!("\nThe key of the Secrets is in {}.", copy.display());
    }
    let directory = shell_quote(&data_dir.to_string_lossy());
    servers::write(&servers)
        .context("the history was restored, but the servers' settings were not")?;
    if !servers.is_empty() {
        answer["servers"] = json!(servers);
    }
    let start = servers::instructions(&servers, data_dir, has_ca, request.is_drill).unwrap_or_else(|| {
        format!("Start its first server, at an address that the agents know:\n  reckon server --init --data-dir {directory}\n")
    });
    output::print(format, &answer, || {
        format!(
            "Restored {}.\nThe next {} revisions are skipped, because the old cluster may have issued them.\nThe new cluster is {}; it \
             starts at revision {}, and includes the old cluster's history{}.\n{}\n{}\n\n{start}Or start all of it on this machine{}:\n  reckon up --data-dir {}\n",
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
            if restored.settings.is_some() {
                ""
            } else {
                ", adding the flags that you gave before"
            },
            shell_quote(&up_directory(data_dir).to_string_lossy()),
        )
    })
}

/// Runs the whole restore in a temporary directory, so that it fails where the real one would.
async fn try_out(
    request: &Request,
    options: &RestoreOptions,
    ca: Ca,
    format: Option<Format>,
) -> Result<()> {
    let archive = Archive::open(&request.url)?;
    if let Some(data_dir) = &request.data_dir {
        new_cluster::check_unused(data_dir)?;
    }
    let restored = restore_and_discard(&archive, options).await?;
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

async fn restore_and_discard(archive: &Archive, options: &RestoreOptions) -> Result<Restored> {
    let scratch = tempfile::Builder::new().prefix("reckon-restore-").tempdir();
    let scratch = scratch.context("failed to create a temporary directory; check $TMPDIR")?;
    restore(archive, scratch.path(), options).await
}

async fn restore(archive: &Archive, data_dir: &Path, options: &RestoreOptions) -> Result<Restored> {
    let progress = Progress::start("Scanning the backup");
    let on_progress = |done, total| {
        if done < total {
            progress.advance("Loading the backup", done, total)
        } else {
            progress.doing("Writing the new cluster's state")
        }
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
