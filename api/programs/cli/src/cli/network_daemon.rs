//! `reckon network-daemon`: the process that an agent leaves running for its pods' DNS. Only agents start it.

use std::process::ExitCode;

use anyhow::{Context, Result};

use crate::logging::LogArgs;

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    logging: LogArgs,
    /// The agent's settings, as JSON
    settings: String,
}

/// The command line without the settings.
pub fn arguments(logging: &LogArgs) -> Vec<String> {
    std::iter::once("network-daemon".to_owned())
        .chain(logging.flags())
        .collect()
}

pub fn run(args: Args) -> Result<ExitCode> {
    // `pkill -x reckon` must not end it.
    let _ = nix::sys::prctl::set_name(c"reckon-network");
    args.logging.start();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build();
    let runtime = runtime.context("failed to start the async runtime")?;
    runtime.block_on(tasks::supervise(agent::network::daemon::run(args.settings)))??;
    Ok(ExitCode::SUCCESS)
}
