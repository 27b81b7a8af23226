//! Allocation of what only one object may hold: cluster IPs and node ports.
//!
//! Each is a claim, a hidden key that is written in its holder's proposal, so the log rejects the slower of two writers. A claim whose
//! owner no longer holds it counts as free, and is taken over at its revision.

use super::address_range::{AddressRange, pick};
use super::{Environment, ip_addresses};
use crate::plugins::node_port_range::NodePortRange;
use crate::{Effects, Overlay};
use eventstore::{Body, Change, Expectation, Expected, Key, Mutation, Object, View};
use kinds::kind::{Checked, Claim, Kind, Want};
use kinds::resources::core::service::{
    self, address_refused, address_taken, port_out_of_range, port_taken,
};
use kinds::resources::networking::{ipaddress, servicecidr};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::net::IpAddr;
use types::deletion::DeleteOptions;
use types::error::StatusError;
use types::write::Operation;

const ADDRESSES: &str = eventstore::Hidden::ClusterIps.name();
const PORTS: &str = eventstore::Hidden::NodePorts.name();
/// The first port that a dry run shows. As in Kubernetes, it is outside the default range.
const DRY_RUN_PORT: u16 = 32_769;

/// An IPAddress counts as a claim, because it moves between holders and is restored together with one.
pub fn is_claim(key: &Key) -> bool {
    matches!(&*key.resource, ADDRESSES | PORTS | ipaddress::RESOURCE)
}

/// The first address of the first range, which belongs to the Service `default/kubernetes`.
pub fn api_service_address(service_cidr: &str) -> Checked<IpAddr> {
    Ok(AddressRange::parse_all(service_cidr)?[0].at(1))
}

/// The tenth, which charts and kubelets expect the Service `kube-system/kube-dns` at. None if the range is too small.
pub fn dns_service_address(service_cidr: &str) -> Checked<Option<IpAddr>> {
    let range = AddressRange::parse_all(service_cidr)?[0];
    Ok(Some(range.at(10)).filter(|address| range.holds(*address)))
}

/// At most `max` writes that bring the IPAddress objects into line with the claims. One that names the wrong Service is deleted by
/// one call and created by the next.
pub fn address_repairs(view: &View, max: usize) -> Vec<(Key, Operation)> {
    let holder_of = |address: &str| {
        let holder = view.get(&owner_of(view.get(&Key::new(ADDRESSES, "", address))?)?)?;
        let claim = Claim::ServiceAddress(address.parse().ok()?);
        let holds = (service::KIND.hooks.claims)(&holder.to_value()).contains(&claim);
        holds.then(|| holder.key.clone())
    };
    let stale = view.list(ipaddress::RESOURCE, None).filter(|address| {
        let shown = ip_addresses::shown_holder(address).filter(|_| !address.is_terminating());
        let claim = view.get(&Key::new(ADDRESSES, "", address.key.name.clone()));
        let holder = claim.and_then(|claim| view.get(&owner_of(claim)?));
        shown.is_some_and(|shown| match holder {
            // Only a Service that may have been replaced since then is decoded.
            Some(holder) if holder.stamps.created <= address.stamps.created => holder.key != shown,
            _ => holder_of(&address.key.name) != Some(shown),
        })
    });
    let deletions = stale.map(|address| {
        (
            address.key.clone(),
            Operation::Delete(DeleteOptions::default()),
        )
    });
    let unshown = view
        .list(ADDRESSES, None)
        .map(|claim| ip_addresses::key_of(&claim.key.name));
    let creations = unshown
        .filter(|key| view.get(key).is_none())
        .filter_map(|key| {
            let object = ip_addresses::object(&key.name, &holder_of(&key.name)?);
            Some((key, Operation::Create(object)))
        });
    deletions.chain(creations).take(max).collect()
}

/// The claims that an update from `old` to `new` releases.
pub fn released(view: &View, kind: &Kind, owner: &Key, old: &Value, new: &Value) -> Vec<Key> {
    let (mut dropped, kept) = (kind.strategy.claims(old), kind.strategy.claims(new));
    dropped.retain(|claim| !kept.contains(claim));
    let mut effects = Effects::default();
    release(view, owner, &dropped, &mut effects);
    effects
        .changes
        .into_iter()
        .map(|change| change.key)
        .collect()
}

