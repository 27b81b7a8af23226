//! `reckon agent`: one node with real containers, or any number of simulated ones.

mod cloud;
mod cluster_name;
mod credentials;
mod defaults;
mod logs;
mod network;
mod node;
mod plugins;
mod rejoin;
mod resources;
mod rotation;
mod security;
mod serving;

pub use cloud::Provider;

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use agent::{AgentConfig, SimulatedConfig, StopMode, run_simulated};
use anyhow::{Context, Result, bail};
use tokio::signal::unix::{SignalKind, signal};

use super::join::TokenArgs;
use super::parent;

/// With SIGUSR1: the most that a pod's processes get between SIGTERM and SIGKILL.
const STOP_GRACE: Duration = Duration::from_secs(10);
/// The flags that a token cannot be combined with.
const NO_TOKEN: [&str; 4] = ["ca", "cert", "key", "simulated"];

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  sudo reckon agent --server https://10.0.0.1:6443 --token TOKEN
  sudo reckon agent --name worker-1 --server https://10.0.0.1:6443,https://10.0.0.2:6443 \\
      --ca ca.crt --cert worker-1.crt --key worker-1.key --data-dir /var/lib/reckon-agent
  reckon agent --simulated 100 --server https://127.0.0.1:6443 \\
      --ca ca.crt --cert simulated.crt --key simulated.key

With a token, the agent gets its certificate from the cluster and discovers the other servers. To restart it, run the same command \
again. A certificate that you supply needs CN=system:node:NAME and O=system:nodes, or O=system:simulated-nodes for simulated nodes.

SIGTERM or Ctrl-C stops the agent and leaves its pods running for the next agent to adopt. SIGUSR1 stops it and removes its containers, \
bridge, rules and containerd. 'reckon agent --remove' does the same clean-up for an agent that is not running.")]
#[command(mut_arg("token", |token| token.conflicts_with_all(NO_TOKEN)))]
#[command(mut_arg("token_file", |token| token.conflicts_with_all(NO_TOKEN)))]
pub struct Args {
    /// Read flags from this TOML file, whose keys are the long flag names. Command-line flags take precedence
    #[arg(id = "config", long = "config", value_name = "FILE")]
    _config: Option<PathBuf>,
    /// The node name [default: the name it joined with, or the host name]. With --simulated: the prefix of the numbered node names
    /// [default: simulated]
    #[arg(long)]
    name: Option<String>,
    /// The URLs of the servers, tried in order
    #[arg(long, value_name = "URL,…", value_delimiter = ',', value_parser = crate::address::server_url, required_unless_present = "remove")]
    server: Vec<String>,
    #[command(flatten)]
    logging: crate::logging::LogArgs,
    #[command(flatten)]
    token: TokenArgs,
    /// The cluster's CA certificate (PEM); use with --cert and --key instead of a token
    #[arg(long, value_name = "FILE", requires = "cert")]
    ca: Option<PathBuf>,
    /// The agent's client certificate (PEM)
    #[arg(long, value_name = "FILE", requires = "key")]
    cert: Option<PathBuf>,
    /// The private key for --cert (PEM)
    #[arg(long, value_name = "FILE", requires = "ca")]
    key: Option<PathBuf>,
    /// The directory for containerd's state, images and pod volumes
    #[arg(long, value_name = "DIR", default_value = "/var/lib/reckon-agent")]
    data_dir: PathBuf,
    /// The directory of image archives, which are imported as they appear [default: images/ in the data directory]
    #[arg(long, value_name = "DIR")]
    images: Option<PathBuf>,
    /// An identifier that distinguishes this cluster from others on this machine [default: a digest of the CA's public key]
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    /// The node's IP address, or an IPv4 and an IPv6 address [default: the IPv4 address that this machine uses to reach other machines]
    #[arg(long, value_name = "ADDRESS[,ADDRESS]", value_parser = network::node_ips)]
    node_ip: Option<network::NodeIps>,
    /// The maximum number of pods on the node
    #[arg(long, value_name = "N", default_value_t = 110)]
    max_pods: u32,
    #[command(flatten)]
    resources: resources::Flags,
    /// A label to set on the node; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = label)]
    label: Vec<(String, String)>,
    /// The directory of registry mirrors and private CAs, in containerd's format: HOST/hosts.toml and HOST/*.crt [default: registries/ in
    /// the data directory]
    #[arg(long, value_name = "DIR")]
    registries: Option<PathBuf>,
    #[command(flatten)]
    logs: logs::Flags,
    #[command(flatten)]
    plugins: plugins::Flags,
    #[command(flatten)]
    network: network::Flags,
    #[command(flatten)]
    cloud: cloud::Flags,
    #[command(flatten)]
    node: node::Flags,
    #[command(flatten)]
    security: security::Flags,
    #[command(flatten)]
    serving: serving::Flags,
    /// Run this many simulated nodes instead of a real one. They report pods as running but start no containers
    #[arg(long, value_name = "N", conflicts_with = "remove")]
    simulated: Option<u32>,
    /// Clean up everything that a stopped agent with this data directory left running, then exit
    #[arg(long)]
    remove: bool,
    /// Give a stopped agent a new key and certificate with --token, keeping its volumes, then exit. Delete its Node first
    #[arg(long, conflicts_with_all = ["remove", "simulated", "cert"])]
    rejoin: bool,
    /// Exit when the parent process with this PID exits
    #[arg(long, value_name = "PID", hide = true)]
    follow_parent: Option<i32>,
}

