//! How an agent joins with a token, and how it keeps its list of servers and its CA bundle current. All end up in the `pki/` of its data directory, so a
//! restart needs neither the token nor the server that it joined through.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use protocol::{JoinRequest, JoinedNode, JoiningNode, ServerList, Voter};
use security::authority::{self, renewal};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use super::{Files, JoinError, Token, client, pin, post, read, request, store_certificates};
use client::kubeconfig::{User, certificate_user};

const REFRESH_EVERY: Duration = Duration::from_secs(10);
const REFRESH_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Serialize, Deserialize)]
pub struct Joined {
    pub name: String,
    /// The voters' URLs.
    pub servers: Vec<String>,
}

pub fn files(data_dir: &Path) -> Files {
    let pki = data_dir.join("pki");
    Files {
        ca: pki.join("ca.crt"),
        cert: pki.join("agent.crt"),
        key: pki.join("agent.key"),
    }
}

/// Written last: while it is missing, the agent has not joined.
fn joined_file(data_dir: &Path) -> PathBuf {
    data_dir.join("pki/agent.json")
}

pub fn known(data_dir: &Path) -> Result<Option<Joined>> {
    super::read_json(&joined_file(data_dir))
}

/// Asks until a server signs this node's key, or refuses.
pub async fn join(
    data_dir: &Path,
    servers: &[String],
    token: &Token,
    name: &str,
) -> Result<Joined> {
    let own = files(data_dir);
    let ask_all = async || {
        let mut last = anyhow!("--server lists no servers");
        for server in servers {
            match ask(&own, server, token, name).await {
                Err(JoinError::Retryable(error)) => last = error,
                answered => return answered,
            }
        }
        Err(JoinError::Retryable(last))
    };
    let joined = super::until_admitted(data_dir, ask_all).await?;
    super::write_json(&joined_file(data_dir), &joined)?;
    tracing::info!(name, "joined the cluster");
    Ok(joined)
}

async fn ask(own: &Files, server: &str, token: &Token, name: &str) -> Result<Joined, JoinError> {
    let authority = pin::fetch_authority(server, token).await?;
    let body = JoinRequest {
        token: Some(token.text.clone()),
        certificate_request: Some(request(&own.key)?),
        server: None,
        node: Some(JoiningNode {
            name: name.to_owned(),
        }),
    };
    let answer: JoinedNode = post(server, &authority, User::default(), &body).await?;
    store_certificates(own, &answer.authority, &answer.certificate)?;
    Ok(Joined {
        name: name.to_owned(),
        servers: urls(answer.servers),
    })
}

fn urls(voters: Vec<Voter>) -> Vec<String> {
    voters.into_iter().map(|voter| voter.url).collect()
}

/// Never returns. Asks the servers in turn who the voters are, stores each new answer and passes it to `changed`.
pub async fn follow_servers(
    data_dir: PathBuf,
    configured: Vec<String>,
    mut joined: Joined,
    changed: impl Fn(Vec<String>),
) {
    let own = files(&data_dir);
    for round in 0..usize::MAX {
        // Each round starts at another server, so that one that is cut off does not keep the list stale.
        let mut servers = [&configured[..], &joined.servers].concat();
        let first = round % servers.len().max(1);
        servers.rotate_left(first);
        for server in &servers {
            let Servers { voters, authority } = match ask_servers(&own, server).await {
                Ok(answer) => answer,
                Err(error) => {
                    let error = format!("{error:#}");
                    tracing::debug!(server, error, "failed to list the servers");
                    continue;
                }
            };
            if let Err(error) = follow_authority(&own.ca, &authority) {
                let error = format!("{error:#}");
                tracing::warn!(error, "failed to store the CA bundle");
            }
            if voters != joined.servers {
                tracing::info!(servers = ?voters, "the list of servers changed");
                changed(voters.clone());
                joined.servers = voters;
                if let Err(error) = super::write_json(&joined_file(&data_dir), &joined) {
                    let error = format!("{error:#}");
                    tracing::warn!(error, "failed to store the list of servers");
                }
            }
            break;
        }
        sleep(REFRESH_EVERY).await;
    }
}

/// Stores a server's CA bundle if it has other CAs, or a renewed one. Each server renews the CA by itself, so their texts may differ.
fn follow_authority(path: &Path, theirs: &str) -> Result<()> {
    let own = read(path)?;
    let [own_keys, keys] = [&*own, theirs].map(|pem| renewal::authority_keys(pem.as_bytes()));
    let [own_end, end] = [&*own, theirs].map(|pem| authority::ends_s(pem.as_bytes()).ok());
    if !keys.is_empty() && (keys != own_keys || end > own_end) {
        super::write(path, theirs.as_bytes(), 0o644)?;
        tracing::info!(authorities = keys.len(), "the CA bundle changed");
    }
    Ok(())
}

pub struct Servers {
    /// Not empty.
    pub voters: Vec<String>,
    /// The CA bundle.
    authority: String,
}

pub async fn ask_servers(own: &Files, server: &str) -> Result<Servers> {
    let user = certificate_user(read(&own.cert)?, read(&own.key)?);
    let client = client(server, &read(&own.ca)?, user)?;
    let answer: ServerList = timeout(REFRESH_TIMEOUT, client.read("/reckon/v1/servers")).await??;
    let voters = Some(urls(answer.servers)).filter(|urls| !urls.is_empty());
    Ok(Servers {
        voters: voters.context("the server knows no voters yet")?,
        authority: answer.authority,
    })
}
