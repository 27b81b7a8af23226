//! Mirrors the Endpoints that users write for a Service without a selector into EndpointSlices, which the proxy and DNS read.

use super::endpoint_slice::{MANAGED_LABEL, SERVICE_LABEL, new_slice, selection};
use super::endpoints::namesake;
use crate::runtime::budget::{self, Budget};
use crate::runtime::change::{absent, create, delete, unchanged, update};
use crate::runtime::events::record_event;
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers, give_up};
use crate::world::{CachedObject, World, resource};
use encoding::weight;
use eventstore::{Intent, Key, Time};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::net::IpAddr;
use types::decode;
use types::events::{EventSpec, Severity};
use types::json::{ensure_map, entries, items, text};

pub const NAME: &str = "endpointslice-mirroring-controller";

const MANAGER: &str = "endpointslicemirroring-controller.k8s.io";
const SKIP_LABEL: &str = "endpointslice.kubernetes.io/skip-mirror";
/// Marks an Endpoints object that serves as a lock.
const LEADER_ANNOTATION: &str = "control-plane.alpha.kubernetes.io/leader";
const UNMIRRORED_ANNOTATIONS: [&str; 2] = [
    "endpoints.kubernetes.io/last-change-trigger-time",
    "kubectl.kubernetes.io/last-applied-configuration",
];

/// Addresses that are mirrored for one set of ports, which has one slice.
const MAX_ADDRESSES: usize = 1_000;
/// Slices that one decision writes.
const MAX_WRITES: usize = 100;

/// A slice's address type, and its ports as text.
type SliceKey = (String, String);

struct Wanted {
    ports: Value,
    endpoints: BTreeMap<IpAddr, Value>,
}

#[derive(Debug)]
pub struct EndpointMirroring;

impl Reconciler for EndpointMirroring {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::ENDPOINTS)
            .owns(resource::ENDPOINT_SLICES)
            .watches(resource::SERVICES, |delta, _| {
                vec![namesake(&delta.key, resource::ENDPOINTS)]
            })
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        // The garbage collector deletes the slices of deleted Endpoints.
        let endpoints = world.get(key).filter(|one| !one.object.is_terminating());
        match endpoints.filter(|_| world.namespace_is_active(&key.namespace)) {
            Some(endpoints) => mirror(world, endpoints, now),
            None => Decision::nothing(),
        }
    }
}

fn is_mirrored(world: &World, endpoints: &CachedObject) -> bool {
    let service = world.get(&namesake(&endpoints.object.key, resource::SERVICES));
    let spec = service.and_then(|service| service.decode(decode::service).ok()?.spec);
    let skip = endpoints.meta.labels.get(SKIP_LABEL);
    spec.is_some_and(|spec| !selection::has_selector(&spec))
        && skip.is_none_or(|skip| skip != "true")
        && endpoints.meta.annotation(LEADER_ANNOTATION).is_none()
}

fn mirror(world: &World, endpoints: &CachedObject, now: Time) -> Decision {
    let source = if is_mirrored(world, endpoints) {
        endpoints.object.to_value()
    } else {
        Value::Null
    };
    let (mut wanted, skipped) = wanted_slices(&source);
    let each =
        weight::of(&source["metadata"]["labels"]) + weight::of(&source["metadata"]["annotations"]);
    if let Err(why) = selection::check_copies(wanted.len(), each) {
        return give_up(NAME, world, &endpoints.object.key, why, now);
    }
    // Each slice repeats the labels and annotations.
    let (mut changes, mut budget) = (Vec::new(), Budget(budget::DRAFT));
    for slice in world.controlled(endpoints.object.uid(), resource::ENDPOINT_SLICES) {
        let manager = slice.meta.labels.get(MANAGED_LABEL);
        if slice.object.is_terminating() || manager.is_none_or(|manager| manager != MANAGER) {
            continue;
        }
        let before = slice.object.to_value();
        let key = slice_key(text(&before["addressType"]), items(&before["ports"]));
        match wanted
            .remove(&key)
            .map(|one| filled(before.clone(), &source, one))
        {
            None => changes.push((unchanged(slice), delete(slice))),
            Some(after) if after == before => {}
            Some(after) if !budget.admits(weight::of(&after)) => break,
            Some(after) => changes.push((unchanged(slice), update(slice, after))),
        }
    }
    let mut made = 0;
    for ((address_type, _), one) in wanted.into_iter().take(MAX_WRITES) {
        let (key, mut slice) = new_slice(world, endpoints, &mut made);
        slice["addressType"] = json!(address_type);
        let slice = filled(slice, &source, one);
        if !budget.admits(weight::of(&slice)) {
            break;
        }
        changes.push((absent(&key), create(&key, slice)));
    }
    if changes.is_empty() {
        return Decision::nothing();
    }
    let (mut expectations, mut writes): (Vec<_>, Vec<_>) =
        changes.into_iter().take(MAX_WRITES).unzip();
    expectations.push(unchanged(endpoints));
    if skipped > 0 {
        let event = EventSpec {
            component: NAME,
            severity: Severity::Warning,
            reason: "TooManyAddressesToMirror",
            message: format!(
                "A max of {MAX_ADDRESSES} addresses can be mirrored to EndpointSlices per Endpoints subset. {skipped} addresses were skipped"
            ),
        };
        writes.extend(record_event(world, endpoints, &event, now));
    }
    Decision::propose(Draft {
        intent: Intent::Reconcile {
            what: "mirror Endpoints".into(),
        },
        expectations,
        writes,
    })
}