/// The claims of `object` that cannot be allocated, because another object holds them or they are outside the cluster's ranges.
pub fn unavailable(
    env: &Environment,
    cluster: &Overlay,
    kind: &Kind,
    owner: &Key,
    object: &Value,
) -> Vec<Claim> {
    let allocator = Allocator {
        env,
        cluster,
        kind,
        owner,
    };
    let mut claims = kind.strategy.claims(object);
    claims.retain(|claim| !allocator.is_in_range(claim) || !allocator.is_free(claim));
    claims
}

pub(super) fn release(view: &View, owner: &Key, claims: &[Claim], effects: &mut Effects) {
    for key in claims.iter().map(key_of) {
        // Another object may have taken the claim over.
        if let Some(claim) = view
            .get(&key)
            .filter(|claim| owner_of(claim).as_ref() == Some(owner))
        {
            effects.expectations.push(Expectation {
                key: key.clone(),
                is: Expected::Revision(claim.revision()),
            });
            effects.changes.push(Change {
                key,
                what: Mutation::Remove,
            });
            if &*claim.key.resource == ADDRESSES {
                ip_addresses::remove(view, &claim.key.name, effects);
            }
        }
    }
}

pub(super) struct Allocator<'a> {
    pub env: &'a Environment,
    pub cluster: &'a Overlay,
    pub kind: &'a Kind,
    pub owner: &'a Key,
}

