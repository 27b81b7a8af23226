//! The ServiceCIDR controller: a finalizer keeps a deleted range until its cluster IPs are released or another range covers them.
//!
//! The allocator takes no address from a terminating range, and its proposals expect that, so no grace period is needed. Follows KEP-1880.

use crate::runtime::change::{unchanged, update, update_status};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers, Waiting};
use crate::world::{CachedObject, Delta, World, resource};
use eventstore::{Intent, Key, Time};
use ipnet::IpNet;
use serde_json::{Value, json};
use std::net::IpAddr;
use std::ops::RangeInclusive;
use types::conditions::{self, Condition};
use types::json::{ensure_list, items, text};

pub const NAME: &str = "service-cidr-controller";
pub const FINALIZER: &str = "networking.k8s.io/service-cidr-finalizer";

const IP_ADDRESSES: &str = "networking.k8s.io/ipaddresses";
const MANAGED_LABEL: &str = "ipaddress.kubernetes.io/managed-by";
const ALLOCATOR: &str = "ipallocator.k8s.io";
/// The sizes of range that the allocator can use.
const IPV4_PREFIX_LENGTHS: RangeInclusive<u8> = 8..=30;
const IPV6_PREFIX_LENGTHS: RangeInclusive<u8> = 48..=126;

/// `spec.cidrs` of a ServiceCIDR.
pub(super) fn ranges(cached: &CachedObject) -> Vec<IpNet> {
    let object = cached.object.to_value();
    let cidrs = items(&object["spec"]["cidrs"]).iter();
    cidrs.filter_map(|cidr| text(cidr).parse().ok()).collect()
}

fn is_usable(range: &IpNet) -> bool {
    match range {
        IpNet::V4(_) => IPV4_PREFIX_LENGTHS.contains(&range.prefix_len()),
        IpNet::V6(_) => IPV6_PREFIX_LENGTHS.contains(&range.prefix_len()),
    }
}

fn terminating_ranges(_: &Delta, world: &World) -> Vec<Key> {
    let all = world.list(resource::SERVICE_CIDRS, None);
    let terminating = all.filter(|range| range.object.is_terminating());
    terminating.map(|range| range.object.key.clone()).collect()
}

#[derive(Debug)]
pub struct ServiceCidrs;

impl Reconciler for ServiceCidrs {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::SERVICE_CIDRS)
            .watches(resource::SERVICE_CIDRS, terminating_ranges)
            .watches(IP_ADDRESSES, terminating_ranges)
            .when(|delta, _| delta.before.is_some())
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        let Some(cached) = world.get(key) else {
            return Decision::nothing();
        };
        let before = cached.object.to_value();
        let mut object = before.clone();
        let mut decision = Decision::nothing();
        let has_finalizer = cached.meta.has_finalizer(FINALIZER);
        let intent = if !cached.object.is_terminating() {
            if !has_finalizer {
                ensure_list(&mut object["metadata"]["finalizers"]).push(json!(FINALIZER));
            }
            if ranges(cached).iter().any(is_usable) {
                set_ready(
                    &mut object,
                    "True",
                    "",
                    "Kubernetes Service CIDR is ready",
                    now,
                );
            }
            "protect the range while its addresses are in use"
        } else if let Some(waiting) = addresses_in_use(world, cached) {
            let message = "There are still IPAddresses referencing the ServiceCIDR, please remove them or create a new ServiceCIDR";
            set_ready(&mut object, "False", "Terminating", message, now);
            decision.waiting = Some(waiting);
            "report that the range's addresses are in use"
        } else {
            if has_finalizer {
                ensure_list(&mut object["metadata"]["finalizers"]).retain(|name| name != FINALIZER);
            }
            "remove the finalizer, because no address needs the range"
        };
        if object != before {
            let mut writes = Vec::new();
            // A ServiceCIDR's status subresource leaves the metadata alone.
            if object["status"] != before["status"] {
                writes.push(update_status(cached, object.clone()));
            }
            if object["metadata"] != before["metadata"] {
                writes.push(update(cached, object));
            }
            decision.drafts.push(Draft {
                intent: Intent::Reconcile {
                    what: intent.into(),
                },
                expectations: vec![unchanged(cached)],
                writes,
            });
        }
        decision
    }
}

fn set_ready(range: &mut Value, status: &'static str, reason: &str, message: &str, now: Time) {
    let ready = Condition::new("Ready", status, reason, message);
    // The field is required even if it is empty.
    conditions::set(
        &mut range["status"],
        &ready,
        &json!({"reason": reason}),
        now,
    );
}

/// The allocated addresses of a terminating range that no remaining range contains.
fn addresses_in_use(world: &World, range: &CachedObject) -> Option<Waiting> {
    let own = ranges(range);
    let others = world.list(resource::SERVICE_CIDRS, None);
    let others = others.filter(|other| !other.object.is_terminating());
    let others = Vec::from_iter(others.flat_map(|other| ranges(other)).filter(is_usable));
    let contains = |ranges: &[IpNet], ip: &IpAddr| ranges.iter().any(|range| range.contains(ip));
    let mut in_use = world
        .list(IP_ADDRESSES, None)
        .filter(|address| {
            address
                .meta
                .labels
                .get(MANAGED_LABEL)
                .is_some_and(|by| by == ALLOCATOR)
        })
        .filter_map(|address| address.object.key.name.parse::<IpAddr>().ok())
        .filter(|ip| contains(&own, ip) && !contains(&others, ip));
    let example = in_use.next()?.to_string();
    let left = 1 + in_use.count();
    Some(Waiting::AddressesInUse { left, example })
}
