//! `reckon member remove`: removes a server or revokes its invitation.

use std::process::ExitCode;

use anyhow::Result;

use super::super::resource::escape;
use super::{Connection, act};

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon member remove server-2
  reckon member remove 2

A leader transfers leadership before it is removed. A removal that would leave no reachable majority is refused. The member id is never \
reused, and the data directory can be deleted. A removed server exits when it learns of its removal. If it had joined with \
a token, its certificate is revoked within seconds; revoke any other with 'reckon certificate revoke server/NAME'.")]
pub struct Args {
    /// The member's name or id
    name: String,
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let path = format!("/reckon/v1/members/{}/remove", escape(&args.name));
    let done = format!("{} was removed from the cluster.", args.name);
    act(&args.connection, &path, None, &done).await
}
