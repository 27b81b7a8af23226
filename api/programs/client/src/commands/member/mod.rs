//! `reckon member`: lists and changes the cluster's servers. One file per subcommand.

mod add;
mod can_stop;
mod history;
mod list;
mod promote;
mod remove;
mod transfer_leader;

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;
use http::Method;
use protocol::{Member, MemberList, Received, TransferRequest};

use crate::connection::Connection;
use crate::output::{self, cell, table};
use crate::rest::RequestError;

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon member list
  reckon member can-stop server-2 --wait 5m
  reckon member remove server-2
  reckon member transfer-leader server-3

To add a server, or to replace one, join it with a token from 'reckon token create server', which hands it the cluster's keys. Then \
remove the old one. If a majority of the servers is permanently lost, see --recover-from-disk in 'reckon server --help'.")]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// List the members and invited servers, with their role, address and replication lag
    List(list::Args),
    /// Exit with 0 only if the cluster can lose a server now, as for a reboot or an upgrade
    CanStop(can_stop::Args),
    /// Invite a server that is not to have the CA's key, and print the command that starts it
    Add(add::Args),
    /// Promote a learner that has caught up to a voter
    Promote(promote::Args),
    /// Remove a server from the cluster, whether or not it is running
    Remove(remove::Args),
    /// List the membership changes of a server, with their time and actor
    History(history::Args),
    /// Transfer leadership to another server
    TransferLeader(transfer_leader::Args),
}

pub async fn run(args: Args) -> Result<ExitCode> {
    match args.command {
        Command::List(args) => list::run(args).await,
        Command::CanStop(args) => can_stop::run(args).await,
        Command::Add(args) => add::run(args).await,
        Command::Promote(args) => promote::run(args).await,
        Command::Remove(args) => remove::run(args).await,
        Command::History(args) => history::run(args).await,
        Command::TransferLeader(args) => transfer_leader::run(args).await,
    }
}

/// Has an act done, which is answered with the list of the members as it is then.
async fn act(
    connection: &Connection,
    path: &str,
    body: Option<&TransferRequest>,
    done: &str,
) -> Result<ExitCode> {
    let client = connection.client()?;
    let members = match body {
        Some(body) => client.post(path, body).await,
        None => client.ask(Method::POST, path).await,
    };
    let members: Received<MemberList> = members.map_err(server_message)?;
    for warning in &members.warnings {
        output::eprint_line(&format!("warning: {}", output::escape(warning)));
    }
    output::print(connection.output, &members, || {
        format!("{done}\n\n{}", text(&members))
    })?;
    Ok(ExitCode::SUCCESS)
}

/// Reports a rejection by the server's message alone, which already explains it.
pub(super) fn server_message(failure: RequestError) -> anyhow::Error {
    match failure {
        RequestError::Rejected { message, .. } => anyhow::anyhow!(message),
        other => other.into(),
    }
}

fn text(answer: &MemberList) -> String {
    let rows = answer.members.iter().map(row).collect();
    table(
        &[
            "ID",
            "NAME",
            "ROLE",
            "ADDRESS",
            "REACHABLE",
            "LAG",
            "TOKEN EXPIRES",
        ],
        rows,
    )
}

fn row(member: &Member) -> Vec<String> {
    vec![
        member.id.to_string(),
        member.name.clone(),
        member.role.to_string(),
        member.address.clone(),
        cell(&member.answers.map(|yes| if yes { "yes" } else { "no" })),
        cell(&member.lag),
        cell(&member.expires.clone().flatten()),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn a_member_and_one_that_is_invited() {
        let check = |member: Value, expected: [&str; 7]| {
            assert_eq!(row(&crate::commands::message(member)), expected)
        };
        check(
            json!({ "id": 1, "name": "server-1", "role": "leader", "address": "h:1", "answers": true, "lag": 0 }),
            ["1", "server-1", "leader", "h:1", "yes", "0", "-"],
        );
        check(
            json!({ "id": 4, "name": "server-4", "role": "invited", "address": "h:4", "expires": "2026-11-21T09:12:03Z" }),
            [
                "4",
                "server-4",
                "invited",
                "h:4",
                "-",
                "-",
                "2026-11-21T09:12:03Z",
            ],
        );
    }
}