impl Allocator<'_> {
    /// Gives the object what it wants, claims what `old` did not hold, and releases what only `old` held.
    pub fn allocate(
        &self,
        old: Option<&Value>,
        new: &mut Value,
        effects: &mut Effects,
    ) -> Checked<()> {
        let strategy = &self.kind.strategy;
        let held = old.map_or_default(|old| strategy.claims(old));
        let mut grants = Vec::new();
        let families = self.families(old, new)?;
        self.check_health_check_port(old, new)?;
        let named = strategy.claims(new);
        for want in strategy.wants(new, &families) {
            grants.push(self.grant(&want, new, &held, &named, &grants)?);
        }
        if !grants.is_empty() {
            strategy.grant(new, &grants);
        }
        let holds = strategy.claims(new);
        let dropped: Vec<_> = held
            .iter()
            .filter(|claim| !holds.contains(claim))
            .cloned()
            .collect();
        release(self.cluster.base(), self.owner, &dropped, effects);
        for claim in holds.iter().filter(|claim| !held.contains(claim)) {
            self.claim(claim, effects);
            effects.expectations.extend(self.range_stays(claim));
        }
        Ok(())
    }

    /// The IP families that the object may get addresses of.
    fn families(&self, old: Option<&Value>, new: &mut Value) -> Checked<Vec<bool>> {
        if &*self.owner.resource != service::KIND.plural {
            return Ok(Vec::new());
        }
        let ranges = AddressRange::parse_all(&self.env.service_cidr)?;
        let cluster = Vec::from_iter(ranges.into_iter().map(AddressRange::is_ipv6));
        let restored = self.env.origin.is_restore();
        service::admit_families(old, new, &cluster, restored).map_err(|errors| {
            StatusError::invalid(&self.kind.group, &self.kind.kind, &self.owner.name, &errors)
        })
    }

    /// Only a restore may change a Service's health check port, to give it back its old one.
    fn check_health_check_port(&self, old: Option<&Value>, new: &Value) -> Checked<()> {
        if &*self.owner.resource != service::KIND.plural || self.env.origin.is_restore() {
            return Ok(());
        }

        match old.and_then(|old| service::health_check_port_changed(old, new)) {
            Some(error) => Err(StatusError::invalid(
                &self.kind.group,
                &self.kind.kind,
                &self.owner.name,
                &[error],
            )),
            None => Ok(()),
        }
    }

    /// `named`: the claims that the object asks for by value, which no other want may draw.
    fn grant(
        &self,
        want: &Want,
        object: &Value,
        held: &[Claim],
        named: &[Claim],
        granted: &[Claim],
    ) -> Checked<Claim> {
        let invalid = |error| {
            StatusError::invalid(
                &self.kind.group,
                &self.kind.kind,
                &self.owner.name,
                &[error],
            )
        };
        let is_free = |claim: &Claim| held.contains(claim) || self.is_free(claim);
        let if_unused = |claim: Claim| {
            let is_used = granted.contains(&claim) || named.contains(&claim);
            (!is_used && is_free(&claim)).then_some(claim)
        };
        let draw = |end| self.env.random.below(end);
        match want {
            Want::ServiceAddress {
                path,
                fixed: Some(address),
                ..
            } => {
                let ip = *address;
                // A Service keeps its address while its ServiceCIDR is being deleted.
                let claim = Claim::ServiceAddress(ip);
                if !held.contains(&claim) && !self.is_in_range(&claim) {
                    let mut cidrs = self.env.service_cidr.split(',');
                    let cidr = cidrs.find(|cidr| cidr.contains(':') == ip.is_ipv6());
                    let cidr = cidr.unwrap_or(&*self.env.service_cidr);
                    return Err(invalid(address_refused(object, path, ip, cidr)));
                }
                let claim = Some(claim).filter(is_free);
                claim.ok_or_else(|| invalid(address_taken(object, path, ip)))
            }
            Want::ServiceAddress { ipv6, .. } => {
                let pick_from = |range: AddressRange| {
                    let at = |offset| if_unused(Claim::ServiceAddress(range.at(offset)));
                    pick(range.dynamic(), draw, at)
                };
                let full =
                    || StatusError::internal("failed to allocate a serviceIP: range is full");
                let mut ranges = self.ranges().filter(|(_, range)| range.is_ipv6() == *ipv6);
                let picked = ranges.find_map(|(_, range)| pick_from(range));
                picked.ok_or_else(full)
            }
            Want::NodePort {
                path,
                fixed: Some(port),
            } => {
                let range = NodePortRange::of(self.cluster);
                // A Service keeps its port when the range changes.
                if !range.contains(*port) && !held.contains(&Claim::NodePort(*port)) {
                    return Err(invalid(port_out_of_range(path, *port, &range.to_string())));
                }
                let claim = Some(Claim::NodePort(*port)).filter(is_free);
                claim.ok_or_else(|| invalid(port_taken(path, *port)))
            }
            Want::NodePort { .. } if self.env.dry_run => Ok(Claim::NodePort(dry_run_port(granted))),
            Want::NodePort { .. } => {
                let range = NodePortRange::of(self.cluster);
                let at = |offset| if_unused(Claim::NodePort(range.first + offset as u16));
                let full = || StatusError::internal("failed to allocate a nodePort: range is full");
                pick(0..u64::from(range.last - range.first) + 1, draw, at).ok_or_else(full)
            }
        }
    }

    /// Whether no other object holds it.
    fn is_free(&self, claim: &Claim) -> bool {
        let holder = self
            .cluster
            .get(&key_of(claim))
            .and_then(|claim| owner_of(claim));
        if holder.as_ref() == Some(self.owner) {
            return true;
        }
        if let Claim::ServiceAddress(address) = claim
            && ip_addresses::is_reserved(self.cluster, &address.to_string())
        {
            return false;
        }
        let holder = holder.and_then(|holder| self.cluster.get(&holder));
        holder.is_none_or(|holder| {
            !self
                .kind
                .strategy
                .claims(&holder.to_value())
                .contains(claim)
        })
    }

    fn is_in_range(&self, claim: &Claim) -> bool {
        match claim {
            Claim::ServiceAddress(address) => self.ranges().any(|(_, range)| range.holds(*address)),
            Claim::NodePort(port) => NodePortRange::of(self.cluster).contains(*port),
        }
    }

    /// The ranges that addresses are allocated from, each with its ServiceCIDR. The servers' own ranges are first, and need no object.
    fn ranges(&self) -> impl Iterator<Item = (Option<Key>, AddressRange)> {
        let key = Key::new(servicecidr::RESOURCE, "", servicecidr::DEFAULT_NAME);
        let own = self.cluster.get(&key);
        // The API's own Service has a fixed address, and must be able to come back.
        let is_api = self.owner.namespace == "default" && self.owner.name == "kubernetes";
        let is_open = is_api || own.is_none_or(|own| !own.is_terminating());
        let own = AddressRange::parse_all(&self.env.service_cidr).ok();
        let own = own.filter(|_| is_open).into_iter().flatten();
        let stored = self.cluster.list(servicecidr::RESOURCE, "");
        let added = stored
            .filter(|range| range.key.name != servicecidr::DEFAULT_NAME && !range.is_terminating());
        own.map(|range| (None, range))
            .chain(added.flat_map(|added| {
                let ranges = servicecidr::usable_ranges(&added.to_value()).into_iter();
                let key = added.key.clone();
                ranges.map(move |range| (Some(key.clone()), AddressRange(range.trunc())))
            }))
    }

    /// Rejects the proposal if the address's ServiceCIDR is deleted first, so that a range never goes while an address is being taken.
    fn range_stays(&self, claim: &Claim) -> Option<Expectation> {
        let Claim::ServiceAddress(address) = claim else {
            return None;
        };
        let (key, _) = self.ranges().find(|(_, range)| range.holds(*address))?;
        // A restore may create the range in the same proposal.
        let key = key.filter(|key| self.cluster.base().get(key).is_some())?;
        let is = Expected::NotTerminating;
        Some(Expectation { key, is })
    }

    fn claim(&self, claim: &Claim, effects: &mut Effects) {
        effects
            .expectations
            .push(self.cluster.unchanged(&key_of(claim)));
        effects.changes.push(put(claim, self.owner));
        if let Claim::ServiceAddress(address) = claim {
            ip_addresses::show(self.cluster, &address.to_string(), self.owner, effects);
        }
    }
}

