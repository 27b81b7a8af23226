//! `reckon agent --rejoin`: replaces a stopped agent's key, certificate and cluster. Its volumes, images and logs stay.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};

use super::Args;
use crate::cli::join::Kind;
use crate::cli::join::node;

/// The new identity is made here, so a refused join changes nothing, and a repeated one shows the same key.
const STAGING: &str = "rejoin";
/// The rest of the old identity, beside `pki/`.
const OF_OLD_CLUSTER: [&str; 5] = [
    "view/pods",
    "view/network",
    "session.json",
    "serving.pem",
    "cni/wireguard.key",
];

pub async fn run(args: &Args) -> Result<ExitCode> {
    let (data_dir, staging) = (&args.data_dir, args.data_dir.join(STAGING));
    let old = node::known(data_dir)?.or(node::known(&staging)?);
    let old = old.with_context(|| {
        format!(
            "no agent has joined with {}: start it without --rejoin",
            data_dir.display()
        )
    })?;
    ensure!(
        args.name.as_ref().is_none_or(|name| *name == old.name),
        "the node must keep the name {}, to which its volumes are bound",
        old.name
    );
    let token = args.token.read()?.filter(|token| token.kind == Kind::Agent);
    let token = token.context("--rejoin needs a --token from 'reckon token create agent'")?;
    let lock = File::options()
        .append(true)
        .create(true)
        .open(data_dir.join("agent.lock"))
        .context("failed to lock the data directory")?;
    ensure!(
        lock.try_lock().is_ok(),
        "an agent is running on {}; stop it first",
        data_dir.display()
    );

    node::join(&staging, &args.server, &token, &old.name)
        .await
        .context("failed to rejoin; the agent keeps its old identity")?;
    let replace = || {
        let removed = OF_OLD_CLUSTER
            .map(|name| fs::remove_file(data_dir.join(name)))
            .into_iter();
        let removed = removed.chain([fs::remove_dir_all(data_dir.join("pki"))]);
        if let Some(error) = removed
            .filter_map(Result::err)
            .find(|it| it.kind() != ErrorKind::NotFound)
        {
            return Err(error);
        }
        fs::rename(staging.join("pki"), data_dir.join("pki"))?;
        fs::remove_dir_all(&staging)?;
        File::open(data_dir)?.sync_all()
    };
    replace().context("failed to replace the old identity; run the command again")?;
    client::output::eprint_line(&format!(
        "The node {} has a new identity, and keeps its volumes. Start the agent as usual.",
        old.name
    ));
    Ok(ExitCode::SUCCESS)
}
