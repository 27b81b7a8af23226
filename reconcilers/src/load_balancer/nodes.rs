//! The node addresses that a LoadBalancer Service is published at.

use crate::World;
use crate::endpoint_slice::slices_of;
use crate::world::{Service, Thing};
use eventstore::{Key, Text};
use std::collections::BTreeSet;
use std::net::IpAddr;

const EXCLUDE_LABEL: &str = "node.kubernetes.io/exclude-from-external-load-balancers";
const SIMULATED_LABEL: &str = "reckon.dev/simulated";

/// Addresses in one status. Every agent has rules for each, and every change is kept in history.
const MOST_ADDRESSES: usize = 16;

/// The nodes that may receive traffic and their addresses, in the order of names. Computed once a round.
#[derive(Debug)]
pub struct IngressNodes(Vec<(Text, IpAddr)>);

impl IngressNodes {
    pub fn read(world: &World) -> Self {
        // Nothing answers at a simulated node's address, so it is listed only in a cluster without real nodes.
        let all_simulated = world.nodes().all(|(thing, _)| is_simulated(thing));
        let nodes = world
            .nodes()
            .filter(|(thing, _)| all_simulated || !is_simulated(thing))
            .filter_map(|(thing, _)| Some((thing.object.key.name.clone(), address(thing)?)));
        Self(nodes.collect())
    }

    pub fn addresses(&self, world: &World, key: &Key, service: &Service) -> BTreeSet<IpAddr> {
        let local = service
            .external_local
            .then(|| nodes_with_endpoints(world, key));
        let mut addresses = BTreeSet::new();
        for (node, address) in &self.0 {
            if local.as_ref().is_none_or(|local| local.contains(&**node)) {
                addresses.insert(*address);
            }
            if addresses.len() == MOST_ADDRESSES {
                break;
            }
        }
        addresses
    }
}

/// Everything that `IngressNodes` reads of a Node.
pub fn inputs(thing: &Thing) -> (Option<IpAddr>, bool) {
    (address(thing), is_simulated(thing))
}

fn is_simulated(thing: &Thing) -> bool {
    thing.meta.labels.contains_key(SIMULATED_LABEL)
}

/// None: the node receives no traffic.
fn address(thing: &Thing) -> Option<IpAddr> {
    let node = thing.node()?;
    let eligible = node.ready.as_deref() == Some("True")
        && thing.object.living()
        && !thing.meta.labels.contains_key(EXCLUDE_LABEL);
    let mut addresses = node.external_ips.iter().chain(&node.internal_ips).copied();
    addresses
        .find(|address| address.is_ipv4() && !address.is_loopback() && !address.is_unspecified())
        .filter(|_| eligible)
}

fn nodes_with_endpoints(world: &World, service: &Key) -> BTreeSet<String> {
    let mut nodes = BTreeSet::new();
    for slice in slices_of(world, service) {
        let endpoints = slice["endpoints"].as_array().into_iter().flatten();
        // A missing condition means ready.
        let ready = endpoints.filter(|endpoint| endpoint["conditions"]["ready"] != false);
        nodes.extend(ready.filter_map(|endpoint| endpoint["nodeName"].as_str().map(str::to_owned)));
    }
    nodes
}
