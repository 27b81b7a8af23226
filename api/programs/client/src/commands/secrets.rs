//! `reckon secrets`: shows how Secrets are encrypted, enables that, and rotates the key.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;

use super::encryption;
use crate::connection::Connection;
use crate::full_program;

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon secrets status

  # Encrypt the Secrets of an upgraded cluster
  reckon secrets new-key /var/lib/reckon/pki/secrets.key    then copy the file to every server
  reckon secrets enable

  # Rotate the key
  reckon secrets new-key /var/lib/reckon/pki/secrets.key    then copy the file to every server
  reckon secrets rotate

No server needs a restart. A backup's Secrets need the recovery key, or else a copy of the key file.")]
pub struct Args {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(clap::Subcommand)]
pub enum Command {
    /// Show whether Secrets are encrypted, and which keys each server has
    #[command(after_help = "\
Examples:
  reckon secrets status

The exit code is 1 if a member does not answer or lacks the key.")]
    Status(Connection),
    /// Add a key to a key file on this machine, or create the file
    #[command(after_help = "\
Examples:
  reckon secrets new-key /var/lib/reckon/pki/secrets.key")]
    NewKey {
        /// The key file, by default pki/secrets.key in a server's data directory
        #[arg(value_name = "FILE")]
        file: PathBuf,
    },
    /// Encrypt all current and future Secrets, once every member has the same key
    #[command(after_help = "\
Examples:
  reckon secrets enable

Versions that were written before stay unencrypted in history and in backups, so change those values.")]
    Enable(Connection),
    /// Switch to the newest key of the key file or the KMS, once every member has it
    #[command(after_help = "\
Examples:
  reckon secrets rotate

History is not rewritten, and stays readable without the old key. Backups need the old key until they are written to again.")]
    Rotate(Connection),
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let (connection, action, advice) = match args.command {
        Command::NewKey { .. } => return Err(full_program::needed("secrets new-key")),
        Command::Status(connection) => (connection, None, ""),
        Command::Enable(connection) => (
            connection,
            Some("enable"),
            "\nVersions that were written before stay unencrypted in history and in backups, so change those values.\n",
        ),
        Command::Rotate(connection) => (
            connection,
            Some("rotate"),
            "\nOnce every member uses this key and each backup has been written to again, delete the older keys.\n",
        ),
    };
    encryption::run(&connection, action, advice).await
}
