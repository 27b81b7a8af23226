//! The items of all Services, and the difference between two versions of the cluster.
//!
//! A Service's items are not kept: when it changes, they are computed again from both versions.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use imbl::OrdMap;

use super::host::Host;
use super::rules::{Item, PortRules};
use super::service::{self, Endpoints, Frontend, FrontendKind};
use crate::cluster::{Cluster, ObjectName, Protocol};

/// For each UDP frontend, the endpoints that its flows may stay with, sorted.
pub type UdpTargets = OrdMap<Frontend, Arc<[SocketAddr]>>;

/// A chain whose rules have changed is in both lists, and so is an element whose value has.
#[derive(Debug, Default)]
pub struct Change {
    pub removed: Vec<Item>,
    pub added: Vec<Item>,
    pub udp_targets_changed: bool,
}

/// A Service port's request for a frontend. The least one owns it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Claim {
    kind: FrontendKind,
    service: Arc<ObjectName>,
    port: u16,
}

#[derive(Default)]
struct Rendered {
    items: BTreeSet<Item>,
    udp_targets: Vec<(Frontend, Arc<[SocketAddr]>)>,
}

pub struct Ruleset {
    host: Host,
    cluster: Cluster,
    /// Each list is sorted and not empty.
    claims: BTreeMap<Frontend, Vec<Claim>>,
    /// How many Services need each shared item.
    users: BTreeMap<Item, isize>,
    udp_targets: UdpTargets,
}

impl Ruleset {
    /// The ruleset of a cluster, and the change that adds all its items.
    pub fn new(host: Host, cluster: &Cluster) -> (Self, Change) {
        let mut ruleset = Self {
            host,
            cluster: Cluster::default(),
            claims: BTreeMap::new(),
            users: BTreeMap::new(),
            udp_targets: UdpTargets::new(),
        };
        let change = ruleset.advance(cluster, cluster.services.keys().cloned().collect());
        (ruleset, change)
    }

    pub fn host(&self) -> &Host {
        &self.host
    }

    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    pub fn udp_targets(&self) -> &UdpTargets {
        &self.udp_targets
    }

    /// Moves on to `cluster`, which differs from the current version in the Services `changed`.
    pub fn advance(&mut self, cluster: &Cluster, mut changed: BTreeSet<ObjectName>) -> Change {
        let (mut withdrawn, mut made) = (Vec::new(), Vec::new());
        for name in &changed {
            let old = claims(&self.cluster, name, &self.host);
            let new = claims(cluster, name, &self.host);
            if old != new {
                withdrawn.extend(old);
                made.extend(new);
            }
        }
        // Other Services that ask for the same frontends may gain or lose them.
        for (frontend, _) in withdrawn.iter().chain(&made) {
            let rivals = self.claims.get(frontend).into_iter().flatten();
            changed.extend(rivals.map(|claim| (*claim.service).clone()));
        }
        let before: Vec<_> = changed.iter().map(|name| self.render(name)).collect();
        self.cluster = cluster.clone();
        self.replace_claims(withdrawn, made);

        let mut change = Change::default();
        let mut shared = BTreeMap::<Item, isize>::new();
        let mut udp_targets = Vec::new();
        for (name, old) in changed.iter().zip(before) {
            let new = self.render(name);
            let lists = [
                (old.items.difference(&new.items), &mut change.removed, -1),
                (new.items.difference(&old.items), &mut change.added, 1),
            ];
            for (items, list, users) in lists {
                for item in items.cloned() {
                    if item.is_shared() {
                        *shared.entry(item).or_default() += users;
                    } else {
                        list.push(item);
                    }
                }
            }
            if old.udp_targets != new.udp_targets {
                change.udp_targets_changed = true;
                for (frontend, _) in &old.udp_targets {
                    self.udp_targets.remove(frontend);
                }
                udp_targets.extend(new.udp_targets);
            }
        }
        self.udp_targets.extend(udp_targets);
        self.count_users(shared, &mut change);
        change
    }

