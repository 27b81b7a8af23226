//! Which LoadBalancer Services cannot have their ports. All share the nodes' addresses, so each port and protocol has one user.

use super::is_ours;
use crate::controllers::endpoint_slice::{api_service, slices_of};
use crate::world::{Service, World, resource};
use eventstore::Key;
use std::collections::BTreeMap;

/// The UDP port of the pod network's VXLAN devices.
const VXLAN_PORT: i64 = 8472;

/// Why each refused Service was refused. Computed once a round, in one pass over the Services.
#[derive(Debug)]
pub struct PortConflicts(BTreeMap<Key, String>);

#[derive(Clone, Copy)]
enum User<'a> {
    ApiServers,
    PodNetwork,
    NodePort(&'a Key),
    LoadBalancer(&'a Key),
}

impl PortConflicts {
    pub fn read(world: &World, server_port: Option<u16>) -> Self {
        let mut used: BTreeMap<(&str, i64), User> = BTreeMap::new();
        let mut balancers = Vec::new();
        for cached in world.list(resource::SERVICES, None) {
            let Some(service) = cached.service() else {
                continue;
            };
            for port in &service.ports {
                if let Some(number) = port.node_port {
                    used.insert((&port.protocol, number), User::NodePort(&cached.object.key));
                }
            }
            if is_ours(service) {
                balancers.push((cached, service));
            }
        }
        for port in server_ports(world).chain(server_port.map(i64::from)) {
            used.insert(("TCP", port), User::ApiServers);
        }
        used.insert(("UDP", VXLAN_PORT), User::PodNetwork);
        // Creation times have whole seconds. Within one second, the Service that has the port keeps it.
        balancers.sort_by_key(|(cached, service)| {
            (
                cached.object.stamps.created,
                service.ports_error,
                !service.has_ingress,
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
                    for port in &service.ports {
                        used.insert((&port.protocol, port.port), User::LoadBalancer(key));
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

fn conflict(used: &BTreeMap<(&str, i64), User>, key: &Key, service: &Service) -> Option<String> {
    service.ports.iter().find_map(|port| {
        let user = match *used.get(&(&*port.protocol, port.port))? {
            User::NodePort(own) if own == key => return None,
            User::ApiServers => "the port of the API servers".to_owned(),
            User::PodNetwork => "the VXLAN port of the pod network".to_owned(),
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
            port.port, port.protocol
        ))
    })
}

/// A server that is down keeps its slice, so its port stays reserved.
fn server_ports(world: &World) -> impl Iterator<Item = i64> {
    let mut ports = Vec::new();
    for slice in slices_of(world, &api_service()) {
        let listed = slice["ports"].as_array().into_iter().flatten();
        ports.extend(listed.filter_map(|port| port["port"].as_i64()));
    }
    ports.into_iter()
}
