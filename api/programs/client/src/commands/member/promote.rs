//! `reckon member promote`: a learner becomes a voter.

use std::process::ExitCode;

use anyhow::Result;

use super::super::resource::escape;
use super::{Connection, act};

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon member promote server-4

A learner that is still behind is not promoted, because it would delay writes. The error shows its lag.")]
pub struct Args {
    /// The member's name or id
    name: String,
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let path = format!("/reckon/v1/members/{}/promote", escape(&args.name));
    let done = format!("{} is now a voter.", args.name);
    act(&args.connection, &path, None, &done).await
}
