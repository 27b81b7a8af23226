//! Edges to the Services whose names are in a pod's variables, arguments and ConfigMaps. Secrets are not read.

use std::collections::BTreeSet;

use eventstore::Key;
use types::json::{entries, text, values_at};

use super::edge::{Edge, Need, Relation};
use crate::object::{Decoded, containers};
use crate::resources::{CONFIG_MAPS, SERVICES};
use crate::scene::Scene;
use crate::stage::Stage;

/// Of one workload.
const MAX_ADDRESSES: usize = 500;

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Address<'a> {
    /// It is a whole value without a scheme, a port or `.svc`, and so may be an ordinary word.
    is_bare: bool,
    host: &'a str,
    port: Option<u16>,
}

/// The texts of a workload that may have addresses.
struct Configuration<'a> {
    workload: &'a Decoded,
    /// Each with the keys that are read, or none for all.
    maps: Vec<(Decoded, Vec<String>)>,
}

impl<'a> Configuration<'a> {
    fn of(scene: Scene, workload: &'a Decoded) -> Self {
        let read = super::references::configuration(scene, workload).into_iter();
        let read = read.filter(|it| it.to.resource == CONFIG_MAPS);
        Self {
            workload,
            maps: Vec::from_iter(read.filter_map(|it| Some((scene.get(&it.to)?, it.keys)))),
        }
    }

    fn addresses(&self) -> BTreeSet<Address<'_>> {
        let own = containers(self.workload.template())
            .flat_map(|it| ["env.value", "command", "args"].map(|path| values_at(it, path)))
            .flatten();
        let mounted = self.maps.iter().flat_map(|(map, keys)| {
            entries(&map["data"])
                .filter(|(key, _)| keys.is_empty() || keys.contains(key))
                .map(|(_, value)| value)
        });
        own.chain(mounted)
            .flat_map(|it| addresses(text(it)))
            .collect()
    }
}

/// Each Service that one of a workload's addresses could mean. It looks none of them up.
pub fn possible_services(scene: Scene, workload: &Decoded) -> Vec<Key> {
    let configuration = Configuration::of(scene, workload);
    let addresses = configuration.addresses().into_iter();
    let named = addresses.flat_map(|it| meanings(it.host, &workload.key().namespace));
    let governing = workload.sibling(SERVICES, text(&workload["spec"]["serviceName"]));
    named.chain([governing]).collect()
}

pub fn services(scene: Scene, workload: &Decoded) -> Vec<Edge> {
    let configuration = Configuration::of(scene, workload);
    let found = configuration.addresses();
    if found.len() > MAX_ADDRESSES {
        scene.reader.miss(
            &protocol::UnseenReason::Limit,
            format!("more addresses in the configuration of {}", workload.key()),
        );
    }
    let edge = |address: &Address| {
        // Only an address that cannot be an outside host is reported as unreadable.
        let is_known = |key: &Key| {
            if scene.reader.may_see(key, scene.at) {
                scene.get(key).is_some()
                    || (!address.is_bare && scene.reader.changes(key, 0, scene.at).next().is_some())
            } else {
                address.host.contains(".svc")
            }
        };
        let to = meanings(address.host, &workload.key().namespace)
            .into_iter()
            .filter(Key::well_formed)
            .find(is_known)?;
        let need = if address.is_bare {
            Need::Nothing
        } else {
            Need::Port(address.port.into())
        };
        Some(Edge::new(Relation::Calls, to).needing(need, Stage::Connection))
    };
    let mut edges = Vec::from_iter(found.iter().take(MAX_ADDRESSES).filter_map(edge));
    if workload.resource() == crate::resources::STATEFUL_SETS {
        edges.push(Edge::new(
            Relation::GovernedBy,
            workload.sibling(SERVICES, text(&workload["spec"]["serviceName"])),
        ));
    }
    edges
}

/// The cluster's DNS, where pods serve it.
pub fn name_server(scene: Scene, _: &Decoded) -> Vec<Edge> {
    let service = scene
        .get(&crate::resources::cluster_dns())
        .filter(|it| it["spec"]["selector"].is_object());
    Vec::from_iter(service.map(|it| Edge::new(Relation::Calls, it.key().clone())))
}

/// The Services that a host name can stand for, also as the name of one of their pods.
fn meanings(host: &str, namespace: &str) -> Vec<Key> {
    let service = |namespace: &str, name: &str| Key::new(SERVICES, namespace, name);
    match Vec::from_iter(host.split('.').take_while(|it| *it != "svc"))[..] {
        [name] => vec![service(namespace, name)],
        [first, second] => vec![service(second, first), service(namespace, second)],
        [_, name, namespace] => vec![service(namespace, name)],
        _ => Vec::new(),
    }
}

fn addresses(text: &str) -> Vec<Address<'_>> {
    let is_separator = |c: char| !c.is_ascii_alphanumeric() && !"-._".contains(c);
    let (mut found, mut start) = (Vec::new(), 0);
    for piece in text.split_inclusive(is_separator) {
        let host = piece.trim_end_matches(is_separator);
        let (before, after) = (&text[..start], &text[start + host.len()..]);
        start += piece.len();
        if !host.starts_with(|c: char| c.is_ascii_lowercase())
            || host.contains('_')
            || after.starts_with("://")
        {
            continue;
        }
        let port = after
            .strip_prefix(':')
            .and_then(|it| it.split(is_separator).next()?.parse().ok());
        let is_user = after.starts_with('@') || (after.starts_with(':') && port.is_none());
        let in_url = before.ends_with("://") || before.ends_with('@');
        let is_clear = !is_user
            && (in_url || (!before.ends_with('/') && (port.is_some() || host.contains(".svc"))));
        let (before, after) = (
            before.trim_end_matches([' ', '"', '\'']),
            after.trim_start_matches([' ', '"', '\'']),
        );
        let is_value = (before.is_empty() || before.ends_with(['=', ':', ',']))
            && (after.is_empty() || after.starts_with(['\n', '\r', ',', ';', '}']));
        if is_clear || is_value {
            found.push(Address {
                is_bare: !is_clear,
                host,
                port,
            });
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_found_in_text() {
        for (text, expected) in [
            ("http://api:80/orders", "api:80"),
            ("postgres://app:secret@db.shop/orders", "db.shop"),
            ("--peers=a:1,b:2", "a:1 b:2"),
            (
                "nslookup db.shop.svc.cluster.local",
                "db.shop.svc.cluster.local",
            ),
            ("host: \"cache\"\nsize: 3", "cache?"),
            ("cache", "cache?"),
            ("the api is über fast", ""),
            ("registry/api:2", ""),
        ] {
            let show = |it: &Address| {
                format!(
                    "{}{}{}",
                    it.host,
                    it.port.map(|port| format!(":{port}")).unwrap_or_default(),
                    if it.is_bare { "?" } else { "" }
                )
            };
            assert_eq!(
                Vec::from_iter(addresses(text).iter().map(show)).join(" "),
                expected,
                "{text}"
            );
        }
    }
}