    fn replace_claims(&mut self, withdrawn: Vec<(Frontend, Claim)>, made: Vec<(Frontend, Claim)>) {
        for (frontend, claim) in withdrawn {
            let claims = self.claims.entry(frontend).or_default();
            claims.retain(|other| *other != claim);
            if claims.is_empty() {
                self.claims.remove(&frontend);
            }
        }
        for (frontend, claim) in made {
            let claims = self.claims.entry(frontend);
            let claims = claims.or_insert_with(|| Vec::with_capacity(1));
            claims.push(claim);
            claims.sort();
        }
    }

    /// A shared item is added with its first user and removed with its last.
    fn count_users(&mut self, differences: BTreeMap<Item, isize>, change: &mut Change) {
        for (item, difference) in differences {
            let before = self.users.remove(&item).unwrap_or(0);
            let after = before + difference;
            if after > 0 {
                self.users.insert(item.clone(), after);
            }
            match (before > 0, after > 0) {
                (false, true) => change.added.push(item),
                (true, false) => change.removed.push(item),
                _ => {}
            }
        }
    }

    fn render(&self, name: &ObjectName) -> Rendered {
        let mut rendered = Rendered::default();
        let Some((service, cluster_ip)) = service::proxied(&self.cluster, name, self.host.family)
        else {
            return rendered;
        };
        let items = &mut rendered.items;
        items.insert(Item::ClusterIp(cluster_ip));
        let max_ports = service::max_ports(&self.cluster, name, service);
        if service.ports.len() > max_ports {
            items.insert(Item::Ignored(format!(
                "{name}: it needs too many rules, so only its first {max_ports} ports are served"
            )));
        }
        for port in service::ports(service).take(max_ports) {
            let mut frontends = service::frontends(&self.host, service, cluster_ip, port);
            frontends.retain(|(frontend, _)| {
                let is_reserved = |address| {
                    self.host
                        .reserved
                        .contains(&(address, frontend.protocol, frontend.port))
                };
                if frontend.address.is_some_and(is_reserved) {
                    items.insert(Item::Ignored(format!(
                        "{name}: the host listens on {frontend}"
                    )));
                    return false;
                }
                let owner = &self.claims[frontend][0];
                let owned = *owner.service == *name && owner.port == port.port;
                if !owned {
                    let reason = format!("{name}: {frontend} is used by Service {}", owner.service);
                    items.insert(Item::Ignored(reason));
                }
                owned
            });
            let endpoints = Endpoints::of(&self.cluster, name, port, self.host.family);
            items.extend(endpoints.unroutable.iter().map(|address| {
                Item::Ignored(format!(
                    "{name}: endpoint {address} is not a routable address"
                ))
            }));
            if port.protocol == Protocol::Udp {
                let serving: Arc<[_]> = endpoints.serving().into();
                let targets = frontends
                    .iter()
                    .map(|(frontend, _)| (*frontend, serving.clone()));
                rendered.udp_targets.extend(targets);
            }
            let mut rules = PortRules {
                host: &self.host,
                name,
                service,
                port,
                endpoints: &endpoints,
                items,
            };
            rules.add(&frontends);
        }
        rendered
    }
}

fn claims(cluster: &Cluster, name: &ObjectName, host: &Host) -> Vec<(Frontend, Claim)> {
    let Some((service, cluster_ip)) = service::proxied(cluster, name, host.family) else {
        return Vec::new();
    };
    let ports = service::ports(service).take(service::max_ports(cluster, name, service));
    let name = Arc::new(name.clone());
    let mut claims = Vec::new();
    for port in ports {
        for (frontend, kind) in service::frontends(host, service, cluster_ip, port) {
            let claim = Claim {
                kind,
                service: name.clone(),
                port: port.port,
            };
            claims.push((frontend, claim));
        }
    }
    claims
}
