//! The built-in load balancer: writes node addresses into the status of LoadBalancer Services that have no `loadBalancerClass`.
//!
//! The agents' proxy rules serve whatever the status lists. `nodes` chooses the addresses and `ports` refuses ports that are in use.

mod nodes;
mod ports;
mod services;

use crate::controllers::endpoint_slice::{api_service, protocol, service_of};
use crate::runtime::change::{unchanged, update_status};
use crate::runtime::events::record_event;
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers, Waiting};
use crate::world::{CachedObject, Delta, Index, World, resource};
use eventstore::{Intent, Key, Time};
use serde_json::json;
use services::{
    PORT_CONFLICT, PORTS_ERROR, is_ours, is_served_elsewhere, keeps_traffic_local,
    needs_reconciling,
};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use types::conditions::{self, Condition};
use types::decode;
use types::events::{EventSpec, Severity};
use types::json::ensure_map;

use nodes::IngressNodes;
use ports::PortConflicts;

pub const NAME: &str = "service-controller";

#[derive(Debug)]
pub struct LoadBalancers {
    pub server_port: Option<u16>,
}

/// The group key for every Service that `needs_reconciling`.
fn all_services() -> Key {
    Key::new(resource::SERVICES, "", "*")
}

impl Reconciler for LoadBalancers {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::SERVICES)
            .only(|cached, _| {
                cached
                    .decode(decode::service)
                    .is_ok_and(|service| needs_reconciling(&service))
            })
            .watches(resource::SERVICES, |_, _| vec![all_services()])
            .when(|delta, _| {
                claimed_ports(delta.before.as_ref()) != claimed_ports(delta.after.as_ref())
            })
            .watches(resource::NODES, |_, _| vec![all_services()])
            .when(|delta, _| {
                delta.before.as_deref().map(nodes::inputs)
                    != delta.after.as_deref().map(nodes::inputs)
            })
            .watches(resource::ENDPOINT_SLICES, services_using_slice)
    }

    fn indexes(&self) -> Vec<Index> {
        services::INDEXES.into()
    }

    fn expand(&self, world: &World, key: &Key) -> Option<Vec<Key>> {
        let members = || services::reconciled(world).map(|cached| cached.object.key.clone());
        (*key == all_services()).then(|| members().collect())
    }

    fn decide(&self, world: &World, key: &Key, round: &mut RoundState, now: Time) -> Decision {
        let Some(cached) = world.get(key) else {
            return Decision::nothing();
        };
        let service = match cached.decode(decode::service) {
            Ok(service) => service,
            Err(why) => return Decision::wait(Waiting::Unreadable { why }),
        };
        if !needs_reconciling(&service) {
            return Decision::nothing();
        }
        if is_served_elsewhere(&service) {
            return remove_conflict(cached);
        }
        if !is_ours(&service) {
            return write_status(world, cached, &BTreeSet::new(), None, now);
        }
        let conflicts = round.get_or_insert_with(|| PortConflicts::read(world, self.server_port));
        let addresses = match conflicts.of(key) {
            Some(why) => Err(why.to_owned()),
            None => round
                .get_or_insert_with(|| IngressNodes::read(world))
                .addresses(world, key, &service),
        };
        let addresses = match addresses {
            Ok(addresses) => addresses,
            Err(why) => {
                return write_status(world, cached, &BTreeSet::new(), Some(&why), now)
                    .waiting(Waiting::LoadBalancer { why });
            }
        };
        let decision = write_status(world, cached, &addresses, None, now);
        if !addresses.is_empty() {
            return decision;
        }
        let why = if keeps_traffic_local(&service) {
            "no ready node has a ready endpoint"
        } else {
            "no ready node has an address"
        };
        decision.waiting(Waiting::LoadBalancer {
            why: why.to_owned(),
        })
    }
}

/// A slice matters to its own Service if that keeps traffic local. The API servers' slices reserve ports against all Services.
fn services_using_slice(delta: &Delta, world: &World) -> Vec<Key> {
    let services = delta.versions().filter_map(|slice| service_of(slice));
    services
        .filter_map(|key| {
            if key == api_service() {
                return Some(all_services());
            }
            let service = world.get(&key)?.decode(decode::service).ok()?;
            (is_ours(&service) && keeps_traffic_local(&service)).then_some(key)
        })
        .collect()
}

/// The ports that a Service uses on the nodes' addresses: protocol, load balancer port, node port.
fn claimed_ports(cached: Option<&Arc<CachedObject>>) -> Vec<(String, Option<i32>, Option<i32>)> {
    let Some(Ok(service)) = cached.map(|cached| cached.decode(decode::service)) else {
        return Vec::new();
    };
    let ours = is_ours(&service);
    services::ports(&service)
        .filter(|port| ours || port.node_port.is_some())
        .map(|port| {
            (
                protocol(port).to_owned(),
                ours.then_some(port.port),
                port.node_port,
            )
        })
        .collect()
}

fn remove_conflict(cached: &CachedObject) -> Decision {
    let mut object = cached.object.to_value();
    conditions::remove(&mut object["status"], PORTS_ERROR);
    Decision::propose(Draft {
        intent: Intent::Status,
        expectations: vec![unchanged(cached)],
        writes: vec![update_status(cached, object)],
    })
}

/// A conflict is reported by an Event when it appears in the condition, and so only once.
fn write_status(
    world: &World,
    cached: &CachedObject,
    addresses: &BTreeSet<IpAddr>,
    conflict: Option<&str>,
    now: Time,
) -> Decision {
    let mut object = cached.object.to_value();
    let status = &mut object["status"];
    let ingress = addresses
        .iter()
        .map(|ip| json!({ "ip": ip, "ipMode": "VIP" }));
    let ingress = Vec::from_iter(ingress);
    let listed = status["loadBalancer"]["ingress"].as_array();
    let moved = listed.map_or(&[][..], Vec::as_slice) != ingress.as_slice();
    if moved {
        let balancer = ensure_map(&mut status["loadBalancer"]);
        if ingress.is_empty() {
            balancer.shift_remove("ingress")
        } else {
            balancer.insert("ingress".into(), json!(ingress))
        };
    }
    let mut event = None;
    let condition_changed = match conflict {
        None => conditions::remove(status, PORTS_ERROR),
        Some(why) => {
            let condition = Condition::new(PORTS_ERROR, "True", PORT_CONFLICT, why);
            let changed = conditions::set(status, &condition, &json!({}), now);
            let spec = EventSpec {
                component: NAME,
                severity: Severity::Warning,
                reason: PORT_CONFLICT,
                message: format!("The load balancer stays pending: {why}"),
            };
            event = record_event(world, cached, &spec, now).filter(|_| changed);
            changed
        }
    };
    if !moved && !condition_changed {
        return Decision::nothing();
    }
    let mut writes = vec![update_status(cached, object)];
    writes.extend(event);
    Decision::propose(Draft {
        intent: Intent::Status,
        expectations: vec![unchanged(cached)],
        writes,
    })
}
