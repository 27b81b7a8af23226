//! Topology hints, which tell each node's proxy the endpoints to prefer. Follows KEP-4444 and KEP-3015 for `spec.trafficDistribution`, and
//! KEP-2433 for the annotation `topology-mode: Auto`, which gives each zone a share of the endpoints in proportion to its CPUs.

use super::endpoints::Group;
use super::selection;
use crate::runtime::RoundState;
use crate::world::{CachedObject, Delta, Index, World, resource};
use eventstore::Key;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use types::json::text;
use types::k8s_openapi::api::core::v1::ServiceSpec;

const ZONE: &str = "topology.kubernetes.io/zone";
/// The first of these that a Service has decides.
const MODES: [&str; 2] = [
    "service.kubernetes.io/topology-aware-hints",
    "service.kubernetes.io/topology-mode",
];
/// Nodes with one of these labels do not count towards their zone's share.
const CONTROL_PLANE: [&str; 2] = [
    "node-role.kubernetes.io/control-plane",
    "node-role.kubernetes.io/master",
];
/// The most traffic that an endpoint may get, relative to an even spread.
const MAX_LOAD: f64 = 1.2;

pub const AUTOMATIC: Index = Index {
    resource: resource::SERVICES,
    name: "topology-mode",
    keys: |service| Vec::from_iter(is_automatic(service).then(Default::default)),
};

pub fn is_automatic(service: &CachedObject) -> bool {
    let mode = MODES.iter().find_map(|name| service.meta.annotation(name));
    matches!(mode, Some("Auto" | "auto"))
}

pub fn zone_of(node: &CachedObject) -> Option<&str> {
    node.meta.labels.get(ZONE).map(|zone| &**zone)
}

/// The zone and the millicores of a node that counts.
fn capacity(cached: &CachedObject) -> Option<(&str, i64)> {
    let labels = &cached.meta.labels;
    let node = cached.node().filter(|node| {
        node.ready.as_deref() == Some("True")
            && !CONTROL_PLANE.iter().any(|role| labels.contains_key(*role))
    })?;
    let cpu = node.allocatable.0.get("cpu").copied();
    Some((zone_of(cached).unwrap_or(""), cpu.unwrap_or(0)))
}

/// The Services whose endpoints' zones or shares depend on a node's change.
pub fn affected_services(delta: &Delta, world: &World) -> Vec<Key> {
    let (before, after) = (delta.before.as_deref(), delta.after.as_deref());
    let mut keys = Vec::new();
    if before.and_then(zone_of) != after.and_then(zone_of) {
        let pods = world.pods_on(&delta.key.name);
        keys.extend(pods.flat_map(|(pod, _)| selection::services_of(world, pod)));
    }
    if before.and_then(capacity) != after.and_then(capacity) {
        let automatic = world.lookup(&AUTOMATIC, "");
        keys.extend(automatic.map(|service| service.object.key.clone()));
    }
    keys
}

/// Adds hints to the ready endpoints. The error says why the automatic mode gives none.
pub fn add(
    world: &World,
    service: &CachedObject,
    spec: &ServiceSpec,
    groups: &mut [Group],
    round: &mut RoundState,
) -> Result<(), String> {
    let endpoints = groups.iter_mut().flat_map(|one| one.endpoints.values_mut());
    let ready = endpoints.filter(|endpoint| endpoint["conditions"]["ready"] == true);
    if is_automatic(service) {
        let shares = round.get_or_insert_with(|| Shares::read(world));
        return shares.distribute(ready.collect());
    }
    let fields: &[(&str, &str)] = match spec.traffic_distribution.as_deref() {
        Some("PreferClose" | "PreferSameZone") => &[("zone", "forZones")],
        Some("PreferSameNode") => &[("zone", "forZones"), ("nodeName", "forNodes")],
        _ => return Ok(()),
    };
    for endpoint in ready {
        for (field, hint) in fields {
            if let Some(name) = endpoint.get(field).cloned() {
                endpoint["hints"][hint] = json!([{ "name": name }]);
            }
        }
    }
    Ok(())
}

/// Each zone's fraction of the cluster's CPUs. Empty if a node lacks its zone or its CPUs.
struct Shares(BTreeMap<String, f64>);

impl Shares {
    fn read(world: &World) -> Self {
        let mut shares: BTreeMap<String, f64> = BTreeMap::new();
        for (zone, cpu) in world.nodes().filter_map(|(node, _)| capacity(node)) {
            if zone.is_empty() || cpu <= 0 {
                return Self(BTreeMap::new());
            }
            *shares.entry(zone.to_owned()).or_default() += cpu as f64;
        }
        let total: f64 = shares.values().sum();
        shares.values_mut().for_each(|share| *share /= total);
        Self(shares)
    }

    /// An endpoint serves its own zone, unless that has too many and another too few.
    fn distribute(&self, mut endpoints: Vec<&mut Value>) -> Result<(), String> {
        let mut excess = self.wanted(endpoints.len())?;
        let mut zones = Vec::from_iter(endpoints.iter().map(|one| text(&one["zone"]).to_owned()));
        if zones.iter().any(String::is_empty) {
            return Err("One or more endpoints do not have a zone specified".into());
        }
        excess.values_mut().for_each(|wanted| *wanted = -*wanted);
        for zone in &zones {
            excess.entry(zone.clone()).and_modify(|count| *count += 1.0);
        }
        for _ in 0..endpoints.len() {
            let by_excess = |a: &(&String, &f64), b: &(&String, &f64)| a.1.total_cmp(b.1);
            let extremes = (excess.iter().max_by(by_excess)).zip(excess.iter().min_by(by_excess));
            let Some(((from, surplus), (to, lack))) = extremes else {
                break;
            };
            if surplus.min(-lack) < 0.5 || surplus.max(-lack) < 1.0 {
                break;
            }
            let (from, to) = (from.clone(), to.clone());
            if let Some(moved) = zones.iter_mut().find(|zone| **zone == from) {
                moved.clone_from(&to);
            }
            excess.entry(from).and_modify(|count| *count -= 1.0);
            excess.entry(to).and_modify(|count| *count += 1.0);
        }
        for (endpoint, zone) in endpoints.iter_mut().zip(zones) {
            endpoint["hints"] = json!({ "forZones": [{ "name": zone }] });
        }
        Ok(())
    }

    /// How many endpoints each zone should have.
    fn wanted(&self, endpoints: usize) -> Result<BTreeMap<String, f64>, String> {
        let zones = self.0.len();
        let counted = |why: &str| Err(format!("{why} ({endpoints} endpoints, {zones} zones)"));
        let minimum = |share: f64| (share * endpoints as f64 / MAX_LOAD).ceil();
        if zones < 2 {
            return Err("Insufficient Node information: allocatable CPU or zone not specified on one or more nodes".into());
        }
        if endpoints < zones {
            return counted("Insufficient number of endpoints");
        }
        if self.0.values().map(|share| minimum(*share)).sum::<f64>() > endpoints as f64 {
            return counted(
                "Unable to allocate minimum required endpoints to each zone without exceeding overload threshold",
            );
        }
        let wanted = |share: f64| (share * endpoints as f64).max(minimum(share));
        let shares = self.0.iter();
        Ok(shares
            .map(|(zone, share)| (zone.clone(), wanted(*share)))
            .collect())
    }
}
