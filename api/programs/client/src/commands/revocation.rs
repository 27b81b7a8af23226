//! `reckon certificate`: revokes certificates, and lists the revocations.

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;
use protocol::{NewRevocation, Received, Revocation, RevocationList, RevocationRequest};

use super::member::server_message;
use crate::connection::Connection;
use crate::output;

const PATH: &str = "/reckon/v1/revocations";

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon certificate revoke user/alice --reason 'lost laptop'
  reckon certificate revoke node/worker-3
  reckon certificate revoke serial/52434B4E01A3C1F07E2D9B41C07A55E1903D6F28
  reckon certificate revocations

A name revokes every certificate that was issued for it until now; later ones are valid. Every server closes the connections of a revoked \
certificate. A revocation cannot be undone.")]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Revoke the certificates of a user, a node or a server, or one certificate
    Revoke {
        /// user/NAME, node/NAME, server/NAME or serial/HEX
        target: String,
        /// Why, for the list of revocations
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
        /// Revoke even your own certificate, or that of admin.kubeconfig
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        connection: Connection,
    },
    /// List the revocations, oldest first
    Revocations {
        #[command(flatten)]
        connection: Connection,
    },
}

pub async fn run(args: Args) -> Result<ExitCode> {
    match args.command {
        Command::Revoke {
            target,
            reason,
            force,
            connection,
        } => {
            let reason = reason.unwrap_or_default();
            let body = RevocationRequest {
                target,
                reason,
                force,
            };
            let client = connection.client()?;
            let revoked = client.post(PATH, &body).await;
            let revoked: Received<NewRevocation> = revoked.map_err(server_message)?;
            output::print(connection.output, &revoked, || {
                format!("{} revoked\n", revoked.revocation.target)
            })?;
            for warning in &revoked.warnings {
                output::eprint_line(&format!("warning: {warning}"));
            }
        }
        Command::Revocations { connection } => {
            let listed = connection.client()?.read(PATH).await;
            let listed: Received<RevocationList> = listed.map_err(server_message)?;
            output::print(connection.output, &listed, || {
                let row = |it: Revocation| vec![it.target, it.revoked, it.by, it.reason];
                let rows = listed.revocations.iter().cloned().map(row).collect();
                output::table(&["TARGET", "REVOKED", "BY", "REASON"], rows)
            })?;
        }
    }
    Ok(ExitCode::SUCCESS)
}
