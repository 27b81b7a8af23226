//! `reckon backup expire`: deletes the history before a base.

use std::process::ExitCode;

use anyhow::{Context, Result};
use archive::Archive;
use archive::expire::Plan;
use serde_json::json;
use uuid::Uuid;

use super::{URLS, size};
use crate::backup_keys::choose_unambiguous;
use crate::cli::progress::Progress;
use client::input::consent::Consent;
use client::output::{self, Format};

#[derive(clap::Args)]
#[command(after_help = format!("\
Examples:
  reckon backup expire --backup s3://backups/reckon --retention 1y --dry-run
  reckon backup expire --backup s3://backups/reckon --retention 90d

Finds the newest base that is at least as old as the retention and precedes every hold in the backup, verifies it, and deletes the \
events and bases before it. Age counts from the backup's newest event, not from this machine's clock. Keys, and other clusters at the \
URL, stay. If the command is interrupted, run it again.

{URLS}"))]
pub struct Args {
    /// The URL of the backup
    #[arg(long = "backup", value_name = "URL")]
    from: String,
    /// Keep at least this much history, such as 90d; 0s keeps the newest base and what follows it
    #[arg(long, value_name = "DURATION", value_parser = encoding::duration::retention_s)]
    retention: u64,
    /// The id of the cluster, if the URL has backups of several [default: the newest descendant]
    #[arg(long, value_name = "ID")]
    cluster: Option<Uuid>,
    /// Verify the base and print what would be freed, but change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
    /// Print machine-readable output in this format
    #[arg(short, long, value_name = "FORMAT", value_enum)]
    output: Option<Format>,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let archive = Archive::open(&args.from)?;
    let cluster = choose_unambiguous(&archive, args.cluster).await?;
    let progress = Progress::start("Checking the backup");
    let plan = Plan::new(&archive, cluster, args.retention).await;
    let plan = plan.context("nothing was deleted; check the backup with 'reckon backup verify'")?;
    drop(progress);
    if !args.dry_run {
        if let Some((revision, time)) = plan.base {
            let loss = format!(
                "This deletes all of the backup's history before {} (revision {revision}), which is {}.",
                time.milli(),
                size(plan.bytes())
            );
            args.consent.require(&loss).await?;
        }
        let _progress = Progress::start("Deleting the expired files");
        let deleted = plan.execute(&archive).await;
        deleted.context("the expiry is incomplete; run the command again")?;
    }
    let answer = json!({
        "url": args.from, "cluster": cluster, "dryRun": args.dry_run, "files": plan.files.len(), "bytes": plan.bytes(),
        "base": plan.base.map(|(revision, time)| json!({"revision": revision, "time": time.milli()})),
        "hold": plan.hold.as_ref().map(|(name, revision)| json!({"name": name.as_str(), "revision": revision})),
    });
    output::print(args.output, &answer, || text(&plan, args.dry_run))?;
    Ok(ExitCode::SUCCESS)
}

fn text(plan: &Plan, dry_run: bool) -> String {
    let mut text = match plan.base {
        Some((revision, time)) => format!(
            "{} {} in {} files: the history before the base at revision {revision} ({}).\n",
            if dry_run { "Would free" } else { "Freed" },
            size(plan.bytes()),
            plan.files.len(),
            time.milli()
        ),
        None if plan.hold.is_some() => "Nothing to expire.\n".to_owned(),
        None => "Nothing to expire: no files precede a base of that age. 'reckon backup list' shows the bases.\n".to_owned(),
    };
    if let Some((name, revision)) = &plan.hold {
        let name = output::escape(name);
        text += &format!("The hold {name} keeps the history from revision {revision}.\n");
    }
    text
}
