//! The Service proxy: keeps one nftables table for each IP family in step with the cluster's Services, as kube-proxy's nftables mode does.
//!
//! `service`, `rules`, `ruleset`, `layout` and `script` are pure and decide what the table contains. `table`, `conntrack` and `health`
//! do the I/O. `layout` describes the path of a packet.

mod conntrack;
mod health;
mod host;
mod layout;
mod listeners;
mod rules;
mod ruleset;
mod script;
mod service;
mod slots;
mod table;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use self::conntrack::handshakes::{self, Sweeper};
use self::health::HealthChecks;
use self::host::Host;
use self::listeners::Listeners;
pub use self::listeners::Ports;
use self::ruleset::{Ruleset, UdpTargets};
use self::table::Table;
use crate::cluster::{Cluster, ClusterWatch, ObjectName, Protocol};
use crate::family::Family;
use crate::tables::{self, TableFamily};

/// How often the node's interfaces and listeners are read.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const RETRY_BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(250))
    .with_max_delay(Duration::from_secs(10))
    .without_max_times();
/// Above this many changed Services, a full rewrite takes less time and memory than an update through `nft`.
const MAX_SERVICES_PER_UPDATE: usize = 1_000;

#[derive(Debug, Clone)]
pub struct ProxyConfig {
    /// The name of the tables in the `ip` and `ip6` families. The proxy removes whatever else they contain.
    pub table: String,
    pub node_name: String,
    /// The node's primary address, of either family.
    pub node_ip: IpAddr,
    /// Gets the ports of Services that are not served at the node's addresses, because the host listens on them.
    pub ports_in_use: watch::Sender<Ports>,
    /// The address of the node's own DNS server. It is read at each check.
    pub dns: watch::Receiver<Option<IpAddr>>,
    /// Answers whether the rules are current, as kube-proxy's port 10256 does.
    pub health_port: Option<u16>,
    /// With each value, the table is checked and repaired.
    pub checks: watch::Receiver<()>,
}

/// Runs until the sender of `cluster` is dropped, and retries failures. Nothing is written before the first snapshot. The rules stay in
/// force when it ends: [`crate::nft::delete_table`] removes them.
pub async fn run(config: ProxyConfig, cluster: ClusterWatch) {
    let mut waiting = cluster.clone();
    let ipv6 = async {
        let needed = |now: &Option<Cluster>| {
            now.as_ref()
                .is_some_and(|now| uses_ipv6(now, &config.node_name))
        };
        let is_needed = tokio::select! {
            outcome = waiting.wait_for(needed) => outcome.is_ok(),
            () = ipv6_table_appears(&config) => true,
        };
        if is_needed {
            run_family(config.clone(), Family::V6, waiting).await;
        }
    };
    tokio::join!(run_family(config.clone(), Family::V4, cluster), ipv6);
}

