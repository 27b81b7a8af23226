//! The flags of `reckon up`. The implementation is in `crate::up`.

use std::net::IpAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;

use crate::up::Request;
use settings::Flags;
use settings::table::{CLUSTER_CIDR, SERVICE_CIDR};

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  sudo reckon up
  reckon up --agents 0 --simulated-nodes 100
  reckon up --data-dir /srv/reckon --listen 0.0.0.0 --api-port 7443
  export KUBECONFIG=$PWD/reckon-data/admin.kubeconfig; kubectl get nodes

Ctrl-C stops everything, including the containers. The data directory is kept, and the next 'reckon up' continues with it.")]
pub struct Args {
    #[command(flatten)]
    given: super::server::given::Given,
    /// The directory for certificates, the kubeconfig, and each member's data and log file
    #[arg(long, value_name = "DIR", default_value = "reckon-data")]
    data_dir: PathBuf,
    /// The number of servers. If the existing cluster has fewer, servers are added [default: 3, or the size of the existing cluster]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=9))]
    servers: Option<u32>,
    /// The number of node agents. Each is a node that runs real containers, which needs root and containerd
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(0..=16))]
    agents: u32,
    /// The number of simulated nodes, which report pods as running but start no containers
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(u32).range(0..=10_000))]
    simulated_nodes: u32,
    /// The port of server 1; server N listens on PORT + N - 1 [default: 6443, or the port of the existing cluster]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..=65_000))]
    api_port: Option<u16>,
    /// The address that servers listen on
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1")]
    listen: IpAddr,
    /// Leave the nodes' initialization and the load balancers to a cloud-controller-manager. Implies --no-load-balancer
    #[arg(long, value_name = "PROVIDER")]
    cloud_provider: Option<super::agent::Provider>,
    /// The directory in which CSI drivers and device plugins find the first agent [default: /var/lib/kubelet, if it was free]
    #[arg(long, value_name = "DIR")]
    root_dir: Option<PathBuf>,
    /// Do not restart servers and agents that exit
    #[arg(long)]
    no_restart: bool,
    #[command(flatten)]
    logging: crate::logging::LogArgs,
    #[command(flatten)]
    tunables: super::server::TunableArgs,
}

pub fn run(args: Args) -> Result<ExitCode> {
    let implied = Flags::of_arguments(
        args.cloud_provider
            .is_some()
            .then_some("--no-load-balancer"),
    );
    let given = super::server::TunableArgs::among(&args.given.flags).or(&implied);
    // It records the ranges, and passes those.
    let ranges = [&CLUSTER_CIDR, &SERVICE_CIDR];
    let server_flags = given.only(|flag| flag.setting().is_none_or(|it| !ranges.contains(&it)));

    crate::up::run(Request {
        data_dir: args.data_dir,
        servers: args.servers,
        agents: args.agents,
        simulated_nodes: args.simulated_nodes,
        api_port: args.api_port,
        listen: args.listen,
        cluster_cidr: given.last(&CLUSTER_CIDR).map(str::to_owned),
        service_cidr: given.last(&SERVICE_CIDR).map(str::to_owned),
        external_cloud: args.cloud_provider.is_some(),
        root_dir: args.root_dir,
        logging: args.logging,
        no_restart: args.no_restart,
        has_secrets_key: args.tunables.encryption.is_given(),
        server_flags,
    })
}
