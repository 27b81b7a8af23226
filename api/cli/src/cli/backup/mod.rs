//! `reckon backup`: history as files, from which a cluster can be restored as of any moment. One file per subcommand.

mod create;
mod expire;
mod list;
mod source;
mod verify;

pub use source::ApiSource;

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;
use indicatif::{ProgressBar, ProgressStyle};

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
    /// List the backups at a URL, and the range of history that each covers
    List(list::Args),
    /// Read a whole backup and verify every checksum, hash and digest
    Verify(verify::Args),
}

pub async fn run(args: Args) -> Result<ExitCode> {
    match args.command {
        Command::Create(args) => create::run(args).await,
        Command::Expire(args) => expire::run(args).await,
        Command::List(args) => list::run(args).await,
        Command::Verify(args) => verify::run(args).await,
    }
}

/// What a URL of an archive may be.
pub const URLS: &str = "\
A URL is file:///DIR or s3://BUCKET/PREFIX. Credentials and endpoint come from the environment: AWS_ACCESS_KEY_ID, \
AWS_SECRET_ACCESS_KEY, AWS_REGION, AWS_ENDPOINT (with AWS_ALLOW_HTTP=true for an endpoint without TLS). gs://BUCKET/PREFIX \
(GOOGLE_SERVICE_ACCOUNT) and az://CONTAINER/PREFIX (AZURE_STORAGE_ACCOUNT_NAME, AZURE_STORAGE_ACCOUNT_KEY) are also accepted, but are \
untested.";

/// How far a file-by-file work on a history has come; shown where a person looks.
pub fn progress(last: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("{bar:30} revision {pos} of {len}, {eta} left");
    ProgressBar::new(last).with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
}

/// `12.3 MiB`
pub fn size(bytes: u64) -> String {
    indicatif::BinaryBytes(bytes).to_string()
}
