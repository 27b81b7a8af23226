//! `reckon token`: the reusable tokens with which servers and agents join.

use std::process::ExitCode;

use anyhow::{Result, bail};
use clap::{Subcommand, ValueEnum};
use http::Method;
use protocol::{Deleted, NewToken, Received, TokenInfo, TokenList, TokenRequest, TokenRole};

use super::member::server_message;
use crate::connection::Connection;
use crate::input::duration;
use crate::output::{self, shell_quote};

const PATH: &str = "/reckon/v1/tokens";

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon token create agent --ttl 1h
  reckon token create server > server-token
  reckon token list
  reckon token delete agent-3f9c1a2b

A token admits any number of machines until it expires; machines that have joined no longer need it. A server token gives full control \
of the cluster, because a joining server receives the certificate authority's key.")]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Create a token and print it; it cannot be shown again
    Create {
        /// Whether the token admits servers or agents
        role: Role,
        /// How long the token is valid; at most 30 days
        #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = duration::seconds)]
        ttl: u64,
        #[command(flatten)]
        connection: Connection,
    },
    /// List the tokens that have not expired
    List {
        #[command(flatten)]
        connection: Connection,
    },
    /// Revoke a token
    Delete {
        /// The token's id, or the whole token
        id: String,
        #[command(flatten)]
        connection: Connection,
    },
}

#[derive(Clone, Copy, ValueEnum)]
enum Role {
    Server,
    Agent,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    match args.command {
        Command::Create {
            role,
            ttl,
            connection,
        } => {
            let body = TokenRequest {
                role: match role {
                    Role::Server => TokenRole::Server,
                    Role::Agent => TokenRole::Agent,
                },
                ttl_seconds: Some(ttl),
            };
            let created: Received<NewToken> = connection
                .client()?
                .post(PATH, &body)
                .await
                .map_err(server_message)?;
            output::print(connection.output, &created, || {
                output::eprint_line(&instructions(role, &created));
                format!("{}\n", created.token)
            })?;
        }
        Command::List { connection } => {
            let listed: Received<TokenList> = connection
                .client()?
                .read(PATH)
                .await
                .map_err(server_message)?;
            output::print(connection.output, &listed, || {
                let row = |it: TokenInfo| vec![it.id, it.role, it.expires, it.created_by];
                let rows = listed.tokens.iter().cloned().map(row).collect();
                output::table(&["ID", "ROLE", "EXPIRES", "CREATED BY"], rows)
            })?;
        }
        Command::Delete { id, connection } => {
            // The secret must not end up in a URL.
            let id = id.split('.').next().unwrap_or_default();
            if id.is_empty() || !id.chars().all(|c| c.is_ascii_alphanumeric() || c == '-') {
                bail!("invalid token id '{id}': see 'reckon token list'");
            }
            let (client, path) = (connection.client()?, format!("{PATH}/{id}"));
            let deleted = client.ask::<Received<Deleted>>(Method::DELETE, &path).await;
            output::print(connection.output, &deleted.map_err(server_message)?, || {
                format!("token {id} deleted\n")
            })?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn instructions(role: Role, created: &NewToken) -> String {
    let servers = Vec::from_iter(created.servers.iter().map(|server| &*server.url));
    let servers = servers.join(",");
    let command = match role {
        Role::Agent => format!("reckon agent --server {servers} --token TOKEN"),
        Role::Server => {
            let flags = created.flags.iter().map(|flag| shell_quote(flag));
            let command = format!("reckon server --join {servers} --token TOKEN");
            flags.fold(command, |command, flag| command + " " + &flag)
        }
    };
    let expires = &created.info.expires;
    format!("The token is valid until {expires}. On each new machine, run:\n\n  {command}\n")
}
