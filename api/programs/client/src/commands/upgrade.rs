//! `reckon upgrade status` and `reckon upgrade finish`: the progress of a rolling upgrade, and the step that ends the chance of a rollback.

mod progress;

use std::process::ExitCode;

use anyhow::{Result, bail};
use http::Method;
use protocol::{FinishedUpgrade, Received, UpgradeStatus};

use super::quorum::Quorum;
use crate::connection::Connection;
use crate::output;
use crate::rest::members::{self, Member};
use crate::rest::{Client, RequestError};
use progress::{Agent, Progress};

#[derive(clap::Args)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Show the version of each server and agent, the format level, and the next step
    #[command(after_help = "\
Examples:
  reckon upgrade status
  reckon upgrade status -o json

Works before, during and after an upgrade. The exit code is non-zero if no server responds.")]
    Status(Connection),
    /// Raise the format level, which finishes an upgrade. After this, no server can be rolled back
    #[command(after_help = "\
Examples:
  reckon upgrade finish

For cluster administrators. Refused while a server runs an earlier release or does not answer. Agents of an earlier release do not prevent it, \
because they do not read the log. Running it again changes nothing.")]
    Finish(Connection),
}

pub async fn run(args: Args) -> Result<ExitCode> {
    match args.command {
        Command::Status(connection) => {
            let progress = progress(&connection.client()?).await?;
            output::print(connection.output, &progress, || progress.text())?;
        }
        Command::Finish(connection) => finish(&connection).await?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn finish(connection: &Connection) -> Result<()> {
    let client = connection.client()?;
    let finished: Received<FinishedUpgrade> = client
        .ask(Method::POST, "/reckon/v1/upgrade/finish")
        .await?;
    let (from, to) = (finished.previous_level, finished.level);
    output::print(connection.output, &finished, || match finished.revision {
        Some(revision) => format!(
            "Raised the format level from {from} to {to} at revision {revision}.\n\
             There is no way back: the previous release cannot read the servers' data or new backups.\n"
        ),
        None => format!("The format level is already {to}; nothing changed.\n"),
    })?;
    // The level has risen, so a failure to list the agents must not fail the command.
    let old = progress(&client).await.map(|it| it.old_agents());
    if let Some(old) = old.ok().filter(|it| !it.is_empty()) {
        output::eprint_line(&format!(
            "Warning: these agents still run an earlier release, and keep working until you upgrade them: {}",
            output::escape(&progress::list(&old))
        ));
    }
    Ok(())
}

async fn progress(client: &Client) -> Result<Progress> {
    let (members, agents) = tokio::join!(members::discover(client), agents(client));
    let members = members?;
    let status = servers(&members).await?;
    let agents = agents.map_err(|error| error.to_string());
    let own_version = types::build::current().version;
    let mut progress = Progress::new(status, agents, own_version);
    let statuses = members.iter().filter_map(|it| it.status.as_deref().ok());
    if let Some(quorum) = Quorum::of(statuses) {
        progress.cannot_lose = quorum.voters_at_risk().to_vec();
        progress.not_counted = quorum
            .resilience()
            .map_or_default(super::quorum_note::not_counted);
    }
    Ok(progress)
}

/// Prefers a server's report, because servers reach members that this client may not, as behind a load balancer.
async fn servers(members: &[Member]) -> Result<UpgradeStatus> {
    let answered = members.iter().filter_map(|member| {
        let status = member.status.as_ref().ok()?;
        Some((&member.server, status))
    });
    let level = answered.clone().map(|(_, status)| status.level).max();
    let newest = answered.max_by_key(|(_, status)| status.applied);
    let Some((level, (server, _))) = level.zip(newest) else {
        let failures = members.iter().filter_map(|it| it.status.as_ref().err());
        let failures = Vec::from_iter(failures.map(ToString::to_string));
        bail!("no server gave its status: {}", failures.join("; "));
    };
    let status: UpgradeStatus = server.read("/reckon/v1/upgrade").await?;
    Ok(UpgradeStatus {
        level: level.max(status.level),
        ..status
    })
}

async fn agents(client: &Client) -> Result<Vec<Agent>, RequestError> {
    let mut agents = Vec::new();
    let mut visit = |page: serde_json::Value| {
        let nodes = page["items"].as_array().into_iter().flatten();
        agents.extend(nodes.filter_map(Agent::of_node));
    };
    let listed = client.pages("/api/v1/nodes?", "application/json", &mut visit);
    listed.await?;
    Ok(agents)
}
