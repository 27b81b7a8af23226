//! Which LoadBalancer Services cannot have their ports. All share the nodes' addresses, so each port and protocol has one user.

use super::services::{
    has_ingress, has_ports_error, is_ours, ports, slices_of, using_node_addresses,
};
use crate::controllers::endpoint_slice::{api_service, protocol};
use crate::world::World;
use eventstore::Key;
use std::collections::BTreeMap;
use types::k8s_openapi::api::core::v1::Service;

/// The UDP port of the pod network's VXLAN devices.
const VXLAN_PORT: i32 = 8472;
/// The TCP port on which agents and kubelets serve metrics and streams.
const KUBELET_PORT: i32 = 10250;

/// Why each refused Service was refused. Computed once a round, in one pass over the Services that use the nodes' addresses.
#[derive(Debug)]
pub struct PortConflicts(BTreeMap<Key, String>);

#[derive(Clone, Copy)]
enum User<'a> {
    ApiServers,
    PodNetwork,
    Nodes,
    NodePort(&'a Key),
    LoadBalancer(&'a Key),
}

impl PortConflicts {
    pub fn read(world: &World, server_port: Option<u16>) -> Self {
        let services = Vec::from_iter(using_node_addresses(world));
        let mut used: BTreeMap<(&str, i32), User> = BTreeMap::new();
        let mut balancers = Vec::new();
        for (cached, service) in &services {
            for port in ports(service) {
                if let Some(number) = port.node_port {
                    used.insert((protocol(port), number), User::NodePort(&cached.object.key));
                }
            }
            if is_ours(service) {
                balancers.push((cached, service));
            }
        }
        for port in server_ports(world).chain(server_port.map(i32::from)) {
            used.insert(("TCP", port), User::ApiServers);
        }
        used.insert(("UDP", VXLAN_PORT), User::PodNetwork);
        used.insert(("TCP", KUBELET_PORT), User::Nodes);
        // Creation times have whole seconds. Within one second, the Service that has the port keeps it.
        balancers.sort_by_key(|(cached, service)| {
            (
                cached.object.stamps.created,
                has_ports_error(service),
                !has_ingress(service),
            )
        });
        let mut refused = BTreeMap::new();
        for (cached, service) in balancers {
            let key = &cached.object.key;
            match conflict(&used, key, service) {
                Some(why) => {
                    refused.insert(key.clone(), why);
                }
                None => {
                    for port in ports(service) {
                        used.insert((protocol(port), port.port), User::LoadBalancer(key));
                    }
                }
            }
        }
        Self(refused)
    }

    pub fn of(&self, service: &Key) -> Option<&str> {
        self.0.get(service).map(String::as_str)
    }
}

fn conflict(used: &BTreeMap<(&str, i32), User>, key: &Key, service: &Service) -> Option<String> {
    ports(service).find_map(|port| {
        let user = match *used.get(&(protocol(port), port.port))? {
            User::NodePort(own) if own == key => return None,
            User::ApiServers => "the port of the API servers".to_owned(),
            User::PodNetwork => "the VXLAN port of the pod network".to_owned(),
            User::Nodes => "the port of the nodes' own API".to_owned(),
            User::NodePort(other) => {
                format!("a node port of Service {}/{}", other.namespace, other.name)
            }
            User::LoadBalancer(other) => format!(
                "used by the older LoadBalancer Service {}/{}",
                other.namespace, other.name
            ),
        };
        Some(format!(
            "port {}/{} is {user}; choose another port",
            port.port,
            protocol(port)
        ))
    })
}

/// A server that is down keeps its slice, so its port stays reserved.
fn server_ports(world: &World) -> impl Iterator<Item = i32> {
    let slices = Vec::from_iter(slices_of(world, &api_service()));
    let ports = slices.into_iter().flat_map(|slice| slice.ports).flatten();
    ports.filter_map(|port| port.port)
}
