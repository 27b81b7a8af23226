//! `reckon token`: the reusable tokens with which servers and agents join.

use std::process::ExitCode;

use anyhow::{Result, bail};
use clap::{Subcommand, ValueEnum};
use http::Method;
use serde::Serialize;
use serde_json::{Value, json};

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

#[derive(Clone, Copy, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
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
            let (client, body) = (
                connection.client()?,
                json!({ "role": role, "ttlSeconds": ttl }),
            );
            let created = client
                .ask(Method::POST, PATH, &body)
                .await
                .map_err(server_message)?;
            output::print(connection.output, &created, || {
                output::eprint_line(&instructions(role, &created));
                format!("{}\n", text(&created["token"]))
            })?;
        }
        Command::List { connection } => {
            let listed = connection
                .client()?
                .get(PATH)
                .await
                .map_err(server_message)?;
            output::print(connection.output, &listed, || {
                let columns = ["id", "role", "expires", "createdBy"];
                let row =
                    |token: &Value| columns.map(|field| text(&token[field]).to_owned()).into();
                let rows = items(&listed["tokens"]).map(row).collect();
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
            let deleted = client.ask(Method::DELETE, &path, &Value::Null).await;
            output::print(connection.output, &deleted.map_err(server_message)?, || {
                format!("token {id} deleted\n")
            })?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn instructions(role: Role, created: &Value) -> String {
    let servers: Vec<&str> = items(&created["servers"])
        .map(|server| text(&server["url"]))
        .collect();
    let servers = servers.join(",");
    let command = match role {
        Role::Agent => format!("reckon agent --server {servers} --token TOKEN"),
        Role::Server => {
            let flags = items(&created["flags"]).map(|flag| shell_quote(text(flag)));
            let command = format!("reckon server --join {servers} --token TOKEN");
            flags.fold(command, |command, flag| command + " " + &flag)
        }
    };
    let expires = text(&created["expires"]);
    format!("The token is valid until {expires}. On each new machine, run:\n\n  {command}\n")
}

fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or("-")
}
