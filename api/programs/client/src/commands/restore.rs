//! `reckon restore`: returns objects of a running cluster to a state from its history or from a backup. The full program
//! reads the backups.

use std::process::ExitCode;

use anyhow::{Result, bail, ensure};
use protocol::{RestoreRequest, shell_quote};

use crate::commands::backup_flags::RestoreFlags;
use crate::commands::live_restore::{self, targets};
use crate::connection::Connection;
use crate::input;
use crate::rest::Client;

#[derive(clap::Args)]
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
    /// What to restore: KIND/NAME..., KIND NAME... or KIND[,KIND...] [default: all objects of -n or -A]
    #[arg(value_name = "KIND[/NAME]")]
    object: Vec<String>,
    /// Only the objects that have these labels, now or at the moment, such as app=web
    #[arg(short = 'l', long)]
    selector: Option<String>,
    /// The namespace to restore or, with KIND/NAME, the object's namespace
    #[arg(short, long, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    namespace: Option<String>,
    /// Restore the whole cluster, or the named kinds in all namespaces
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
    dry_run: bool,
    #[command(flatten)]
    live: live_restore::Flags,
    #[command(flatten)]
    pub connection: Connection,
}

/// Restores from the cluster's own history.
pub async fn run(args: Args) -> Result<ExitCode> {
    args.check_scope()?;
    let client = args.connection.client()?;
    let request = args.request(&client).await?;
    args.send(&client, request).await
}

impl Args {
    /// Fails unless the arguments say what to restore. There is no default, because a restore deletes all that is newer in its scope.
    pub fn check_scope(&self) -> Result<()> {
        let is_named = !self.object.is_empty() || self.namespace.is_some();
        if let Some(url) = &self.backup.from {
            ensure!(
                is_named && !self.all_namespaces,
                "'reckon restore --backup' writes objects, or a namespace with -n, into a running cluster. To create a new cluster from \
                 the backup, use 'reckon recover --backup {}'",
                shell_quote(url)
            );
        }
        ensure!(
            is_named || self.all_namespaces,
            "specify what to restore: an object such as deployment/web, a namespace with -n, or the whole cluster with -A"
        );

        let words = targets::words(&self.object)?;
        if self.all_namespaces
            && let Some(named) = words.iter().find(|word| word.contains('/'))
        {
            bail!("'--all-namespaces' cannot be used with the object {named}");
        }
        Ok(())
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
            request.namespace = self.namespace.clone();
        }
        Ok(request)
    }

    /// Asks for confirmation where that is needed, restores, and prints the result.
    pub async fn send(&self, client: &Client, request: RestoreRequest) -> Result<ExitCode> {
        live_restore::run(client, request, &self.live, None, self.connection.output).await
    }

    /// `--at` as a revision or an RFC 3339 time.
    async fn moment(&self, client: Option<&Client>) -> Result<Option<String>> {
        match &self.at {
            Some(at) => input::time::for_writing(at, client).await.map(Some),
            None => Ok(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_needs_a_scope_and_creates_no_cluster() {
        #[derive(clap::Parser)]
        struct Restore {
            #[command(flatten)]
            args: Args,
        }
        const NO_SCOPE: Option<&str> = Some("a namespace with -n, or the whole cluster with -A");
        const RECOVER: Option<&str> = Some("use 'reckon recover --backup file:///b'");

        // The arguments, and a part of the error.
        for (arguments, expected) in [
            ("--at 1 -A", None),
            ("--at 1 -n shop", None),
            ("--at 1 cm/a", None),
            ("--at 1 cm,deploy -l app=web", None),
            ("--before 9 -A cm,deploy", None),
            ("--backup file:///b -n shop", None),
            ("--backup file:///b cm/a --dry-run", None),
            ("--at 1", NO_SCOPE),
            ("--at 1 --dry-run", NO_SCOPE),
            ("--before 9 -l app=web", NO_SCOPE),
            ("--at 1 --namespace=", Some("a value is required")),
            ("--at 1 cm --namespace=", Some("a value is required")),
            ("--before 9 --at 1 -A", Some("cannot be used with")),
            ("--at 1 -A cm/a b", Some("mixes two forms")),
            ("--at 1 -A -n shop", Some("cannot be used with")),
            ("--at 1 -A cm/a", Some("cannot be used with the object")),
            ("--backup file:///b", RECOVER),
            ("--backup file:///b --at 1 --dry-run", RECOVER),
            ("--backup file:///b -A", RECOVER),
            (
                "--backup file:///b -n shop --data-dir d",
                Some("unexpected argument"),
            ),
        ] {
            let words = ["restore"].into_iter().chain(arguments.split(' '));
            let error = match <Restore as clap::Parser>::try_parse_from(words) {
                Ok(parsed) => parsed.args.check_scope().err().map(|it| it.to_string()),
                Err(error) => Some(error.to_string()),
            };
            match (error, expected) {
                (None, None) => {}
                (Some(found), Some(part)) => assert!(found.contains(part), "{arguments}: {found}"),
                (found, expected) => panic!("{arguments}: {found:?}, expected {expected:?}"),
            }
        }
    }
}
