//! `reckon replay --backup`: decides the controllers' recorded rounds again in this process.

use std::process::ExitCode;

use anyhow::{Context, Result};
use archive::Archive;
use client::commands::replay::{Args, Printer};
use client::exit_code::INTERRUPTED;
use client::signal::shutdown_signal;
use replay::{Replay, Request, of_backup};
use seams::{Runtime, ThreadRuntime};
use tokio::sync::mpsc;

use super::progress::Progress;

pub async fn run(url: &str, args: &Args) -> Result<ExitCode> {
    let mut printer = args.printer()?;
    // The loaded history contains Secrets, so an interruption must remove it too.
    let stop = shutdown_signal()?;
    tokio::select! {
        replayed = offline(url, args, &mut printer) => replayed?,
        () = stop => return Ok(ExitCode::from(INTERRUPTED)),
    }
    printer.exit_code()
}

async fn offline(url: &str, args: &Args, printer: &mut Printer) -> Result<()> {
    let (archive, flags) = (Archive::open(url)?, args.request(None).await?);
    let request = Request {
        from: flags.from,
        to: flags.to,
        controller: flags.controller,
        break_on: flags.break_on,
        namespace: flags.namespace,
        verbose: flags.verbose,
        show_secrets: flags.show_secrets,
    };
    let folder = tempfile::Builder::new()
        .prefix("reckon-replay-")
        .permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700))
        .tempdir()
        .context("failed to create a temporary directory; check $TMPDIR")?;
    let loading = Progress::start("Scanning the backup");
    let (on_progress, full) = (|step| loading.of_archive(step), args.full_history);
    let replay = of_backup(
        &archive,
        args.cluster,
        &request,
        full,
        folder.path(),
        on_progress,
    );
    let replay = replay.await?;
    drop(loading);
    let (sender, mut lines) = mpsc::channel(Replay::MAX_QUEUED_LINES);
    let printing = async move {
        while let Some(line) = lines.recv().await {
            printer.print(&line, &line)?;
        }
        Ok(())
    };
    let ((), printed) = tokio::join!(
        replay.run(ThreadRuntime.worker("replay")?, sender),
        printing
    );
    printed
}
