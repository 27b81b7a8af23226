//! `reckon restore --backup`: restores a namespace or an object of a backup into a running cluster, or creates a new cluster as
//! `reckon recover` does.

mod upload;

use std::process::ExitCode;

use anyhow::Result;
use client::commands::backup_flags::RestoreFlags;
use client::commands::restore::Args;
use client::exit_code::INTERRUPTED;
use client::output;
use client::signal::shutdown_signal;

use super::recover::{Request, data_dir};
use crate::backup_keys::BackupKeyArgs;
use crate::secret_keys::KeyArgs;

pub async fn run(url: &str, args: &Args) -> Result<ExitCode> {
    if !args.is_scoped() {
        return new_cluster(url, args).await;
    }
    let client = args.connection.client()?;
    let mut request = args.request(&client).await?;
    // The loaded history contains Secrets, so an interruption must remove it too.
    let (stop, pki) = (shutdown_signal()?, args.connection.pki_directories());
    let keys = keys(&args.backup);
    tokio::select! {
        added = upload::add_objects(&mut request, url, &args.backup, &keys, &client, &pki) => added?,
        () = stop => {
            output::eprint_line("Interrupted: nothing was changed.");
            return Ok(ExitCode::from(INTERRUPTED));
        }
    }
    args.send(&client, request).await
}

async fn new_cluster(url: &str, args: &Args) -> Result<ExitCode> {
    let flags = &args.backup;
    let request = Request {
        url: url.to_owned(),
        cluster: flags.cluster,
        at: args.moment(None).await?,
        data_dir: flags.data_dir.clone(),
        revision_gap: flags.revision_gap,
        keep_workloads: flags.keep_workloads,
        keep_running: false,
        full_history: flags.full_history,
        passphrase_file: flags.passphrase_file.clone(),
        keys: keys(flags),
        without_secrets: flags.without_secrets,
        accepts_unreadable: false,
        is_drill: false,
        pki: args.connection.pki_directories(),
    };
    data_dir::run(&request, args.dry_run, args.connection.output).await
}

fn keys(flags: &RestoreFlags) -> BackupKeyArgs {
    BackupKeyArgs {
        recovery_key_file: flags.recovery_key_file.clone(),
        secrets: KeyArgs {
            secrets_key_file: flags.secrets_key_file.clone(),
            kms_endpoint: flags.kms_endpoint.clone(),
        },
    }
}