/// A port above those that this request was given already.
fn dry_run_port(granted: &[Claim]) -> u16 {
    let ports = granted.iter().filter_map(|claim| match claim {
        Claim::NodePort(port) => Some(port.saturating_add(1)),
        Claim::ServiceAddress(_) => None,
    });
    ports.max().unwrap_or(DRY_RUN_PORT)
}

fn key_of(claim: &Claim) -> Key {
    match claim {
        Claim::ServiceAddress(address) => Key::new(ADDRESSES, "", address.to_string()),
        Claim::NodePort(port) => Key::new(PORTS, "", port.to_string()),
    }
}

fn owner_of(claim: &Object) -> Option<Key> {
    let claim = claim.to_value();
    let field = |name: &str| claim["owner"][name].as_str();
    Some(Key::new(
        field("resource")?,
        field("namespace")?,
        field("name")?,
    ))
}

fn put(claim: &Claim, owner: &Key) -> Change {
    let key = key_of(claim);
    let owner =
        json!({"resource": &*owner.resource, "namespace": &*owner.namespace, "name": &*owner.name});
    let body = Body::of_claim(&key.name, &Map::from_iter([("owner".to_owned(), owner)]));
    Change {
        key,
        what: Mutation::Put {
            body,
            delete_grace_s: None,
        },
    }
}

/// Writes the claims that Services lack because another cluster allocated their addresses and ports.
pub fn missing(view: &View) -> Vec<Change> {
    let mut changes = BTreeMap::new();
    for holder in view.list(service::KIND.plural, None) {
        let claims = (service::KIND.hooks.claims)(&holder.to_value());
        changes.extend(
            claims
                .iter()
                .map(|claim| (key_of(claim), put(claim, &holder.key))),
        );
    }
    changes
        .into_values()
        .filter(|change| view.get(&change.key).is_none())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dry_run_shows_unused_ports() {
        let port = Claim::NodePort;
        let address = Claim::ServiceAddress([10, 96, 1, 1].into());
        for (granted, expected) in [
            (vec![], 32_769),
            (vec![address.clone()], 32_769),
            (vec![address, port(32_769)], 32_770),
            (vec![port(30_000)], 30_001),
        ] {
            assert_eq!(dry_run_port(&granted), expected, "{granted:?}");
        }
    }
}