/// A saved ruleset may bring back the rules of IPv6 Services that no longer exist.
async fn ipv6_table_appears(config: &ProxyConfig) {
    let mut checks = config.checks.clone();
    loop {
        let found = tables::find(TableFamily::Ip(Family::V6), &config.table).await;
        if matches!(found, Ok(Some(_))) {
            return;
        }
        if checks.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}

/// An IPv4 cluster gets no IPv6 table, which the kernel may not even support.
fn uses_ipv6(cluster: &Cluster, node_name: &str) -> bool {
    let node = cluster.nodes.get(node_name);
    let mut services = cluster.services.values();
    node.is_some_and(|node| node.pod_cidrs.iter().any(|cidr| cidr.addr().is_ipv6()))
        || services.any(|service| service.cluster_ips.iter().any(IpAddr::is_ipv6))
}

async fn run_family(config: ProxyConfig, family: Family, mut cluster: ClusterWatch) {
    let (udp_targets, receiver) = watch::channel(UdpTargets::new());
    let _cleaner = AbortOnDropHandle::new(tokio::spawn(tasks::finite(
        "conntrack",
        conntrack::run(family, receiver),
    )));
    let mut proxy = Proxy {
        handshakes: Sweeper::spawn(family),
        config,
        family,
        programmed: None,
        uplink: None,
        listeners: None,
        next_check: Instant::now(),
        udp_targets,
    };
    let mut health_checks = HealthChecks::default();
    let mut backoff = RETRY_BACKOFF.build();
    loop {
        let Ok(snapshot) = cluster.wait_for(Option::is_some).await.map(|c| c.clone()) else {
            return;
        };
        let Some(mut snapshot) = snapshot else {
            continue;
        };
        if let Some(address) = *proxy.config.dns.borrow() {
            snapshot.add_local_dns(&proxy.config.node_name, address);
        }
        let closed = match proxy.sync(&snapshot).await {
            Ok(host) => {
                health_checks.update(&snapshot, &host, proxy.config.health_port);
                backoff = RETRY_BACKOFF.build();
                tokio::select! {
                    changed = timeout_at(proxy.next_check, cluster.changed()) => matches!(changed, Ok(Err(_))),
                    Ok(()) = proxy.config.checks.changed() => {
                        proxy.forget_damaged_table().await;
                        false
                    }
                }
            }
            Err(error) => {
                tracing::warn!(family = family.name(), %error, "failed to write the Service rules; retrying");
                health_checks.report_stale_rules();
                let retry = Instant::now() + backoff.next().expect("the back-off is endless");
                timeout_at(retry, cluster.wait_for(|_| false)).await.is_ok()
            }
        };
        if closed {
            return;
        }
    }
}

struct Proxy {
    config: ProxyConfig,
    family: Family,
    /// What the kernel holds. `None` if that is unknown, which makes the next write a full one.
    programmed: Option<(Ruleset, Table)>,
    uplink: Option<u32>,
    /// Read at most once between two checks, and only if a Service may conflict with them.
    listeners: Option<Listeners>,
    next_check: Instant,
    udp_targets: watch::Sender<UdpTargets>,
    handshakes: Sweeper,
}

impl Proxy {
    /// Brings the table up to date, and returns the view of this node that the rules were computed for.
    async fn sync(&mut self, cluster: &Cluster) -> io::Result<Host> {
        if Instant::now() >= self.next_check {
            self.check().await?;
            self.next_check = Instant::now() + CHECK_INTERVAL;
        }
        let mut host = Host::new(&self.config, self.family, cluster, self.uplink);
        host.reserved = self.reserved(cluster).await?;
        self.write(cluster, &host).await?;
        Ok(host)
    }

    async fn reserved(
        &mut self,
        cluster: &Cluster,
    ) -> io::Result<BTreeSet<(IpAddr, Protocol, u16)>> {
        let node = cluster.nodes.get(&self.config.node_name).into_iter();
        let addresses = node.flat_map(|node| node.internal_ips.iter().chain(&node.external_ips));
        let addresses = BTreeSet::from_iter(addresses.copied().chain([self.config.node_ip]));
        if self.listeners.is_none() && listeners::exposed(cluster).next().is_some() {
            self.listeners = Some(blocking(Listeners::read).await?);
        }
        let ports = self
            .listeners
            .as_ref()
            .map_or_default(|it| it.conflicts(cluster, &addresses));
        // The IPv4 proxy runs in every cluster.
        if self.family == Family::V4 && *self.config.ports_in_use.borrow() != ports {
            self.config.ports_in_use.send_replace(ports.clone());
        }
        let at = |address| {
            ports
                .iter()
                .map(move |(protocol, port)| (address, *protocol, *port))
        };
        Ok(addresses.into_iter().flat_map(at).collect())
    }

    async fn check(&mut self) -> io::Result<()> {
        self.listeners = None;
        let node_ip = self.config.node_ip;
        self.uplink = blocking(move || host::interface_with(node_ip)).await?;
        if let Some((_, table)) = &mut self.programmed {
            table.delete_unused_chains().await;
        }
        Ok(())
    }

    async fn forget_damaged_table(&mut self) {
        if let Some((ruleset, table)) = &self.programmed
            && !table.is_intact(ruleset.host()).await.unwrap_or(false)
        {
            let table = &self.config.table;
            tracing::warn!(%table, "another program changed the Service rules; rewriting them");
            self.programmed = None;
        }
    }

    /// Writes only what has changed, if that is possible, and has the handshakes swept that the write outdates.
    async fn write(&mut self, cluster: &Cluster, host: &Host) -> io::Result<()> {
        if let Some((ruleset, table)) = self.programmed.take() {
            let changed = cluster.changed_services(ruleset.cluster());
            let removed =
                handshakes::removed_endpoints(ruleset.cluster(), cluster, &changed, self.family);

            let needs_rewrite = ruleset.host() != host || changed.len() > MAX_SERVICES_PER_UPDATE;
            if !needs_rewrite {
                self.programmed = self.update(ruleset, table, cluster, changed).await;
            } else if table.is_intact(ruleset.host()).await.unwrap_or(false) {
                drop(ruleset);
                self.programmed = Some(self.rewrite(cluster, host).await?);
            }

            if self.programmed.is_some() {
                self.handshakes.sweep_endpoints(removed);
                return Ok(());
            }
        }

        // The kernel had unknown rules or none, so any flow may have gone astray.
        self.programmed = Some(self.rewrite(cluster, host).await?);
        self.handshakes.sweep_all(&host.pod_cidrs);
        Ok(())
    }

    /// Returns `None` if the kernel refuses the change, so that a full rewrite is needed.
    async fn update(
        &self,
        mut ruleset: Ruleset,
        mut table: Table,
        cluster: &Cluster,
        changed: BTreeSet<ObjectName>,
    ) -> Option<(Ruleset, Table)> {
        let change = ruleset.advance(cluster, changed);
        log_ignored(&change);
        if let Err(error) = table.update(&change).await {
            tracing::warn!(%error, "failed to update the Service rules; rewriting them");
            return None;
        }
        if change.udp_targets_changed {
            self.udp_targets.send_replace(ruleset.udp_targets().clone());
        }
        Some((ruleset, table))
    }

    async fn rewrite(&self, cluster: &Cluster, host: &Host) -> io::Result<(Ruleset, Table)> {
        let started = Instant::now();
        let inputs = (host.clone(), cluster.clone());
        let (ruleset, change) = blocking(move || Ok(Ruleset::new(inputs.0, &inputs.1))).await?;
        log_ignored(&change);
        let table = Table::replace(&self.config.table, host, change).await?;
        self.udp_targets.send_replace(ruleset.udp_targets().clone());
        let services = cluster.services.len();
        tracing::info!(family = self.family.name(), services, elapsed = ?started.elapsed(), "wrote the Service rules");
        Ok((ruleset, table))
    }
}

fn log_ignored(change: &ruleset::Change) {
    for item in &change.added {
        if let rules::Item::Ignored(reason) = item {
            tracing::warn!(%reason, "part of a Service is not proxied");
        }
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await?
}
