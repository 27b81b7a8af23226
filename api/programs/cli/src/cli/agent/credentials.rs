//! Where an agent's certificate comes from: the command line, an earlier join, or a join with a token now.

use std::path::PathBuf;
use std::sync::Arc;

use agent::TonicDialer;
use agent::node::monitoring::listener::SharedCertificates;
use anyhow::{Context, Result, bail};
use security::authority::check::Usage;

use super::{Args, rotation};
use crate::address;
use crate::cli::certificate;
use crate::cli::join::node::{self, Joined};
use crate::cli::join::{Files, Kind};

#[derive(Clone)]
pub struct Node {
    pub name: String,
    /// Not empty.
    pub servers: Vec<String>,
    pub files: Files,
    pub certificates: SharedCertificates,
    pub dialer: Arc<TonicDialer>,
}

pub async fn of_node(args: &Args) -> Result<Node> {
    let (files, name, joined) = match given(args) {
        Some(files) => (files, name(args)?, None),
        None => {
            let joined = joined(args).await?;
            rotation::finish_renewal(&node::files(&args.data_dir))?;
            let name = joined.name.clone();
            (node::files(&args.data_dir), name, Some(joined))
        }
    };
    certificate::report_mismatches(&files, Usage::Node { name: &name });
    let certificates = SharedCertificates::default();
    let dialer = dialer(&files, Some(args.data_dir.clone()), certificates.clone())?;
    let mut servers = args.server.clone();
    if let Some(joined) = joined {
        if servers.is_empty() {
            servers.clone_from(&joined.servers);
        }
        dialer.set_learned_servers(joined.servers.clone());
        let (dialer, data_dir) = (dialer.clone(), args.data_dir.clone());
        tasks::spawn(
            "certificate-renewal",
            rotation::renew(
                data_dir.clone(),
                name.clone(),
                servers.clone(),
                certificates.clone(),
            ),
        );
        let changed = move |learned| dialer.set_learned_servers(learned);
        tasks::spawn(
            "server-list",
            node::follow_servers(data_dir, servers.clone(), joined, changed),
        );
    }
    if servers.is_empty() {
        bail!("--server is required");
    }
    Ok(Node {
        name,
        servers,
        files,
        certificates,
        dialer,
    })
}

pub fn of_simulated_nodes(args: &Args) -> Result<Arc<TonicDialer>> {
    let files = given(args).context("simulated nodes need --ca, --cert and --key")?;
    certificate::report_mismatches(&files, Usage::SimulatedNodes);
    dialer(&files, None, Arc::default())
}

fn given(args: &Args) -> Option<Files> {
    Some(Files {
        ca: args.ca.clone()?,
        cert: args.cert.clone()?,
        key: args.key.clone()?,
    })
}

fn name(args: &Args) -> Result<String> {
    args.name.clone().map_or_else(address::hostname, Ok)
}

async fn joined(args: &Args) -> Result<Joined> {
    let data_dir = args.data_dir.display();
    if let Some(joined) = node::known(&args.data_dir)? {
        if let Some(name) = args.name.as_ref().filter(|name| **name != joined.name) {
            bail!(
                "--name is {name}, but the agent in {data_dir} joined as {}",
                joined.name
            );
        }
        return Ok(joined);
    }
    if args.remove {
        bail!(
            "no agent has joined with the data directory {data_dir}: pass the agent's --data-dir, or its --server, --ca, --cert and \
             --key"
        );
    }
    let token = args.token.read()?.context(
        "an agent needs --token ('reckon token create agent' prints one), or --ca, --cert and --key",
    )?;
    if token.kind != Kind::Agent {
        bail!("this token is for servers: an agent needs one from 'reckon token create agent'");
    }
    // A machine that cannot run containers must not reserve a name.
    agent::preflight()?;
    node::join(&args.data_dir, &args.server, &token, &name(args)?)
        .await
        .context("failed to join the cluster")
}

/// A dialer that follows changes of the files.
fn dialer(
    files: &Files,
    data_dir: Option<PathBuf>,
    state: SharedCertificates,
) -> Result<Arc<TonicDialer>> {
    let credentials = rotation::read(files)?;
    let dialer = Arc::new(TonicDialer::new(&credentials));
    let files = files.clone();
    tasks::spawn(
        "certificate-reload",
        rotation::reload(files, data_dir, dialer.clone(), credentials, state),
    );
    Ok(dialer)
}
