//! `reckon restore`: returns objects of a running cluster to a state from its history or from a backup, or creates a new cluster from a
//! backup. The full program reads the backups.

use std::process::ExitCode;

use anyhow::{Result, bail};
use protocol::RestoreRequest;

use crate::commands::backup_flags::RestoreFlags;
use crate::commands::live_restore::{self, targets};
use crate::connection::Connection;
use crate::input;
use crate::rest::Client;

#[derive(clap::Args)]
#[command(group(clap::ArgGroup::new("destination").args(["data_dir", "dry_run", "object", "namespace"]).multiple(true)))]
#[command(mut_arg("data_dir", |directory| directory.conflicts_with_all(["apply_to", "delete_volume_data", "exclude", "include_live_state", "selector", "without_status", "from_snapshots", "keep_user", "revert_user", "replace_claim", "run_finalizers", "keep", "revert", "restart", "wait"])))]
#[command(after_help = "\
Examples:
  reckon restore configmap/a --at 120 --dry-run
  reckon restore --namespace shop --at 2026-11-21T08:00:00Z --keep secrets
  reckon restore deployments,configmaps -l app=web --before 1042
  reckon restore -A --at 1042
  reckon restore --backup s3://backups/reckon -n shop --at 2026-11-21T08:00:00Z

Name objects, a namespace with -n, or the whole cluster with -A. \
A restore discards everybody's later changes; 'reckon undo' inverts only some.

Objects that changed since that moment are reverted, deleted objects return with what they owned, and newer objects are deleted. \
An object whose immutable fields differ is replaced. On a terminal, deletions are listed and need your confirmation. \
What the cluster itself wrote is left to it, and so is declared live state, such as locks. It asks before it reverts a program, and writes nothing if a sandbox shows harm; --revert and --keep give the answer. \
A pending deletion is cancelled. \
Claims return to their volumes, and no volume's data is deleted without --delete-volume-data. If an object is not back, the exit \
code is 1.

A restore is one atomic event if it fits in 4 MiB and 900 changes. Otherwise it continues in further events with the same id. \
Ctrl-C stops between two events and reports the progress; run the same command to resume.

With --backup and a namespace or an object, the past state comes from that backup, which may be another cluster's. The command reads it \
and uploads the objects, up to 64 MiB, to the running cluster.

To create a new cluster from a backup, use 'reckon recover'.")]
pub struct Args {
    /// What to restore: KIND/NAME..., KIND NAME... or KIND[,KIND...] [default: all objects in the namespace, or in the cluster]
    #[arg(value_name = "KIND[/NAME]")]
    object: Vec<String>,
    /// Only the objects that have these labels, now or at the moment, such as app=web
    #[arg(short = 'l', long)]
    selector: Option<String>,
    /// The namespace to restore or, with KIND/NAME, the object's namespace
    #[arg(short, long)]
    namespace: Option<String>,
    /// Restore the whole cluster, regardless of the namespace of the kubeconfig context
    #[arg(short = 'A', long, conflicts_with = "namespace")]
    all_namespaces: bool,
    /// The revision or time to restore to, such as 1042, 10m or 2026-11-21T08:00+01:00. A time of day needs an offset [default with
    /// --backup: the end of the backup]
    #[arg(
        long,
        value_name = "REVISION|TIME",
        allow_hyphen_values = true,
        required_unless_present_any = ["from", "before"]
    )]
    at: Option<String>,
    /// Restore to the moment just before the change that has this revision
    #[arg(long, value_name = "REVISION", conflicts_with_all = ["at", "from"])]
    before: Option<u64>,
    #[command(flatten)]
    pub backup: RestoreFlags,
    /// Show what would change, without changing anything
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    live: live_restore::Flags,
    #[command(flatten)]
    pub connection: Connection,
}

/// Restores from the cluster's own history.
pub async fn run(args: Args) -> Result<ExitCode> {
    let client = args.connection.client()?;
    let request = args.request(&client).await?;
    args.send(&client, request).await
}

impl Args {
    /// Whether an object or a namespace is named.
    pub fn is_scoped(&self) -> bool {
        !self.object.is_empty() || self.namespace.is_some()
    }

