//! Runs the agent's DNS server for as long as pods have its address.

use std::fs::{self, File};
use std::io::{self, Read};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_dns::{Server, ServerConfig};
use agent_network::cluster::ClusterWatch;
use tokio::sync::watch::Receiver;
use tokio::time::sleep;

use super::config::NetworkConfig;

const DNS_PORT: u16 = 53;
const BIND_RETRY: Duration = Duration::from_secs(5);
/// A pod can write to its resolv.conf.
const MAX_FILE_BYTES: u64 = 8 << 10;

/// The sandboxes that had another name server than the configured ones when the agent started. CRI does not report that, so it is read
/// from containerd's files.
#[derive(Default)]
pub(super) struct EarlierPods(Vec<(IpAddr, PathBuf)>);

impl EarlierPods {
    pub fn find(containerd_root: &Path, configured: &[IpAddr]) -> Self {
        let sandboxes = fs::read_dir(containerd_root.join("io.containerd.grpc.v1.cri/sandboxes"))
            .into_iter()
            .flatten()
            .flatten();
        Self(
            sandboxes
                .filter_map(|sandbox| {
                    let text = io::read_to_string(
                        File::open(sandbox.path().join("resolv.conf"))
                            .ok()?
                            .take(MAX_FILE_BYTES),
                    )
                    .ok()?;
                    let server = text
                        .lines()
                        .find_map(|it| it.strip_prefix("nameserver")?.trim().parse().ok())?;
                    (!configured.contains(&server)).then(|| (server, sandbox.path()))
                })
                .collect(),
        )
    }

    pub fn still_ask(&self, address: IpAddr) -> bool {
        self.0
            .iter()
            .any(|(server, sandbox)| *server == address && sandbox.exists())
    }
}

/// Serves DNS at the node's current address for it.
pub(super) async fn keep(
    config: NetworkConfig,
    cluster: ClusterWatch,
    mut wanted: Receiver<Option<IpAddr>>,
) {
    loop {
        let address = *wanted.borrow_and_update();
        let serve = async {
            match address {
                Some(address) => serve_dns(address, &config, &cluster).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = serve => return,
            moved = wanted.wait_for(|now| *now != address) => {
                if moved.is_err() {
                    return;
                }
            }
        }
    }
}

async fn serve_dns(address: IpAddr, config: &NetworkConfig, cluster: &ClusterWatch) {
    let address = SocketAddr::from((address, DNS_PORT));
    loop {
        let config = ServerConfig {
            domain: config.cluster_domain.clone(),
            resolv_conf: config.resolv_conf.clone(),
            stub_domains: config.stub_domains.clone(),
            cache_s: config.dns_cache_s,
        };
        match Server::bind(address, config).await {
            Ok(server) => return server.run(cluster.clone()).await,
            Err(error) => tracing::error!(
                %address, %error,
                "failed to start the cluster DNS server; bind the host's own DNS server to specific addresses, or use --cluster-dns"
            ),
        }
        sleep(BIND_RETRY).await;
    }
}
