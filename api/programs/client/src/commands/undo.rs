//! `reckon undo`: inverts selected changes, and keeps all others.

use std::process::ExitCode;

use anyhow::{Context, Result};
use protocol::{RestoreRequest, UndoSelection};

use super::live_restore;
use crate::connection::Connection;
use crate::input;

#[derive(clap::Args)]
#[command(group(clap::ArgGroup::new("changes").args(["revision", "id", "since", "release"]).required(true).multiple(true)))]
#[command(group(clap::ArgGroup::new("period").args(["since", "release"])))]
#[command(after_help = "\
Examples:
  reckon undo 1042 --dry-run            one change, by the revision that 'reckon history' shows
  reckon undo 1042 --restart --wait 5m  also roll the pods that carry it, and wait for the service
  reckon undo --user ann --since 2h     all that one user changed
  reckon undo deployments --since 10:00Z --until 10:05Z --field spec.replicas
  reckon undo --release shop -n shop    Helm's last install, upgrade, rollback or uninstall

Like 'git revert', it inverts only the selected changes, with their effects. It tries the result in a sandbox first. \
After a conflict, or if that would do harm, it writes nothing, and asks: the earlier version, or the present one? \
--revert and --keep give the answer.

The rules of 'reckon restore' apply: live state is left alone, and no volume's data is deleted. If an object is not back, the exit \
code is 1.")]
pub struct Args {
    /// The revisions of the changes; with --since, only the changes of this KIND or KIND/NAME
    #[arg(conflicts_with_all = ["id", "release"])]
    revision: Vec<String>,
    /// Undo the request, restore or undo that has this Audit-Id, or the kubectl command or Helm operation that 'reckon history' shows with this id
    #[arg(long, conflicts_with = "release")]
    id: Option<String>,
    /// Undo the changes of this user, also as an impersonator
    #[arg(long, value_name = "NAME", requires = "since")]
    user: Option<String>,
    /// Undo users' changes from this revision or time on, such as 1042, 2h or 2026-11-21T08:00+01:00
    #[arg(long, value_name = "REVISION|TIME", allow_hyphen_values = true, conflicts_with_all = ["id", "release"])]
    since: Option<String>,
    /// With --since or --release: the last revision or time
    #[arg(
        long,
        requires = "period",
        value_name = "REVISION|TIME",
        allow_hyphen_values = true
    )]
    until: Option<String>,
    /// With --since: only changes with one of these verbs; update includes patch
    #[arg(long, requires = "since", value_delimiter = ',', ignore_case = true, value_parser = ["create", "update", "patch", "delete"])]
    verb: Vec<String>,
    /// With --since: only objects with these labels before or after the change, such as app=web
    #[arg(long, requires = "since", short = 'l')]
    selector: Option<String>,
    /// With --since: only the changes that touch this field, such as spec.replicas, each undone whole. With revisions: revert only this
    /// field of them; may be repeated
    #[arg(long, value_name = "PATH", conflicts_with_all = ["id", "release"])]
    field: Vec<String>,
    /// With a kind: in all namespaces, and not only in that of the context
    #[arg(short = 'A', long, conflicts_with_all = ["namespace", "release"])]
    all_namespaces: bool,
    /// Undo Helm's last operation on this release, including its cluster-scoped objects
    #[arg(long, value_name = "NAME")]
    release: Option<String>,
    /// Undo only the changes in this namespace; with --release, the release's namespace [default: all; with --release, the context's]
    #[arg(short, long)]
    namespace: Option<String>,
    /// The answer to all conflicts: keep the later changes, or revert them too
    #[arg(long, value_name = "ANSWER")]
    conflicts: Option<Answer>,
    /// Show what would change, without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    live: live_restore::Flags,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Answer {
    Keep,
    Revert,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let id = args.id.as_deref().map(str::parse).transpose();
    let id = id.context("--id must be an Audit-Id, which is a UUID")?;
    let client = args.connection.client()?;
    let since = match &args.since {
        Some(since) => Some(input::time::for_writing(since, Some(&client)).await?),
        None => None,
    };
    let until = match &args.until {
        Some(until) => Some(input::time::for_writing(until, Some(&client)).await?),
        None => None,
    };
    let (target, of_target) = match (&since, &live_restore::targets::words(&args.revision)?[..]) {
        (None, _) | (_, []) => (None, None),
        (_, [word]) if args.revision[0].parse::<u64>().is_err() => {
            let (target, namespace) =
                live_restore::targets::resolve(&client, word, args.namespace.as_deref()).await?;
            (Some(target), namespace.filter(|_| !args.all_namespaces))
        }
        _ => anyhow::bail!("--since takes one KIND or KIND/NAME, and no revisions"),
    };
    let mut revisions = args.revision.iter().filter(|_| since.is_none()).map(|it| {
        it.parse()
            .with_context(|| format!("{it:?} is not a revision; a kind or an object needs --since"))
    });
    let of_context = client.namespace.as_deref().unwrap_or("default");
    let mut only_fields = args.field;
    let field = since.as_ref().and_then(|_| only_fields.pop());
    anyhow::ensure!(
        since.is_none() || only_fields.is_empty(),
        "--since takes one --field"
    );
    // The user has named the objects of a revision, an id or a release.
    let is_search =
        since.is_some() && !args.all_namespaces && args.namespace.is_none() && target.is_none();
    let home = client.namespace.as_deref().filter(|_| is_search);
    let request = RestoreRequest {
        namespace: args
            .namespace
            .or(of_target)
            .or(args.release.is_some().then(|| of_context.to_owned())),
        undo: Some(UndoSelection {
            revision: revisions.next().transpose()?,
            revisions: revisions.collect::<Result<_>>()?,
            until,
            target,
            verbs: args.verb,
            label_selector: args.selector,
            field,
            only_fields,
            id,
            user: args.user,
            since,
            release: args.release,
            skip_conflicts: args.conflicts == Some(Answer::Keep),
            revert_conflicts: args.conflicts == Some(Answer::Revert),
        }),
        dry_run: args.dry_run,
        ..RestoreRequest::default()
    };
    live_restore::run(&client, request, &args.live, home, args.connection.output).await
}
