//! The flat pod network: a bridge for this node's pods, a route to every other node's, and masquerading of what leaves the cluster.
//!
//! `plan` computes the routes from the Nodes; [`PodRoutes`] writes them. Every write is idempotent, so repeating it repairs what somebody
//! else removed.

mod guard;
mod masquerade;
pub(crate) mod netlink;
pub mod plan;
mod wireguard;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;

use ipnet::IpNet;
use sha2::{Digest, Sha256};
use tokio::sync::Mutex;

use crate::family::Family;
use crate::nft;
use crate::stamp::Stamp;
use crate::tables::{self, TableFamily};
use netlink::{Netlink, NextHop};
use plan::Plan;
pub use wireguard::KeyPair;

/// What VXLAN adds to each packet.
const VXLAN_OVERHEAD_IPV4: u32 = 50;
const VXLAN_OVERHEAD_IPV6: u32 = 70;
/// Over IPv6, to which a peer may move at any time.
const WIREGUARD_OVERHEAD: u32 = 80;
const ETHERNET_MTU: u32 = 1500;
/// Below this MTU, Linux turns IPv6 off on a device.
const IPV6_MIN_MTU: u32 = 1280;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Backend {
    Vxlan,
    WireGuard,
    /// The other nodes are the next hops, so they must be on this node's link.
    Routes,
    /// The network routes the pod CIDRs, so the default route reaches the other nodes' pods.
    Cloud,
}

#[derive(Debug, Clone)]
pub struct PodRoutesConfig {
    pub backend: Backend,
    /// Set exactly for [`Backend::WireGuard`].
    pub key: Option<KeyPair>,
    /// The node's primary address. The tunnel runs over its family.
    pub node_ip: IpAddr,
    /// `None`: that of the interface with `node_ip`, less the encapsulation.
    pub mtu: Option<u32>,
    pub bridge: String,
    /// The WireGuard device, or the VXLAN device that the agents of one cluster on this host share.
    pub tunnel: String,
    /// The nftables table.
    pub table: String,
    /// The metric of this cluster's routes. It tells them from another cluster's, and lets an operator's own routes win.
    pub route_metric: u32,
}

pub struct PodRoutes {
    config: PodRoutesConfig,
    mtu: u32,
    netlink: Netlink,
    /// Of the table in each family that has a pod CIDR. Empty while the rules are unknown. It is locked during a write.
    stamps: Mutex<BTreeMap<Family, Stamp>>,
}

/// The address of the bridge, which is the pods' default gateway.
pub fn gateway(subnet: IpNet) -> IpAddr {
    match subnet {
        IpNet::V4(subnet) => IpAddr::V4((subnet.network().to_bits() | 1).into()),
        IpNet::V6(subnet) => IpAddr::V6((subnet.network().to_bits() | 1).into()),
    }
}

impl PodRoutesConfig {
    fn overhead(&self) -> u32 {
        match self.backend {
            Backend::Vxlan if self.node_ip.is_ipv6() => VXLAN_OVERHEAD_IPV6,
            Backend::Vxlan => VXLAN_OVERHEAD_IPV4,
            Backend::WireGuard => WIREGUARD_OVERHEAD,
            Backend::Routes | Backend::Cloud => 0,
        }
    }
}

impl PodRoutes {
    /// Changes nothing yet.
    pub async fn open(config: PodRoutesConfig) -> io::Result<Self> {
        let netlink = Netlink::connect()?;
        let underlay = netlink.mtu_at(config.node_ip).await?;
        let underlay = underlay.filter(|_| !config.node_ip.is_loopback());
        let overhead = config.overhead();
        let detected = underlay.unwrap_or(ETHERNET_MTU).saturating_sub(overhead);
        Ok(Self {
            mtu: config.mtu.unwrap_or(detected),
            config,
            netlink,
            stamps: Mutex::default(),
        })
    }

    pub fn backend(&self) -> Backend {
        self.config.backend
    }

    pub fn public_key(&self) -> Option<&str> {
        self.config.key.as_ref().map(|key| key.public.as_str())
    }

    /// The MTU of pods' interfaces.
    pub fn mtu(&self) -> u32 {
        self.mtu
    }

