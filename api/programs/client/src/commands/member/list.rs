//! `reckon member list`: the members as the leader sees them.

use std::process::ExitCode;

use anyhow::Result;
use protocol::{MemberList, Received};

use super::{Connection, server_message, text};
use crate::output;

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon member list
  reckon member list -o json

A learner receives the log but does not vote. LAG is the number of log entries behind the leader. REACHABLE shows whether the member \
has responded to the leader recently.")]
pub struct Args {
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let members: Received<MemberList> = args
        .connection
        .client()?
        .read("/reckon/v1/members")
        .await
        .map_err(server_message)?;
    output::print(args.connection.output, &members, || text(&members))?;
    Ok(ExitCode::SUCCESS)
}
