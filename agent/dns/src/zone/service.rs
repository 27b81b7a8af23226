//! The records at and below `<service>.<namespace>.svc.<zone>`, and the names that a Service gives to an address.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use agent_network::cluster::{
    Cluster, Endpoint, EndpointSlice, ObjectName, Protocol, Service, ServiceType,
};
use hickory_proto::rr::rdata::SRV;
use hickory_proto::rr::{Name, RData, RecordType};

use super::{Lookup, Records, dashed, parse_dashed, record, subdomain};

const SRV_PRIORITY: u16 = 0;
const SRV_WEIGHT: u16 = 100;

/// The kinds of name that an address can have, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    ClusterIp,
    Hostname,
    Generated,
}

#[derive(Default)]
struct SrvTarget {
    ports: BTreeSet<u16>,
    addresses: BTreeSet<IpAddr>,
}

pub(super) struct ServiceRecords<'a> {
    cluster: &'a Cluster,
    name: &'a ObjectName,
    service: &'a Service,
    origin: &'a Name,
}

/// The endpoints that have records. One that is moving between slices may come twice.
pub(super) fn published<'a>(
    cluster: &'a Cluster,
    name: &'a ObjectName,
    service: &'a Service,
) -> impl Iterator<Item = (&'a EndpointSlice, &'a Endpoint)> {
    let slices = cluster.slices_of(name);
    // A Service that was changed to ExternalName can still have slices.
    let slices = slices.filter(|_| service.service_type != ServiceType::ExternalName);
    slices
        .flat_map(|slice| slice.endpoints.iter().map(move |one| (slice, one)))
        .filter(|(_, endpoint)| endpoint.ready || service.publish_not_ready_addresses)
}

impl<'a> ServiceRecords<'a> {
    pub fn new(cluster: &'a Cluster, name: &'a ObjectName, origin: &'a Name) -> Option<Self> {
        Some(Self {
            cluster,
            name,
            service: cluster.services.get(name)?,
            origin,
        })
    }

    /// `prefix` has the lowercase labels before the Service's name. The caller drops records of other types than `wanted`.
    pub fn lookup(&self, prefix: &[&str], wanted: RecordType) -> Lookup {
        if self.service.service_type == ServiceType::ExternalName {
            let alias = self.external_name().filter(|_| prefix.is_empty());
            return alias.map_or(Lookup::NxDomain, Lookup::Alias);
        }
        let is = |label: &str, name: &str| {
            let label = label.strip_prefix('_');
            !name.is_empty() && label.is_some_and(|label| label.eq_ignore_ascii_case(name))
        };
        let records = match *prefix {
            // Beyond the specification, as in CoreDNS: StatefulSets find their peers by SRV records at the Service's own name.
            [] if wanted == RecordType::SRV => {
                let exists = self.addresses().is_some();
                exists.then(|| self.srv(|_, _| true).unwrap_or_default())
            }
            [] => self.addresses(),
            [protocol] if protocol.starts_with('_') => self
                .srv(|name, of| !name.is_empty() && is(protocol, of.lowercase()))
                .map(|_| Records::default()),
            [host] => self.host_addresses(host),
            [port, protocol] => {
                let srv = self.srv(|name, of| is(port, name) && is(protocol, of.lowercase()));
                let wanted = matches!(wanted, RecordType::SRV | RecordType::ANY);
                srv.map(|srv| if wanted { srv } else { Records::default() })
            }
            _ => None,
        };
        records.map_or(Lookup::NxDomain, Lookup::Found)
    }

    pub fn names_of(&self, address: IpAddr) -> Vec<(Rank, Name)> {
        let mut names = Vec::new();
        if self.service.cluster_ips.contains(&address) {
            names.extend(self.domain_name(None).map(|name| (Rank::ClusterIp, name)));
        }
        for (_, endpoint) in self.endpoints().filter(|(_, e)| e.address == address) {
            let (rank, label) = label_of(endpoint);
            names.extend(self.domain_name(Some(&label)).map(|name| (rank, name)));
        }
        names
    }

    fn endpoints(&self) -> impl Iterator<Item = (&'a EndpointSlice, &'a Endpoint)> {
        published(self.cluster, self.name, self.service)
    }

    fn external_name(&self) -> Option<Name> {
        let labels = self.service.external_name.trim_end_matches('.').split('.');
        subdomain(&labels.collect::<Vec<_>>(), &Name::root())
    }

    fn domain_name(&self, host: Option<&str>) -> Option<Name> {
        let ObjectName { namespace, name } = self.name;
        match host {
            Some(host) => subdomain(&[host, name, namespace, "svc"], self.origin),
            None => subdomain(&[name, namespace, "svc"], self.origin),
        }
    }

    fn addresses(&self) -> Option<Records> {
        if self.service.headless {
            address_records(self.endpoints().map(|(_, endpoint)| endpoint.address))
        } else {
            address_records(self.service.cluster_ips.iter().copied())
        }
    }

    fn host_addresses(&self, host: &str) -> Option<Records> {
        let address = parse_dashed(host);
        let matching = self.endpoints().filter(|(_, endpoint)| {
            let hostname = endpoint.hostname.as_deref();
            hostname.is_some_and(|hostname| hostname.eq_ignore_ascii_case(host))
                || Some(endpoint.address) == address
        });
        address_records(matching.map(|(_, endpoint)| endpoint.address))
    }

    /// The SRV records of the ports that `matches` selects by name and protocol. `None` if there are none.
    fn srv(&self, matches: impl Fn(&str, Protocol) -> bool) -> Option<Records> {
        let mut targets: BTreeMap<Option<Cow<str>>, SrvTarget> = BTreeMap::new();
        if self.service.headless {
            // Clients connect to the pods directly, so they need the target ports, which the slices have.
            for (slice, endpoint) in self.endpoints() {
                let ports = slice.ports.iter();
                for port in ports.filter(|port| matches(&port.name, port.protocol)) {
                    let target = targets.entry(Some(label_of(endpoint).1)).or_default();
                    target.ports.insert(port.port);
                    target.addresses.insert(endpoint.address);
                }
            }
        } else if !self.service.cluster_ips.is_empty() {
            let ports = self.service.ports.iter();
            for port in ports.filter(|port| matches(&port.name, port.protocol)) {
                let target = targets.entry(None).or_default();
                target.ports.insert(port.port);
                target.addresses.extend(&self.service.cluster_ips);
            }
        }
        let mut records = Records::default();
        for (host, target) in targets {
            let Some(name) = self.domain_name(host.as_deref()) else {
                continue;
            };
            for port in target.ports {
                let srv = SRV::new(SRV_PRIORITY, SRV_WEIGHT, port, name.clone());
                records.answers.push(RData::SRV(srv));
            }
            for address in target.addresses {
                let glue = record(name.clone(), address.into());
                records.additionals.push(glue);
            }
        }
        (!records.answers.is_empty()).then_some(records)
    }
}

fn label_of(endpoint: &Endpoint) -> (Rank, Cow<'_, str>) {
    match endpoint.hostname.as_deref() {
        None | Some("") => (Rank::Generated, dashed(endpoint.address).into()),
        Some(hostname) => (Rank::Hostname, hostname.into()),
    }
}

fn address_records(addresses: impl Iterator<Item = IpAddr>) -> Option<Records> {
    let unique: BTreeSet<_> = addresses.collect();
    let answers: Vec<_> = unique.into_iter().map(RData::from).collect();
    (!answers.is_empty()).then(|| answers.into())
}