fn slice_key(address_type: &str, ports: &[Value]) -> SliceKey {
    let fields = ["name", "protocol", "port", "appProtocol"];
    let ports = ports
        .iter()
        .map(|port| fields.map(|field| port[field].clone()));
    (address_type.to_owned(), Value::from_iter(ports).to_string())
}

/// The slices, and how many addresses did not fit. Ready addresses come first.
fn wanted_slices(source: &Value) -> (BTreeMap<SliceKey, Wanted>, usize) {
    let (mut slices, mut skipped) = (BTreeMap::<SliceKey, Wanted>::new(), 0);
    for (list, ready) in [("addresses", true), ("notReadyAddresses", false)] {
        for subset in items(&source["subsets"]) {
            let mut ports = Vec::from_iter(items(&subset["ports"]).iter().map(port));
            ports.sort_by(|a, b| text(&a["name"]).cmp(text(&b["name"])));
            let keys = ["IPv4", "IPv6"].map(|family| slice_key(family, &ports));
            for address in items(&subset[list]) {
                let Ok(ip) = text(&address["ip"]).parse::<IpAddr>() else {
                    continue;
                };
                let ip = ip.to_canonical();
                let key = keys[usize::from(ip.is_ipv6())].clone();
                let slice = slices.entry(key).or_insert_with(|| Wanted {
                    ports: Value::from(ports.clone()),
                    endpoints: BTreeMap::new(),
                });
                if slice.endpoints.len() < MAX_ADDRESSES {
                    let new = || endpoint(address, ip, ready);
                    slice.endpoints.entry(ip).or_insert_with(new);
                } else {
                    skipped += 1;
                }
            }
        }
    }
    (slices, skipped)
}

fn port(port: &Value) -> Value {
    let mut written = json!({ "name": text(&port["name"]) });
    copy(port, &mut written, &["protocol", "port", "appProtocol"]);
    written
}

fn endpoint(address: &Value, ip: IpAddr, ready: bool) -> Value {
    let mut endpoint = json!({ "addresses": [ip.to_string()], "conditions": { "ready": ready } });
    copy(
        address,
        &mut endpoint,
        &["hostname", "targetRef", "nodeName"],
    );
    endpoint
}

fn copy(from: &Value, to: &mut Value, fields: &[&str]) {
    for field in fields.iter().filter(|field| !from[**field].is_null()) {
        to[*field] = from[*field].clone();
    }
}

fn filled(mut slice: Value, source: &Value, wanted: Wanted) -> Value {
    let map = |field: &str| {
        let entries = entries(&source["metadata"][field]);
        Map::from_iter(entries.map(|(name, value)| (name.clone(), value.clone())))
    };
    let (mut labels, mut annotations) = (map("labels"), map("annotations"));
    labels.insert(MANAGED_LABEL.into(), json!(MANAGER));
    labels.insert(SERVICE_LABEL.into(), source["metadata"]["name"].clone());
    annotations.retain(|name, _| !UNMIRRORED_ANNOTATIONS.contains(&name.as_str()));
    let metadata = ensure_map(&mut slice["metadata"]);
    metadata.insert("labels".into(), Value::Object(labels));
    if annotations.is_empty() {
        metadata.shift_remove("annotations");
    } else {
        metadata.insert("annotations".into(), Value::Object(annotations));
    }
    slice["endpoints"] = wanted.endpoints.into_values().collect();
    if items(&slice["ports"]) != items(&wanted.ports) || slice.get("ports").is_none() {
        slice["ports"] = wanted.ports;
    }
    slice
}
