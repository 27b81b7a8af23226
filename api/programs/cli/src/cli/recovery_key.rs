//! `reckon recovery-key`: creates or replaces the recovery key. The private half never leaves this machine.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use http::StatusCode;
use protocol::{NewRecoveryKey, RecoveryKeyRequest};

use client::connection::Connection;
use client::output;
use client::rest::RequestError;

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon recovery-key create recovery.key       for an upgraded cluster
  reckon recovery-key replace new-recovery.key

The recovery key unlocks the CA, the Secrets and the servers' settings in every backup. 'reckon server --init' and 'reckon up' create \
one. Servers get only its public half. Only a cluster administrator may set it.")]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Create the recovery key of a cluster that has none
    #[command(after_help = "\
Examples:
  reckon recovery-key create recovery.key")]
    Create(Target),
    /// Replace the recovery key; the old one is not needed for that
    #[command(after_help = "\
Examples:
  reckon recovery-key replace new-recovery.key

A backup needs the old key until it is written to again. If only the backups have the CA's key or the key of the Secrets, first put it \
back with 'reckon backup restore-keys'.")]
    Replace {
        #[command(flatten)]
        target: Target,
        /// Replace it even if the backups then lose a key that no reachable server has
        #[arg(long)]
        force: bool,
    },
}

#[derive(clap::Args)]
struct Target {
    /// The file to write the new key to. It must not exist
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let replace = matches!(args.command, Command::Replace { .. });
    let path = match args.command {
        Command::Replace { force: true, .. } => "/reckon/v1/recovery-key?force=true",
        Command::Replace { .. } | Command::Create(_) => "/reckon/v1/recovery-key",
    };
    let (Command::Create(target) | Command::Replace { target, .. }) = args.command;
    let (client, shown) = (target.connection.client()?, target.file.display());
    // The key is on disk before any backup depends on it.
    let key = crate::recovery_key::generate(&target.file)?;
    let request = RecoveryKeyRequest {
        public_key: key.public_key(),
        replace,
    };
    let answer: NewRecoveryKey = match client.post(path, &request).await {
        Err(
            error @ RequestError::Rejected {
                code: StatusCode::CONFLICT | StatusCode::FORBIDDEN,
                ..
            },
        ) => {
            std::fs::remove_file(&target.file)
                .with_context(|| format!("{error}; failed to remove the unused key {shown}"))?;
            return Err(error.into());
        }
        answer => answer.with_context(|| {
            format!(
                "the key may have been set: keep {shown} if 'reckon status' shows {}",
                key.id()
            )
        })?,
    };
    for warning in &answer.warnings {
        output::eprint_line(&format!("warning: {warning}"));
    }
    output::print(target.connection.output, &answer, || {
        format!(
            "Wrote the recovery key {} to {shown}. Keep it apart from the servers and the backups.\nIt opens the archive once 'reckon \
             status' says that the cluster is recoverable, and any other backup after the next 'reckon backup create'.{}\n",
            answer.key_id,
            if replace {
                " Keep the old key until then."
            } else {
                ""
            }
        )
    })?;
    Ok(ExitCode::SUCCESS)
}
