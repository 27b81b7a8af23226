//! From NetworkPolicies to the matches that allow a new connection, in `nft`'s syntax. Only addresses and numbers get into them.

mod matches;
mod sets;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use types::network_policy::{DNS_NAMESPACE, NamedPort, NetworkPolicy, PolicyPod, PortNumber, Rule};

use super::{PolicyObjects, Sandbox};
use crate::cluster::ObjectName;
use crate::family::Family;
pub(super) use sets::{Set, Sets, name_after};

const DNS_PORT: u16 = 53;
/// For one namespace and direction on a node. Each selector and named port counts as a match too, because it is tried on every pod.
const MAX_MATCHES: usize = 5_000;
const MAX_SET_ELEMENTS: usize = 200_000;
pub(super) const OVER_LIMIT: &str = "its namespace has too many rules or addresses, so some connections that they allow are dropped";

#[derive(Debug, Default)]
pub(super) struct Rules {
    pub ingress: Allowed,
    pub egress: Allowed,
    pub sets: Sets,
    /// The addresses of each pod of this node, by uid.
    pub addresses: BTreeMap<String, Vec<IpAddr>>,
    /// The uids of those that a policy selects.
    pub selected: BTreeSet<String>,
    pub over_limit: BTreeSet<String>,
}

/// A connection in one direction is allowed if it has one of these matches.
#[derive(Debug, Default)]
pub(super) struct Allowed {
    /// For the pods that no policy selects, and from a pod to itself.
    pub general: Vec<String>,
    pub namespaces: Vec<NamespaceRules>,
}

#[derive(Debug)]
pub(super) struct NamespaceRules {
    /// Matches its selected pods, in each family.
    pub pods: Vec<String>,
    pub matches: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Ingress,
    Egress,
}

impl Direction {
    fn rules(self, policy: &NetworkPolicy) -> Option<&[Rule]> {
        match self {
            Self::Ingress => policy.ingress.as_deref(),
            Self::Egress => policy.egress.as_deref(),
        }
    }

    /// The header fields with the address of the selected pod, and with that of its peer.
    fn fields(self) -> (&'static str, &'static str) {
        match self {
            Self::Ingress => ("daddr", "saddr"),
            Self::Egress => ("saddr", "daddr"),
        }
    }
}

/// A pod with its current addresses.
struct Member<'a> {
    namespace: &'a str,
    pod: &'a PolicyPod,
    addresses: Vec<IpAddr>,
}

struct Compiler<'a> {
    objects: &'a PolicyObjects,
    all: Vec<&'a Member<'a>>,
    local: Vec<&'a Member<'a>>,
    /// The addresses of static pods that have no mirror pod.
    unlisted: Vec<IpAddr>,
    dns: Option<IpAddr>,
}

pub(super) fn compute(
    node_name: &str,
    objects: &PolicyObjects,
    sandboxes: &BTreeMap<ObjectName, Sandbox>,
    dns: Option<IpAddr>,
) -> Rules {
    let members = members(objects, sandboxes);
    let local = members.iter().filter(|one| one.pod.node == node_name);
    let unlisted = sandboxes
        .iter()
        .filter(|(name, sandbox)| sandbox.is_static && !objects.pods.contains_key(*name));
    let compiler = Compiler {
        objects,
        all: members.iter().collect(),
        local: local.collect(),
        unlisted: unlisted
            .flat_map(|(_, one)| one.addresses.clone())
            .collect(),
        dns,
    };
    let local = compiler.local.iter();
    let mut rules = Rules {
        addresses: local
            .map(|one| (one.pod.uid.clone(), one.addresses.clone()))
            .collect(),
        ..Rules::default()
    };
    rules.ingress = compiler.direction(Direction::Ingress, &mut rules);
    rules.egress = compiler.direction(Direction::Egress, &mut rules);
    rules
}

