//! `reckon undo`: inverts selected changes, and keeps all others.

use std::process::ExitCode;

use anyhow::{Context, Result};
use protocol::{RestoreRequest, UndoSelection};

use super::live_restore;
use crate::connection::Connection;
use crate::input;

#[derive(clap::Args)]
#[command(group(clap::ArgGroup::new("changes").args(["revision", "id", "user", "release"]).required(true)))]
#[command(after_help = "\
Examples:
  reckon undo 1042 --dry-run            one change, by the revision that 'reckon history' shows
  reckon undo --user ann --since 2h     all that one user changed
  reckon undo --release shop -n shop    Helm's last install, upgrade, rollback or uninstall

Like 'git revert', it inverts only the selected changes. A deleted object returns with everything that was deleted because of it. \
If a field has changed again, the conflict is shown, nothing is written, and the exit code is 1.

The rules of 'reckon restore' apply: objects are checked first, live state is left alone, and no volume's data is deleted.")]
pub struct Args {
    /// The revision of the change
    revision: Option<u64>,
    /// Undo the request, restore or undo that has this Audit-Id
    #[arg(long)]
    id: Option<String>,
    /// Undo the changes of this user, also as an impersonator
    #[arg(long, value_name = "NAME", requires = "since")]
    user: Option<String>,
    /// With --user: the first revision or time, such as 1042, 2h or 2026-11-21T08:00+01:00
    #[arg(long, value_name = "REVISION|TIME", allow_hyphen_values = true, conflicts_with_all = ["revision", "id", "release"])]
    since: Option<String>,
    /// Undo Helm's last operation on this release, including its cluster-scoped objects
    #[arg(long, value_name = "NAME")]
    release: Option<String>,
    /// Undo only the changes in this namespace; with --release, the release's namespace [default: all; with --release, the context's]
    #[arg(short, long)]
    namespace: Option<String>,
    /// Undo what has no conflict, and leave the rest as it is
    #[arg(long)]
    skip_conflicts: bool,
    /// Show what would change, without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    live: live_restore::Flags,
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let id = args.id.as_deref().map(str::parse).transpose();
    let id = id.context("--id must be an Audit-Id, which is a UUID")?;
    let client = args.connection.client()?;
    let since = match &args.since {
        Some(since) => Some(input::time::for_writing(since, Some(&client)).await?),
        None => None,
    };
    let of_context = client.namespace.as_deref().unwrap_or("default");
    let request = RestoreRequest {
        namespace: args
            .namespace
            .or(args.release.is_some().then(|| of_context.to_owned())),
        undo: Some(UndoSelection {
            revision: args.revision,
            id,
            user: args.user,
            since,
            release: args.release,
            skip_conflicts: args.skip_conflicts,
        }),
        dry_run: args.dry_run,
        ..RestoreRequest::default()
    };
    live_restore::run(&client, request, &args.live, args.connection.output).await
}
