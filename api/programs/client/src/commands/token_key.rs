//! `reckon token-key`: the keys that sign service account tokens.

use std::process::ExitCode;

use anyhow::{Result, bail};
use clap::Subcommand;
use http::Method;
use protocol::{Deleted, Received, RotatedTokenKeys, TokenKey, TokenKeyList};

use super::member::server_message;
use crate::connection::Connection;
use crate::output;

const PATH: &str = "/reckon/v1/token-keys";

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon token-key list
  reckon token-key rotate
  reckon token-key retire 5c1e0b7a9d3f2e48

Each server signs with a key of its own. A superseded key still verifies the tokens that it signed, until it is retired.")]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// List the keys that verify tokens
    List {
        #[command(flatten)]
        connection: Connection,
    },
    /// Make every server sign with a new key; existing tokens stay valid
    Rotate {
        #[command(flatten)]
        connection: Connection,
    },
    /// Revoke all tokens that a key has signed; agents replace those of pods
    Retire {
        /// The key's id
        #[arg(allow_hyphen_values = true)]
        id: String,
        #[command(flatten)]
        connection: Connection,
    },
}

pub async fn run(args: Args) -> Result<ExitCode> {
    match args.command {
        Command::List { connection } => {
            let listed = connection.client()?.read(PATH).await;
            let listed: Received<TokenKeyList> = listed.map_err(server_message)?;
            output::print(connection.output, &listed, || {
                let row = |key: TokenKey| {
                    let (state, superseded) =
                        (key.state.to_string(), output::cell(&key.superseded));
                    vec![key.id, key.server, state, key.created, superseded]
                };
                let rows = listed.keys.iter().cloned().map(row).collect();
                output::table(&["ID", "SERVER", "STATE", "CREATED", "SUPERSEDED"], rows)
            })?;
        }
        Command::Rotate { connection } => {
            let (client, path) = (connection.client()?, format!("{PATH}/rotate"));
            let rotated = client.ask(Method::POST, &path).await;
            let rotated: Received<RotatedTokenKeys> = rotated.map_err(server_message)?;
            output::print(connection.output, &rotated, || {
                let ids = rotated.superseded.iter();
                let lines = ids.map(|id| format!("key {id} superseded\n"));
                let text = Some(lines.collect::<String>()).filter(|text| !text.is_empty());
                text.unwrap_or_else(|| "no server has a signing key yet\n".to_owned())
            })?;
        }
        Command::Retire { id, connection } => {
            if id.is_empty()
                || !id
                    .chars()
                    .all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
            {
                bail!("invalid key id '{id}': see 'reckon token-key list'");
            }
            let (client, path) = (connection.client()?, format!("{PATH}/{id}"));
            let retired = client.ask::<Received<Deleted>>(Method::DELETE, &path).await;
            output::print(connection.output, &retired.map_err(server_message)?, || {
                format!("key {id} retired\n")
            })?;
        }
    }
    Ok(ExitCode::SUCCESS)
}
