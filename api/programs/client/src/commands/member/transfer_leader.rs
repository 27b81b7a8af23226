//! `reckon member transfer-leader`: transfers leadership to another voter.

use std::process::ExitCode;

use anyhow::Result;
use protocol::TransferRequest;

use super::{Connection, act};

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon member transfer-leader             to the most up-to-date voter
  reckon member transfer-leader server-3")]
pub struct Args {
    /// The name or id of the new leader [default: the most up-to-date voter]
    name: Option<String>,
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let body = TransferRequest { to: args.name };
    let path = "/reckon/v1/members/transfer-leader";
    act(
        &args.connection,
        path,
        Some(&body),
        "Leadership transferred.",
    )
    .await
}