    /// Makes the bridge the gateway of `subnets`, and masquerades what leaves the cluster from there. Without a plan, the pod CIDRs that an
    /// earlier run exempted stay exempt.
    pub async fn set_local(&self, subnets: &[IpNet], plan: Option<&Plan>) -> io::Result<()> {
        let address = |subnet: &IpNet| IpNet::new_assert(gateway(*subnet), subnet.prefix_len());
        let addresses: Vec<IpNet> = subnets.iter().map(address).collect();
        let Some(first) = addresses.first() else {
            return Ok(());
        };
        let bridge = self
            .netlink
            .ensure_bridge(&self.config.bridge, mac(first.addr()))
            .await?;
        self.netlink.set_addresses(bridge, &addresses).await?;
        self.write_rules(subnets, plan).await?;
        self.set_peers(plan).await
    }

    async fn write_rules(&self, subnets: &[IpNet], plan: Option<&Plan>) -> io::Result<()> {
        let name = &self.config.table;
        let mut stamps = self.stamps.lock().await;
        stamps.clear();

        let mut script = String::new();
        let mut pending = BTreeMap::new();
        for subnet in subnets {
            let family = Family::of(subnet.addr());
            pending.insert(family, Stamp::begin(TableFamily::Ip(family), name).await?);
            script += &masquerade::script(name, *subnet, plan);
            script += &guard::script(&self.config, *subnet, plan);
        }
        nft::apply(&script).await?;

        for family in Family::ALL {
            if let Some(stamp) = pending.remove(&family) {
                stamps.insert(family, stamp.finish(masquerade::CHAIN).await?);
            } else if let Some(unused) = tables::find(TableFamily::Ip(family), name).await? {
                unused.delete().await?;
            }
        }
        Ok(())
    }

