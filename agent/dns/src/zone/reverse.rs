//! Finds the Services that an address may belong to. An update visits only the Services that changed.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use agent_network::cluster::{Cluster, ObjectName};

use super::service::published;

/// An entry takes 16 bytes, and the entries of a Service share its name.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ReverseIndex(BTreeSet<(u64, Arc<ObjectName>)>);

impl ReverseIndex {
    pub fn update(&mut self, before: &Cluster, after: &Cluster) {
        for name in after.changed_services(before) {
            let name = Arc::new(name);
            for address in addresses(before, &name) {
                self.0.remove(&(key(address), name.clone()));
            }
            for address in addresses(after, &name) {
                self.0.insert((key(address), name.clone()));
            }
        }
    }

    /// Two addresses can share a key, so the caller checks each Service.
    pub fn candidates(&self, address: IpAddr) -> impl Iterator<Item = &ObjectName> {
        let wanted = key(address);
        let entries = self.0.range((wanted, Arc::new(ObjectName::new("", "")))..);
        let entries = entries.take_while(move |(key, _)| *key == wanted);
        entries.map(|(_, name)| &**name)
    }
}

fn addresses<'a>(cluster: &'a Cluster, name: &'a ObjectName) -> impl Iterator<Item = IpAddr> {
    let service = cluster.services.get(name).into_iter();
    service.flat_map(move |service| {
        let endpoints = published(cluster, name, service).map(|(_, endpoint)| endpoint.address);
        service.cluster_ips.iter().copied().chain(endpoints)
    })
}

fn key(address: IpAddr) -> u64 {
    match address {
        IpAddr::V4(v4) => v4.to_bits().into(),
        // The rotation keeps a node's subnet number and a pod's host number, both small, in different bits.
        IpAddr::V6(v6) => ((v6.to_bits() >> 64) as u64).rotate_left(32) ^ v6.to_bits() as u64,
    }
}
