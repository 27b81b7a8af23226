//! `reckon backup`: history as files, from which a cluster can be restored as of any moment. One file per subcommand.

mod collected;
mod create;
mod currency;
mod expire;
mod list;
mod location;
mod restore_keys;
mod source;
mod verify;

pub use client::commands::backup_flags::URLS;
pub use source::ApiSource;

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;

#[derive(clap::Args)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Back up the cluster's history to a URL; repeated runs are incremental
    Create(create::Args),
    /// Delete the history before a base from a backup
    Expire(expire::Args),
    /// List the backups in the cluster's archive or at a URL, and the range of history that each covers
    List(list::Args),
    /// Put the CA's key and the key of the Secrets back on this server, from a backup
    RestoreKeys(restore_keys::Args),
    /// Read a whole backup and verify every checksum, hash and digest
    Verify(verify::Args),
}

pub async fn run(args: Args) -> Result<ExitCode> {
    match args.command {
        Command::Create(args) => create::run(args).await,
        Command::Expire(args) => expire::run(args).await,
        Command::List(args) => list::run(args).await,
        Command::RestoreKeys(args) => restore_keys::run(args).await,
        Command::Verify(args) => verify::run(args).await,
    }
}

/// `12.3 MiB`
pub fn size(bytes: u64) -> String {
    indicatif::BinaryBytes(bytes).to_string()
}