    /// Whether the kernel has the tables that [`Self::set_local`] wrote, and no other. It does not after a flush, or the load of a
    /// saved ruleset. True while nothing is written.
    pub async fn is_intact(&self) -> io::Result<bool> {
        let stamps = self.stamps.lock().await;
        if stamps.is_empty() {
            return Ok(true);
        }

        for family in Family::ALL {
            let is_intact = match stamps.get(&family) {
                Some(stamp) => stamp.rules() == masquerade::RULES && stamp.is_current().await?,
                None => {
                    let unused = tables::find(TableFamily::Ip(family), &self.config.table).await?;
                    unused.is_none()
                }
            };
            if !is_intact {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Takes the addresses of former pod CIDRs from the tunnel. The host would go on sending from them, and could not route to the
    /// node that has them now.
    pub async fn release(&self, former: &[IpNet]) -> io::Result<()> {
        let Some(tunnel) = self.netlink.index(&self.config.tunnel).await? else {
            return Ok(());
        };
        let keep = |held: IpNet| !former.iter().any(|subnet| subnet.contains(&held));
        self.netlink.retain_addresses(tunnel, keep).await
    }

    /// Fails, so that no pod starts, unless pods' traffic to other nodes will be encrypted.
    async fn set_peers(&self, plan: Option<&Plan>) -> io::Result<()> {
        let PodRoutesConfig {
            key: Some(key),
            tunnel,
            ..
        } = &self.config
        else {
            return Ok(());
        };
        let Some(plan) = plan else {
            let of_earlier_run = self.netlink.retain_wireguard(tunnel).await?;
            return of_earlier_run
                .map(drop)
                .ok_or_else(|| io::Error::other("WireGuard waits for the list of nodes"));
        };
        let mtu = self.tunnel_mtu(plan).await;
        self.netlink.ensure_wireguard(tunnel, mtu).await?;
        wireguard::configure(tunnel, key, &plan.peers).await
    }

    /// Routes each remote pod CIDR to its node, and removes this cluster's other routes. A node that cannot be routed to does not keep the
    /// others from it; the first error is returned.
    pub async fn set_remote(&self, subnets: &[IpNet], plan: &Plan) -> io::Result<()> {
        let tunnel = self.set_tunnel(subnets, plan).await?;
        let metric = self.config.route_metric;
        let mut stale = self.netlink.routes(metric).await?;
        let mut outcome = Ok(());
        let routes_itself = self.config.backend != Backend::Cloud;
        for (&cidr, &node_ip) in plan.remote.iter().filter(|_| routes_itself) {
            stale.remove(&cidr);
            let routed = self.route(cidr, node_ip, tunnel).await.map_err(|error| {
                let hint = match self.config.backend {
                    Backend::Routes => " (plain routes need all nodes on one link)",
                    Backend::Vxlan | Backend::WireGuard | Backend::Cloud => "",
                };
                io::Error::other(format!(
                    "failed to route {cidr} to {node_ip}{hint}: {error}"
                ))
            });
            outcome = outcome.and(routed);
        }
        // A former node's route ends in the WireGuard device, which has no peer for it. Without it, the default route would take over.
        if self.config.backend == Backend::WireGuard {
            return outcome;
        }
        for route in stale.into_values() {
            outcome = outcome.and(self.netlink.delete_route(route).await);
        }
        if let Some(tunnel) = tunnel {
            let wanted = plan.remote.iter();
            let wanted = wanted.flat_map(|(cidr, node_ip)| [cidr.network(), *node_ip]);
            let pruned = self.netlink.retain_neighbours(tunnel, wanted.collect());
            outcome = outcome.and(pruned.await);
        }
        outcome
    }

    /// What fits the narrowest route to another node. A pod with a larger MTU learns of it from this node's ICMP errors.
    async fn tunnel_mtu(&self, plan: &Plan) -> u32 {
        let overhead = self.config.overhead();
        let mut mtu = self.mtu;
        if self.config.mtu.is_some() || overhead == 0 {
            return mtu;
        }
        for node in BTreeSet::from_iter(plan.remote.values()) {
            if let Some(path) = self.netlink.mtu_to(*node).await {
                mtu = mtu.min(path.saturating_sub(overhead).max(IPV6_MIN_MTU));
            }
        }
        mtu
    }

    /// The VXLAN device exists only while there is a remote node, so that a cluster on one machine opens no port.
    async fn set_tunnel(&self, subnets: &[IpNet], plan: &Plan) -> io::Result<Option<u32>> {
        let PodRoutesConfig {
            tunnel, node_ip, ..
        } = &self.config;
        let mtu = self.tunnel_mtu(plan).await;
        let device = match self.config.backend {
            Backend::WireGuard => self.netlink.ensure_wireguard(tunnel, mtu).await?,
            Backend::Vxlan if !plan.remote.is_empty() => {
                self.netlink
                    .ensure_vxlan(tunnel, *node_ip, mac(*node_ip), mtu)
                    .await?
            }
            Backend::Vxlan | Backend::Routes | Backend::Cloud => {
                return self.netlink.delete_link(tunnel).await.map(|()| None);
            }
        };
        // The source of what the host sends or masquerades into the tunnel. Replies to it come back through the tunnel.
        for subnet in subnets {
            let source = match subnet {
                IpNet::V4(_) => subnet.network(),
                // The first address of an IPv6 subnet is an anycast address.
                IpNet::V6(_) => gateway(*subnet),
            };
            self.netlink.add_address(device, source.into()).await?;
        }
        Ok(Some(device))
    }

    async fn route(&self, cidr: IpNet, node_ip: IpAddr, tunnel: Option<u32>) -> io::Result<()> {
        let hop = match tunnel {
            Some(device) if self.config.backend == Backend::WireGuard => NextHop::Device(device),
            Some(device) => {
                let peer = cidr.network();
                self.netlink
                    .set_vxlan_peer(device, peer, mac(node_ip), node_ip)
                    .await?;
                NextHop::OnLink { device, peer }
            }
            None => NextHop::Gateway(node_ip),
        };
        let metric = self.config.route_metric;
        self.netlink.replace_route(cidr, hop, metric).await
    }

    /// Removes the bridge, the tunnel, the routes and the table.
    pub async fn remove(&self) -> io::Result<()> {
        let routes = self.netlink.routes(self.config.route_metric).await?;
        for route in routes.into_values() {
            self.netlink.delete_route(route).await?;
        }
        self.netlink.delete_link(&self.config.tunnel).await?;
        self.netlink.delete_link(&self.config.bridge).await?;
        nft::delete_table(&self.config.table).await
    }
}

/// Gives the loopback interface this address, or takes it away.
pub async fn set_loopback_address(address: IpAddr, present: bool) -> io::Result<()> {
    /// Loopback has this index in every network namespace.
    const LOOPBACK: u32 = 1;
    let netlink = Netlink::connect()?;
    if present {
        netlink.add_address(LOOPBACK, address.into()).await
    } else {
        let other = |held: IpNet| held.addr() != address;
        netlink.retain_addresses(LOOPBACK, other).await
    }
}

/// A locally administered address that every node derives alike, so that none has to be published.
fn mac(address: IpAddr) -> [u8; 6] {
    match address {
        IpAddr::V4(address) => {
            let [a, b, c, d] = address.octets();
            [0x02, 0x72, a, b, c, d]
        }
        IpAddr::V6(address) => {
            let digest = Sha256::digest(address.octets());
            [0x06, digest[0], digest[1], digest[2], digest[3], digest[4]]
        }
    }
}