pub fn run(args: Args) -> Result<ExitCode> {
    if args.follow_parent.is_some_and(|pid| !parent::follow(pid)) {
        bail!("the parent process (--follow-parent) has exited");
    }
    // Transparent huge pages nearly double the resident memory of an agent with 100 pods.
    let _ = nix::sys::prctl::set_thp_disable(true);
    args.logging.start();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("failed to start the async runtime")?;
    let ended = runtime.block_on(tasks::supervise(async {
        match args.simulated {
            Some(count) => simulated(args, count).await,
            None if args.rejoin => rejoin::run(&args).await,
            None => real(args).await,
        }
    }));
    if ended.is_err() {
        // Dropping the runtime would wait for a call that hangs, such as one on a lost NFS mount.
        runtime.shutdown_timeout(Duration::from_secs(1));
    }
    ended?
}

async fn simulated(args: Args, count: u32) -> Result<ExitCode> {
    let stop = client::signal::shutdown_signal()?;
    let dialer = credentials::of_simulated_nodes(&args)?;
    let cloud = args.cloud.to_config(None, args.network.uses_cloud_routes());
    let defaults = SimulatedConfig::default();
    let prefix = args.name.unwrap_or(defaults.prefix.clone());
    let config = SimulatedConfig {
        count,
        prefix,
        servers: args.server,
        ..defaults
    };
    tokio::select! {
        () = run_simulated(config, cloud, dialer, wall_clock()) => bail!("the simulated nodes stopped unexpectedly"),
        () = stop => Ok(ExitCode::SUCCESS),
    }
}

async fn real(args: Args) -> Result<ExitCode> {
    let resources = args.resources.to_config().map_err(anyhow::Error::msg)?;
    let mut node_config = args.node.to_config()?;
    let mut stop = Box::pin(client::signal::shutdown_signal()?);
    let mut removal =
        signal(SignalKind::user_defined1()).context("failed to install the signal handlers")?;
    let node = tokio::select! {
        node = credentials::of_node(&args) => node?,
        () = &mut stop => return Ok(ExitCode::SUCCESS),
    };
    super::data_directory::prepare(&args.data_dir, crate::installation::Role::Agent)?;
    let cluster = match args.cluster {
        Some(cluster) => cluster,
        None => std::fs::read(&node.files.ca)
            .map_err(anyhow::Error::from)
            .and_then(|bundle| cluster_name::of(&args.data_dir, &bundle))
            .with_context(|| {
                format!(
                    "failed to read a PEM certificate from {}",
                    node.files.ca.display()
                )
            })?,
    };
    let node_ip = args.node_ip.map(|ips| ips.primary);
    let mut defaults = defaults::of_node(&args.data_dir, args.plugins.root_dir.as_deref())?;
    // Another runtime reads the directory that its administrator has configured.
    defaults.has_cni_dir &= node_config.runtime_endpoint.is_none();
    let address = node_ip.or_else(|| agent::node::status::own_address(&node.servers));
    if !args.remove {
        let address = address
            .context("this machine has no default route and no route to a server; set --node-ip")?;
        if node_ip.is_none() && address.is_loopback() {
            tracing::warn!(%address, "this machine has no default route, so other nodes cannot reach this one; set --node-ip");
        }
        node_config.port = args
            .serving
            .start(&node, address, &args.data_dir, defaults.listens)?;
    }
    node_config.certificates = node.certificates;
    let config = AgentConfig {
        node_name: node.name,
        cluster,
        images_dir: args.images.unwrap_or_else(|| args.data_dir.join("images")),
        data_dir: args.data_dir,
        root_dir: args
            .plugins
            .root_dir
            .or(defaults.has_root_dir.then(|| defaults::ROOT_DIR.into())),
        servers: node.servers,
        node_ip: address,
        pods: args.max_pods,
        resources,
        labels: args.label,
        cloud: args
            .cloud
            .to_config(node_ip, args.network.uses_cloud_routes()),
        node: node_config,
        // Agents of one cluster must not move in step.
        seed: u64::from(std::process::id()),
        wall_clock: wall_clock(),
        stop_grace: STOP_GRACE,
        registries_dir: args.registries,
        logs: args.logs.into_config(),
        network: args
            .network
            .into_config(args.node_ip, defaults, &args.logging),
        security: args.security.into_config(),
    };
    let shutdown = async move {
        if args.remove {
            return StopMode::RemoveAll;
        }
        tokio::select! {
            () = stop => StopMode::LeavePods,
            _ = removal.recv() => StopMode::RemoveAll,
        }
    };
    let mut mode = StopMode::LeavePods;
    agent::run(config, node.dialer, async {
        mode = shutdown.await;
        mode
    })
    .await?;
    if mode == StopMode::RemoveAll {
        defaults::release(defaults);
    }
    Ok(ExitCode::SUCCESS)
}

fn wall_clock() -> agent::WallClock {
    Arc::new(|| std::time::SystemTime::now().into())
}

fn label(text: &str) -> Result<(String, String), String> {
    let pair = text.split_once('=').filter(|(key, _)| !key.is_empty());
    pair.map(|(key, value)| (key.to_string(), value.to_string()))
        .ok_or_else(|| format!("'{text}' is not KEY=VALUE"))
}