/// A sandbox is newer than any status, so it decides who has its addresses.
fn members<'a>(
    objects: &'a PolicyObjects,
    sandboxes: &BTreeMap<ObjectName, Sandbox>,
) -> Vec<Member<'a>> {
    let taken = sandboxes.values().flat_map(|sandbox| &sandbox.addresses);
    let taken: BTreeSet<IpAddr> = taken.copied().collect();
    let members = objects.pods.iter().map(|(name, pod)| {
        let addresses = match sandboxes.get(name) {
            Some(own) if own.is_static || own.uid == pod.uid => own.addresses.clone(),
            _ => Vec::from_iter(pod.ips.iter().copied().filter(|ip| !taken.contains(ip))),
        };
        Member {
            namespace: &name.namespace,
            pod,
            addresses,
        }
    });
    members.collect()
}

fn addresses_of(members: &[&Member]) -> BTreeSet<IpAddr> {
    let addresses = members.iter().flat_map(|member| &member.addresses);
    addresses.copied().collect()
}

impl Compiler<'_> {
    fn direction(&self, direction: Direction, out: &mut Rules) -> Allowed {
        let (mut allowed, mut isolated, (own, _)) =
            (Allowed::default(), BTreeSet::new(), direction.fields());
        let policies = Vec::from_iter(&self.objects.policies);
        for policies in policies.chunk_by(|a, b| a.0.namespace == b.0.namespace) {
            let (pods, matches) = self.namespace(direction, policies, out);
            if !matches.is_empty() {
                let pods = Family::ALL
                    .into_iter()
                    .filter_map(|family| out.sets.addresses(family, own, &pods))
                    .collect();
                allowed.namespaces.push(NamespaceRules { pods, matches });
            }
            isolated.extend(pods);
        }
        let mut open = addresses_of(&self.local);
        open.extend(self.unlisted.iter().copied());
        open.retain(|address| !isolated.contains(address));
        for family in Family::ALL {
            allowed
                .general
                .extend(out.sets.addresses(family, own, &open));
            // A pod always reaches itself, also through a Service.
            allowed.general.extend(out.sets.loops(family, &isolated));
        }
        allowed
    }

    /// The addresses that one namespace's policies isolate, and what they allow. Past a limit, pods are still isolated.
    fn namespace(
        &self,
        direction: Direction,
        policies: &[(&ObjectName, &Arc<NetworkPolicy>)],
        out: &mut Rules,
    ) -> (BTreeSet<IpAddr>, Vec<String>) {
        let (mut isolated, mut matches, mut cost) = (BTreeSet::new(), Vec::new(), 0);
        let max_elements = out.sets.elements + MAX_SET_ELEMENTS;
        for (name, policy) in policies {
            let mut targets = self.local.clone();
            targets.retain(|one| {
                one.namespace == name.namespace && policy.pod_selector.matches(&one.pod.labels)
            });
            let Some(rules) = direction.rules(policy).filter(|_| !targets.is_empty()) else {
                continue;
            };
            let uids = targets.iter().map(|one| one.pod.uid.clone());
            out.selected.extend(uids.clone());
            isolated.extend(addresses_of(&targets));
            for rule in rules {
                let named = rule
                    .ports
                    .iter()
                    .filter(|port| matches!(port.number, PortNumber::Named(_)));
                cost += rule.pod_peers().count() + named.count();
                if cost >= MAX_MATCHES || out.sets.elements >= max_elements {
                    out.over_limit.extend(uids);
                    break;
                }
                let own = self.rule(direction, &name.namespace, &targets, rule, &mut out.sets);
                cost += own.len().max(1);
                matches.extend(own);
            }
        }
        (isolated, matches)
    }

    fn rule(
        &self,
        direction: Direction,
        namespace: &str,
        targets: &[&Member],
        rule: &Rule,
        sets: &mut Sets,
    ) -> Vec<String> {
        let (own_field, peer_field) = direction.fields();
        let mut pods = self.all.clone();
        pods.retain(|one| self.is_peer(rule, namespace, one.namespace, one.pod));
        let (own_addresses, pods) = (addresses_of(targets), addresses_of(&pods));
        let named = match direction {
            Direction::Ingress => named_ports(rule, targets),
            Direction::Egress => named_ports(rule, &self.all),
        };
        let mut lines = Vec::new();
        for family in Family::ALL {
            let Some(own) = sets.addresses(family, own_field, &own_addresses) else {
                continue;
            };
            let mut peers = Vec::from_iter(sets.addresses(family, peer_field, &pods));
            peers.extend(sets.blocks(family, peer_field, &rule.peers));
            let mut ports = sets.port_ranges(&rule.ports);
            ports.extend(sets.pod_ports(family, &named));
            if rule.peers.is_empty() {
                peers.push(String::new());
            }
            if rule.ports.is_empty() {
                ports.push(String::new());
            }
            for peer in &peers {
                for port in &ports {
                    let parts = [own.as_str(), peer.as_str(), port.as_str()].into_iter();
                    lines.push(Vec::from_iter(parts.filter(|part| !part.is_empty())).join(" "));
                }
            }
            if direction == Direction::Egress {
                let dns = self.dns_matches(family, namespace, rule, sets).into_iter();
                lines.extend(dns.map(|dns| format!("{own} {dns}")));
            }
        }
        lines
    }

    fn is_peer(&self, rule: &Rule, own: &str, namespace: &str, pod: &PolicyPod) -> bool {
        let labels = self.objects.namespace_labels(namespace);
        rule.pod_peers().any(|peer| {
            peer.covers_namespace(own, namespace, labels) && peer.pods.matches(&pod.labels)
        })
    }

    /// Policies are written for a DNS server that runs as pods, so the agent's counts as one. Its address is also the node's, so such a
    /// rule opens only the DNS port.
    fn dns_matches(
        &self,
        family: Family,
        namespace: &str,
        rule: &Rule,
        sets: &mut Sets,
    ) -> Vec<String> {
        let port = |name: &str, protocol: &str| NamedPort {
            name: name.to_owned(),
            protocol: protocol.to_owned(),
            container_port: DNS_PORT,
        };
        let server = PolicyPod {
            labels: [("k8s-app".to_owned(), "kube-dns".to_owned())].into(),
            ports: vec![port("dns", "UDP"), port("dns-tcp", "TCP")],
            ..PolicyPod::default()
        };
        let is_peer =
            rule.peers.is_empty() || self.is_peer(rule, namespace, DNS_NAMESPACE, &server);
        let Some(address) = self.dns.filter(|dns| is_peer && family.has(*dns)) else {
            return Vec::new();
        };
        let allows = |protocol: &str| {
            let mut ports = rule.ports.iter().filter(|port| port.protocol == protocol);
            rule.ports.is_empty()
                || ports.any(|port| match &port.number {
                    PortNumber::Range(first, last) => (*first..=*last).contains(&DNS_PORT),
                    PortNumber::Named(_) => !port.numbers_on(&server).is_empty(),
                })
        };
        let mut allowed = BTreeSet::new();
        for port in server.ports.iter().filter(|port| allows(&port.protocol)) {
            allowed.insert((port.protocol.clone(), address, DNS_PORT));
        }
        sets.pod_ports(family, &allowed)
    }
}

/// The protocol, address and number of each of the rule's named ports on these pods.
fn named_ports(rule: &Rule, servers: &[&Member]) -> BTreeSet<(String, IpAddr, u16)> {
    let mut found = BTreeSet::new();
    for port in &rule.ports {
        for server in servers {
            for number in port.numbers_on(server.pod) {
                let addresses = server.addresses.iter();
                found.extend(addresses.map(|address| (port.protocol.clone(), *address, number)));
            }
        }
    }
    found
}
