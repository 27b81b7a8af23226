//! `reckon restore --backup`: restores a namespace or an object of a backup into a running cluster.

mod upload;

use std::process::ExitCode;

use anyhow::Result;
use client::commands::backup_flags::RestoreFlags;
use client::commands::restore::Args;
use client::exit_code::INTERRUPTED;
use client::output;
use client::signal::shutdown_signal;

use crate::backup_keys::BackupKeyArgs;
use crate::secret_keys::KeyArgs;

pub async fn run(url: &str, args: &Args) -> Result<ExitCode> {
    args.check_scope()?;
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

fn keys(flags: &RestoreFlags) -> BackupKeyArgs {
    BackupKeyArgs {
        recovery_key_file: flags.recovery_key_file.clone(),
        secrets: KeyArgs {
            secrets_key_file: flags.secrets_key_file.clone(),
            kms_endpoint: flags.kms_endpoint.clone(),
        },
    }
}