    /// The request for a running cluster, without a backup's objects.
    pub async fn request(&self, client: &Client) -> Result<RestoreRequest> {
        let clock = self.backup.from.is_none().then_some(client);
        let mut request = RestoreRequest {
            at: self.moment(clock).await?.unwrap_or_default(),
            before: self.before,
            label_selector: self.selector.clone(),
            dry_run: self.dry_run,
            ..RestoreRequest::default()
        };
        targets::include(
            client,
            &mut request,
            &self.object,
            self.namespace.as_deref(),
        )
        .await?;
        if self.object.is_empty() || self.all_namespaces {
            request.namespace = self
                .whole_namespace(client.namespace.as_deref())?
                .map(str::to_owned);
        }
        Ok(request)
    }

    /// Asks for confirmation where that is needed, restores, and prints the result.
    pub async fn send(&self, client: &Client, request: RestoreRequest) -> Result<ExitCode> {
        live_restore::run(client, request, &self.live, None, self.connection.output).await
    }

    /// `--at` as a revision or an RFC 3339 time.
    pub async fn moment(&self, client: Option<&Client>) -> Result<Option<String>> {
        match &self.at {
            Some(at) => input::time::for_writing(at, client).await.map(Some),
            None => Ok(None),
        }
    }

    /// What to restore where no object is named; None: the cluster. Whoever has chosen a namespace for all commands does not expect this
    /// one to go beyond it, and to delete what is new there.
    fn whole_namespace(&self, of_context: Option<&str>) -> Result<Option<&str>> {
        if let Some(named) = targets::words(&self.object)?
            .iter()
            .find(|word| word.contains('/'))
        {
            bail!("'--all-namespaces' cannot be used with the object {named}");
        }
        match (self.namespace.as_deref(), of_context) {
            (None, Some(namespace)) if !self.all_namespaces => bail!(
                "the kubeconfig context sets the namespace {namespace}: use '-n {namespace}' to restore that namespace, or \
                 '--all-namespaces' to restore the whole cluster"
            ),
            (asked, _) => Ok(asked),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_restored_whole() {
        #[derive(clap::Parser)]
        struct Restore {
            #[command(flatten)]
            args: Args,
        }
        // Flags; the context's namespace; the namespace that is restored, `*` for all, or a part of why none is.
        for (flags, of_context, expected) in [
            ("--at 1", None, Ok("*")),
            ("--at 1 -A", None, Ok("*")),
            ("--before 9 -A cm,deploy", Some("shop"), Ok("*")),
            ("--before 9 --at 1", None, Err("cannot be used with")),
            ("--at 1 -A cm/a b", None, Err("mixes two forms")),
            (
                "--backup file:///b --data-dir d --exclude secrets",
                None,
                Err("cannot be used with"),
            ),
            ("--at 1 -n shop", None, Ok("shop")),
            ("--at 1 -n shop", Some("other"), Ok("shop")),
            ("--at 1 --all-namespaces", Some("shop"), Ok("*")),
            (
                "--at 1",
                Some("shop"),
                Err("'-n shop' to restore that namespace"),
            ),
            ("--at 1 --dry-run", Some("shop"), Err("'--all-namespaces'")),
            ("--at 1 -A -n shop", None, Err("cannot be used with")),
            ("--at 1 -A cm/a", None, Err("cannot be used with")),
            ("--backup file:///b", None, Err("--data-dir")),
            ("--backup file:///b --dry-run", None, Ok("*")),
            ("--backup file:///b -n shop", None, Ok("shop")),
            (
                "--backup file:///b -n shop --data-dir d",
                None,
                Err("cannot be used with"),
            ),
            (
                "--backup file:///b cm/a --keep-workloads",
                None,
                Err("cannot be used with"),
            ),
            ("--at 1 --keep-workloads", None, Err("--backup")),
            (
                "-A --backup file:///b --data-dir d",
                None,
                Err("cannot be used with"),
            ),
        ] {
            let words = ["restore"].into_iter().chain(flags.split(' '));
            let parsed = <Restore as clap::Parser>::try_parse_from(words);
            let whole = parsed.map_err(|error| error.to_string()).and_then(|it| {
                let whole = it.args.whole_namespace(of_context);
                let whole = whole.map(|namespace| namespace.unwrap_or("*").to_owned());
                whole.map_err(|error| error.to_string())
            });
            match (whole, expected) {
                (Ok(found), Ok(expected)) => assert_eq!(found, expected, "{flags}"),
                (Err(found), Err(part)) => assert!(found.contains(part), "{flags}: {found}"),
                (found, expected) => panic!("{flags}: {found:?}, expected {expected:?}"),
            }
        }
    }
}
