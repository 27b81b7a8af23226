//! `reckon checkpoint`: prints the cluster's revision and digest, signed by a server.

use std::process::ExitCode;

use anyhow::Result;
use protocol::Received;
use serde::de::IgnoredAny;

use crate::connection::Connection;
use crate::output::{self, Format};

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon checkpoint > checkpoint.json
  reckon verify --checkpoint checkpoint.json

Keep the file, and a copy of the cluster's CA certificate, where the cluster's administrators cannot change them.")]
pub struct Args {
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let client = args.connection.client()?;
    // It is only passed on, so that this command can also save one of a later format.
    let checkpoint: Received<IgnoredAny> = client.read("/reckon/v1/checkpoint").await?;
    let format = args.connection.output.unwrap_or(Format::Json);
    output::print(Some(format), &checkpoint, String::new)?;
    Ok(ExitCode::SUCCESS)
}
