//! Allocation of what only one object may hold: cluster IPs and node ports.
//!
//! Each is a claim, a hidden key that is written in its holder's proposal, so the log rejects the slower of two writers. A claim whose
//! owner no longer holds it counts as free, and is taken over at its revision.

use super::Environment;
use super::address_range::{AddressRange, pick};
use crate::admission::{Effects, Overlay};
use crate::error::{FieldError, StatusError};
use crate::kind::{Checked, Claim, Kind, Want};
use crate::resources::core::service::{
    address_refused, address_taken, port_out_of_range, port_taken,
};
use eventstore::{Body, Change, Expectation, Expected, Key, Mutation, Object, View};
use serde_json::{Map, Value, json};
use std::net::{IpAddr, Ipv4Addr};

const ADDRESSES: &str = "~clusterips";
const PORTS: &str = "~nodeports";
const PORT_MIN: u16 = 30_000;
const PORT_MAX: u16 = 32_767;
/// The first port that a dry run shows. As in Kubernetes, it is one that is never allocated.
const DRY_RUN_PORT: u16 = 32_769;

pub fn is_claim(key: &Key) -> bool {
    matches!(&*key.resource, ADDRESSES | PORTS)
}

/// The first address of the range, which belongs to the Service `default/kubernetes`.
pub fn api_service_address(service_cidr: &str) -> Checked<Ipv4Addr> {
    Ok(AddressRange::parse(service_cidr)?.at(1))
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
        let held = old.map(|old| strategy.claims(old)).unwrap_or_default();
        let mut grants = Vec::new();
        for want in strategy.wants(new, &[false]) {
            grants.push(self.grant(&want, new, &held, &grants)?);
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
        }
        Ok(())
    }

    fn grant(
        &self,
        want: &Want,
        object: &Value,
        held: &[Claim],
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
        let if_unused =
            |claim: Claim| (!granted.contains(&claim) && is_free(&claim)).then_some(claim);
        let draw = |end| self.env.random.below(end);
        let cidr = &*self.env.service_cidr;
        match want {
            Want::ServiceAddress { ipv6: true, .. } => Err(invalid(FieldError::invalid(
                "spec.ipFamilies[0]",
                "IPv6",
                "not configured on this cluster",
            ))),
            Want::ServiceAddress {
                path,
                fixed: Some(IpAddr::V4(address)),
                ..
            } => {
                let ip = IpAddr::from(*address);
                if !AddressRange::parse(cidr)?.holds(*address) {
                    return Err(invalid(address_refused(object, path, ip, cidr)));
                }
                let claim = Some(Claim::ServiceAddress(ip)).filter(is_free);
                claim.ok_or_else(|| invalid(address_taken(object, path, ip)))
            }
            Want::ServiceAddress { .. } => {
                let range = AddressRange::parse(cidr)?;
                let at = |offset| if_unused(Claim::ServiceAddress(range.at(offset).into()));
                let full =
                    || StatusError::internal("failed to allocate a serviceIP: range is full");
                pick(range.dynamic(), draw, at).ok_or_else(full)
            }
            Want::NodePort {
                path,
                fixed: Some(port),
            } => {
                if !(PORT_MIN..=PORT_MAX).contains(port) {
                    return Err(invalid(port_out_of_range(
                        path,
                        *port,
                        &format!("{PORT_MIN}-{PORT_MAX}"),
                    )));
                }
                let claim = Some(Claim::NodePort(*port)).filter(is_free);
                claim.ok_or_else(|| invalid(port_taken(path, *port)))
            }
            Want::NodePort { .. } if self.env.dry_run => Ok(Claim::NodePort(dry_run_port(granted))),
            Want::NodePort { .. } => {
                let at = |offset| if_unused(Claim::NodePort(PORT_MIN + offset as u16));
                let full = || StatusError::internal("failed to allocate a nodePort: range is full");
                pick(0..u64::from(PORT_MAX - PORT_MIN) + 1, draw, at).ok_or_else(full)
            }
        }
    }

    /// Whether no other object holds it.
    fn is_free(&self, claim: &Claim) -> bool {
        let holder = self
            .cluster
            .get(&key_of(claim))
            .and_then(|claim| owner_of(claim));
        let holder = holder.filter(|holder| holder != self.owner);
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
            Claim::ServiceAddress(IpAddr::V4(address)) => {
                AddressRange::parse(&self.env.service_cidr).is_ok_and(|range| range.holds(*address))
            }
            Claim::ServiceAddress(IpAddr::V6(_)) => false,
            Claim::NodePort(port) => (PORT_MIN..=PORT_MAX).contains(port),
        }
    }

    fn claim(&self, claim: &Claim, effects: &mut Effects) {
        let (key, owner) = (key_of(claim), self.owner);
        let owner = json!({"resource": &*owner.resource, "namespace": &*owner.namespace, "name": &*owner.name});
        let body = Body::of_claim(&key.name, &Map::from_iter([("owner".to_owned(), owner)]));
        effects.expectations.push(self.cluster.unchanged(&key));
        effects.changes.push(Change {
            key,
            what: Mutation::Put {
                body,
                delete_grace_s: None,
            },
        });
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
