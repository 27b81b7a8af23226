//! The cluster's DNS records, by the Kubernetes DNS-Based Service Discovery specification (schema 1.1.0).
//!
//! Records are computed from the [`Cluster`] for each query. Only the reverse index is stored.

mod reverse;
mod service;

use std::net::IpAddr;

use agent_network::cluster::{Cluster, ObjectName};
use hickory_proto::rr::rdata::{NS, PTR, SOA, TXT};
use hickory_proto::rr::{Name, RData, Record, RecordType};

use reverse::ReverseIndex;
use service::ServiceRecords;

/// Of all records, and of negative answers.
const TTL_S: u32 = 5;
const SCHEMA_VERSION: &str = "1.1.0";

pub(crate) enum Lookup {
    /// The name exists. Without answers this is NODATA.
    Found(Records),
    /// The name is an alias of this one.
    Alias(Name),
    NxDomain,
    /// The name may be the cluster's, and no snapshot of the cluster has arrived yet.
    NotReady,
    /// The name is for the upstream servers.
    Outside,
}

#[derive(Default)]
pub(crate) struct Records {
    pub answers: Vec<RData>,
    pub additionals: Vec<Record>,
}

impl From<Vec<RData>> for Records {
    fn from(answers: Vec<RData>) -> Self {
        Self {
            answers,
            additionals: Vec::new(),
        }
    }
}

pub(crate) fn record(name: Name, data: RData) -> Record {
    Record::from_rdata(name, TTL_S, data)
}

pub(crate) struct Zone {
    origin: Name,
    /// `ns.dns.<origin>`, which resolves to `address`.
    name_server: Name,
    address: IpAddr,
    soa: Record,
    cluster: Option<Cluster>,
    reverse: ReverseIndex,
}

impl Zone {
    /// `None` if `domain` is not a domain name.
    pub fn new(domain: &str, address: IpAddr) -> Option<Self> {
        let mut origin = Name::from_ascii(domain).ok()?.to_lowercase();
        origin.set_fqdn(true);
        if origin.is_root() || origin.is_wildcard() {
            return None;
        }
        let name_server = subdomain(&["ns", "dns"], &origin)?;
        let mailbox = subdomain(&["hostmaster"], &origin)?;
        // The serial and the timers are for secondary servers, and this zone has none.
        let soa = SOA::new(name_server.clone(), mailbox, 1, 7200, 1800, 86400, TTL_S);
        Some(Self {
            soa: record(origin.clone(), RData::SOA(soa)),
            origin,
            name_server,
            address,
            cluster: None,
            reverse: ReverseIndex::default(),
        })
    }

    pub fn update(&mut self, cluster: Cluster) {
        let before = self.cluster.take().unwrap_or_default();
        self.reverse.update(&before, &cluster);
        self.cluster = Some(cluster);
    }

    /// The authority record of a negative answer. Reverse names have none, because their zones are not the cluster's.
    pub fn soa_for(&self, name: &Name) -> Option<Record> {
        self.origin.zone_of(name).then(|| self.soa.clone())
    }

    pub fn lookup(&self, name: &Name, wanted: RecordType) -> Lookup {
        let mut lookup = if self.origin.zone_of(name) {
            self.lookup_forward(name, wanted)
        } else {
            self.lookup_reverse(name)
        };
        if let Lookup::Found(records) = &mut lookup
            && wanted != RecordType::ANY
        {
            records.answers.retain(|data| data.record_type() == wanted);
        }
        lookup
    }

    fn lookup_forward(&self, name: &Name, wanted: RecordType) -> Lookup {
        let Some(cluster) = &self.cluster else {
            return Lookup::NotReady;
        };
        let name = name.to_lowercase();
        let labels = name
            .iter()
            .take(name.iter().len() - self.origin.iter().len());
        let Ok(labels) = labels.map(str::from_utf8).collect::<Result<Vec<_>, _>>() else {
            return Lookup::NxDomain;
        };
        let found = |answers: Vec<RData>| Lookup::Found(answers.into());
        match labels[..] {
            [] => Lookup::Found(self.apex(wanted)),
            ["dns-version"] => found(vec![RData::TXT(schema_version())]),
            ["ns", "dns"] => found(vec![self.address.into()]),
            // Names with no records but with names below them: NXDOMAIN would deny those too (RFC 8020).
            ["dns" | "svc" | "pod"] | [_, "pod"] => found(Vec::new()),
            [namespace, "svc"] if has_services(cluster, namespace) => found(Vec::new()),
            [address, _, "pod"] => {
                parse_dashed(address).map_or(Lookup::NxDomain, |ip| found(vec![ip.into()]))
            }
            [ref prefix @ .., service, namespace, "svc"] => {
                let name = ObjectName::new(namespace, service);
                let service = ServiceRecords::new(cluster, &name, &self.origin);
                service.map_or(Lookup::NxDomain, |service| service.lookup(prefix, wanted))
            }
            _ => Lookup::NxDomain,
        }
    }

    fn apex(&self, wanted: RecordType) -> Records {
        let ns = RData::NS(NS(self.name_server.clone()));
        let mut records = Records::from(vec![self.soa.data.clone(), ns]);
        if wanted == RecordType::NS {
            let glue = record(self.name_server.clone(), self.address.into());
            records.additionals.push(glue);
        }
        records
    }

    fn lookup_reverse(&self, name: &Name) -> Lookup {
        let address = match name.parse_arpa_name() {
            Ok(net) if net.prefix_len() == net.max_prefix_len() => net.addr(),
            _ => return Lookup::Outside,
        };
        let Some(cluster) = &self.cluster else {
            return Lookup::NotReady;
        };
        let services = self.reverse.candidates(address);
        let services = services.filter_map(|name| ServiceRecords::new(cluster, name, &self.origin));
        let mut names: Vec<_> = services.flat_map(|s| s.names_of(address)).collect();
        names.sort();
        names.dedup();
        // Most clients read one PTR record, so a pod with a hostname must not also get the generated names of other Services.
        let Some(&(best, _)) = names.first() else {
            return Lookup::Outside;
        };
        let names = names.into_iter().filter(|(rank, _)| *rank == best);
        let answers: Vec<_> = names.map(|(_, name)| RData::PTR(PTR(name))).collect();
        Lookup::Found(answers.into())
    }
}

fn schema_version() -> TXT {
    TXT::try_new(std::iter::once(SCHEMA_VERSION.as_bytes()))
        .expect("the version is shorter than a TXT string's 255 bytes")
}

fn has_services(cluster: &Cluster, namespace: &str) -> bool {
    let next = cluster.services.get_next(&ObjectName::new(namespace, ""));
    next.is_some_and(|(name, _)| name.namespace == namespace)
}

/// `None` if a label or the whole name is too long.
fn subdomain(labels: &[&str], parent: &Name) -> Option<Name> {
    let name = Name::from_labels(labels.iter().map(|label| label.as_bytes()));
    name.ok()?.append_domain(parent).ok()
}

/// `10-0-0-1` or `fd00--1`.
fn dashed(address: IpAddr) -> String {
    address.to_string().replace(['.', ':'], "-")
}

fn parse_dashed(label: &str) -> Option<IpAddr> {
    if label.contains(['.', ':']) {
        return None;
    }
    let parse = |separator| label.replace('-', separator).parse().ok();
    parse(".").or_else(|| parse(":"))
}

#[cfg(test)]
mod tests;
