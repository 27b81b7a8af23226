//! The chains, sets and elements of one Service port.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use sha2::{Digest, Sha256};

use super::host::Host;
use super::layout::{self, MARK_FOR_MASQUERADE, MARK_NON_POD, REFUSE};
use super::service::{Endpoints, Frontend, FrontendKind};
use crate::cluster::{ObjectName, Protocol, Service, ServicePort, TrafficPolicy};

/// The limit of Kubernetes' validation.
const MAX_AFFINITY_TIMEOUT_S: u32 = 86_400;
/// Of a namespace or a Service's name. It keeps chain names below the kernel's 255 bytes.
const MAX_NAME_CHARS: usize = 63;

/// One thing in the table. Text from users' objects gets into it only through [`PortRules::id`].
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Item {
    /// The clients that are bound to one endpoint.
    AffinitySet(String),
    Chain {
        name: String,
        rules: Vec<String>,
    },
    /// The chain that chooses among this many slots of an `endpoints` map.
    Picker(Protocol, usize),
    Slot(Slot),
    /// The verdict for a frontend before DNAT.
    Served(Frontend, String),
    /// The verdict for a frontend that has no endpoint to use.
    Unserved(Frontend, String),
    ClusterIp(IpAddr),
    /// An endpoint that is masqueraded when it reaches itself.
    Hairpin(IpAddr),
    /// Not written to the table: the reason why something is missing from it.
    Ignored(String),
}

/// An element of an `endpoints` map.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Slot {
    pub protocol: Protocol,
    pub service: SocketAddr,
    pub index: u32,
    pub endpoint: SocketAddr,
}

impl Item {
    /// Whether several Services may need this same item.
    pub fn is_shared(&self) -> bool {
        matches!(
            self,
            Self::Picker(..) | Self::ClusterIp(_) | Self::Hairpin(_)
        )
    }
}

pub struct PortRules<'a> {
    pub host: &'a Host,
    pub name: &'a ObjectName,
    pub service: &'a Service,
    pub port: &'a ServicePort,
    pub endpoints: &'a Endpoints<'a>,
    pub items: &'a mut BTreeSet<Item>,
}

