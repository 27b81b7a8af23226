//! `reckon verify --checkpoint --backup`: recomputes a checkpoint's digest from a backup.

use std::os::unix::fs::PermissionsExt;
use std::process::ExitCode;

use anyhow::{Context, Result};
use archive::{Archive, Chains, select_cluster};
use checkpoint::Proof;
use client::commands::verify::Args;
use client::exit_code::INTERRUPTED;
use client::signal::shutdown_signal;
use protocol::Checkpoint;
use uuid::Uuid;

use super::progress::Progress;

pub async fn run(url: &str, args: &Args) -> Result<ExitCode> {
    let trusted = args.checkpoint.read(&args.connection)?;
    let trusted = trusted.context("--backup needs --checkpoint")?;
    let cluster = args
        .checkpoint
        .cluster
        .unwrap_or(trusted.checkpoint.cluster);
    // The loaded history contains Secrets, so an interruption must remove it too.
    let stop = shutdown_signal()?;
    let (proof, without) = tokio::select! {
        loaded = load(url, cluster, &trusted.checkpoint) => loaded?,
        () = stop => return Ok(ExitCode::from(INTERRUPTED)),
    };
    trusted.print_for_backup(proof, without, &args.connection)
}

/// Loading recomputes the chain, and checks each object against the hash in its event. Also returns the resources whose contents were pruned.
async fn load(
    url: &str,
    cluster: Uuid,
    signed: &Checkpoint,
) -> Result<(Result<Proof, String>, Vec<String>)> {
    let (archive, progress) = (Archive::open(url)?, Progress::start("Scanning the backup"));
    let chains = Chains::of(&archive, select_cluster(&archive, Some(cluster)).await?).await?;
    let folder = tempfile::Builder::new()
        .prefix("reckon-verify-")
        .permissions(PermissionsExt::from_mode(0o700))
        .tempdir()
        .context("failed to create a temporary directory; check $TMPDIR")?;
    let on_progress = |step| progress.of_archive(step);
    let loading = chains.recompute(&archive, signed.revision, folder.path(), on_progress);
    let (loaded, without) = loading.await?;
    let proof = Proof {
        first: loaded.begins.map_or(0, |base| base.revision) + 1,
        events: loaded.events,
    };
    let proof = proof.check(signed, loaded.view.revision, loaded.view.digest);
    Ok((proof, without.iter().map(ToString::to_string).collect()))
}
