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
a token, its certificate is revoked within seconds; revoke any other with 'reckon certificate revoke server/NAME'.

The last server that has the CA's key or the key of the Secrets is not removed while it is reachable: first add a server with 'reckon \
token create server'. If it is dead, it is removed with a warning; keep its pki/ then.")]
pub struct Args {
    /// The member's name or id
    name: String,
    /// Remove it even if it is the last reachable server that has the CA's key or the key of the Secrets
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let mut path = format!("/reckon/v1/members/{}/remove", escape(&args.name));
    if args.force {
        path += "?force=true";
    }
    let done = format!("{} was removed from the cluster.", args.name);
    act(&args.connection, &path, None, &done).await
}