impl PortRules<'_> {
    /// Adds the items for the frontends that this port owns.
    pub fn add(&mut self, frontends: &[(Frontend, FrontendKind)]) {
        let all = self.endpoints.preferred(self.host);
        let clients = self.endpoints.possible_clients(self.host);
        let hairpin = clients.iter().map(|client| Item::Hairpin(client.ip()));
        self.items.extend(hairpin);

        // Computed once, because a load balancer has a frontend for each node.
        let (mut external, mut load_balancer) = (None, None);
        for &(frontend, kind) in frontends {
            if kind == FrontendKind::ClusterIp {
                self.cluster_ip(frontend, &all);
                continue;
            }
            let mut verdict = external.get_or_insert_with(|| self.external(&all)).clone();
            if verdict.is_none() {
                let refuse = format!("goto {REFUSE}");
                self.items.insert(Item::Unserved(frontend, refuse));
            }
            if kind == FrontendKind::LoadBalancer {
                let filtered = load_balancer.get_or_insert_with(|| self.source_ranges(verdict));
                verdict = filtered.clone();
            }
            self.items
                .extend(verdict.map(|verdict| Item::Served(frontend, verdict)));
        }
    }

    fn cluster_ip(&mut self, frontend: Frontend, all: &[SocketAddr]) {
        // Without endpoints, the rule for unknown ports of a cluster IP refuses the connection.
        let Some(address) = frontend.address.filter(|_| !all.is_empty()) else {
            return;
        };
        let (scope, endpoints) = match self.service.internal_traffic_policy {
            TrafficPolicy::Cluster => ("all", all.to_vec()),
            TrafficPolicy::Local => {
                let this_node = Some(self.host.node_name.as_str());
                ("node", self.endpoints.select(|node| node == this_node))
            }
        };
        if endpoints.is_empty() {
            self.items
                .insert(Item::Unserved(frontend, "drop".to_owned()));
            return;
        }
        let verdict = if self.service.affinity_timeout_s.is_some() {
            let rules = vec![
                format!("jump {MARK_NON_POD}"),
                self.balance(scope, &endpoints),
            ];
            self.chain("internal", rules)
        } else {
            let protocol = frontend.protocol;
            for (index, &endpoint) in (0..).zip(&endpoints) {
                self.items.insert(Item::Slot(Slot {
                    protocol,
                    service: SocketAddr::new(address, frontend.port),
                    index,
                    endpoint,
                }));
            }
            self.items.insert(Item::Picker(protocol, endpoints.len()));
            format!("goto {}", layout::picker_name(protocol, endpoints.len()))
        };
        self.items.insert(Item::Served(frontend, verdict));
    }

    /// The verdict for the node port and the external addresses. `None` without endpoints.
    fn external(&mut self, all: &[SocketAddr]) -> Option<String> {
        if all.is_empty() {
            return None;
        }
        let to_all = self.balance("all", all);
        let mut rules = Vec::new();
        match self.service.external_traffic_policy {
            TrafficPolicy::Cluster => rules.extend([MARK_FOR_MASQUERADE.to_owned(), to_all]),
            TrafficPolicy::Local => {
                // The policy is for clients outside. Pods and the host get what a load balancer would give them: any endpoint.
                let (ip, pods) = (self.host.family.keyword(), self.host.pod_cidrs.iter());
                rules.extend(pods.map(|cidr| format!("{ip} saddr {cidr} {to_all}")));
                rules.push(format!(
                    "fib saddr type local {MARK_FOR_MASQUERADE} {to_all}"
                ));
                let on_host = |node: Option<&str>| node.is_some_and(|node| self.host.runs(node));
                let local = self.endpoints.select(on_host);
                rules.push(if local.is_empty() {
                    "drop".to_owned()
                } else {
                    self.balance("host", &local)
                });
            }
        }
        Some(self.chain("external", rules))
    }

    /// Puts `loadBalancerSourceRanges` in front of a verdict. A list of only the other family's ranges admits no client.
    fn source_ranges(&mut self, verdict: Option<String>) -> Option<String> {
        let ranges = &self.service.load_balancer_source_ranges;
        if ranges.is_empty() {
            return verdict;
        }
        let admit = verdict.as_deref().unwrap_or("accept");
        let mut rules = Vec::new();
        let family = self.host.family;
        for range in ranges.iter().filter(|range| family.has(range.addr())) {
            rules.push(format!(
                "{} saddr {} {admit}",
                family.keyword(),
                range.trunc()
            ));
            // The host may connect from another of its addresses, such as the load balancer's own.
            if self.host.node_ip.is_some_and(|own| range.contains(&own)) {
                rules.push(format!("fib saddr type local {admit}"));
            }
        }
        rules.push("drop".to_owned());
        Some(self.chain("sources", rules))
    }

    /// Adds a chain that sends a connection to one of `endpoints`, each with the same probability.
    fn balance(&mut self, scope: &str, endpoints: &[SocketAddr]) -> String {
        let (ip, protocol) = (self.host.family.keyword(), self.port.protocol.lowercase());
        let dnat = |endpoint| format!("meta l4proto {protocol} dnat to {endpoint}");
        let affinity = self.service.affinity_timeout_s.map(|seconds| {
            let seconds = seconds.clamp(1, MAX_AFFINITY_TIMEOUT_S);
            (self.id(), seconds)
        });
        let (mut returning, mut new) = (Vec::new(), Vec::new());
        for (index, endpoint) in endpoints.iter().enumerate() {
            let mut action = dnat(endpoint);
            if let Some((id, seconds)) = &affinity {
                // A name cannot contain a colon.
                let address = endpoint.ip().to_string().replace(':', ".");
                let set = format!("affinity-{id}/{address}/{}", endpoint.port());
                action = format!("update @{set} {{ {ip} saddr timeout {seconds}s }} {action}");
                returning.push(format!("{ip} saddr @{set} {action}"));
                self.items.insert(Item::AffinitySet(set));
            }
            new.push(match endpoints.len() - index {
                1 => action,
                remaining => format!("numgen random mod {remaining} == 0 {action}"),
            });
        }
        if affinity.is_some() {
            // A rule does not match when its set is full.
            new.extend(endpoints.last().map(dnat));
        }
        self.chain(scope, [returning, new].concat())
    }

    /// Adds a chain, and returns the verdict that leads to it.
    fn chain(&mut self, role: &str, rules: Vec<String>) -> String {
        let name = format!("{role}-{}", self.id());
        let verdict = format!("goto {name}");
        self.items.insert(Item::Chain { name, rules });
        verdict
    }

    /// Names the port with characters that mean nothing to `nft`. The digest keeps it unique.
    fn id(&self) -> String {
        let ObjectName { namespace, name } = self.name;
        let plain = |text: &str| -> String {
            let allowed = |c: &char| c.is_ascii_alphanumeric() || *c == '-';
            text.chars().filter(allowed).take(MAX_NAME_CHARS).collect()
        };
        let digest = Sha256::digest(format!("{}/{namespace}{name}", namespace.len()));
        let digest = hex::encode(&digest[..6]);
        format!(
            "{}/{}/{}/{}/{digest}",
            plain(namespace),
            plain(name),
            self.port.protocol.lowercase(),
            self.port.port,
        )
    }
}
