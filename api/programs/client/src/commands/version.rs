//! `reckon version`: the version and commit of this program, and of the server if one answers.

use std::env::consts::{ARCH, OS};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::connection::Connection;
use crate::output;

/// Long enough to leave a frozen server for another.
const SERVER_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon version
  reckon version --client -o json

The exit code is 0 even if no server answers. 'reckon status' shows the version of every server.")]
pub struct Args {
    /// Print only this program's version, and contact no server
    #[arg(long)]
    client: bool,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Serialize)]
struct Report {
    #[serde(flatten)]
    client: Program,
    os: &'static str,
    arch: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    server: Option<Program>,
}

#[derive(Serialize)]
struct Program {
    version: String,
    commit: String,
    modified: bool,
}

impl Program {
    fn source(&self) -> String {
        let modified = if self.modified { ", modified" } else { "" };
        format!("(commit {}{modified})", self.commit)
    }
}

/// Kubernetes' `/version`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct VersionInfo {
    git_version: String,
    git_commit: String,
    git_tree_state: String,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let build = types::build::current();
    let mut report = Report {
        client: Program {
            version: build.version.to_owned(),
            commit: build.commit.to_owned(),
            modified: build.is_modified,
        },
        os: OS,
        arch: ARCH,
        server: None,
    };
    let connection = &args.connection;
    let has_cluster =
        connection.kubeconfig.is_some() || connection.paths().iter().any(|path| path.exists());
    if has_cluster && !args.client {
        match server(connection).await {
            Ok(server) => report.server = Some(server),
            Err(error) => output::eprint_line(&output::escape_lines(&format!(
                "warning: failed to read the server's version: {error:#}"
            ))),
        }
    }
    output::print(connection.output, &serde_json::to_value(&report)?, || {
        let client = &report.client;
        let mut text = format!(
            "reckon {} {OS}/{ARCH} {}\n",
            client.version,
            client.source()
        );
        if let Some(server) = &report.server {
            text += &format!("server {} {}\n", server.version, server.source());
        }
        text
    })?;
    Ok(ExitCode::SUCCESS)
}

async fn server(connection: &Connection) -> Result<Program> {
    let client = connection.client()?;
    let answer = tokio::time::timeout(SERVER_TIMEOUT, client.bytes("/version")).await;
    let info: VersionInfo =
        serde_json::from_slice(&answer.context("no server answered in time")??)?;
    let parts = info.git_version.split_once("+reckon.");
    let (_, version) = parts
        .with_context(|| format!("the server is Kubernetes {}, not Reckon", info.git_version))?;
    Ok(Program {
        version: version.to_owned(),
        commit: info.git_commit,
        modified: info.git_tree_state == "dirty",
    })
}
